use std::io::Cursor;

use etcdha_model::kubernetes::ApiResource;
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::datadir::bolt::{Image, Writer};
use crate::datadir::schema::{BucketName, KeyValue, MetaKey, RevisionKey};
use crate::snapshot::objects::StorageKeys;

fn select(selected: Selected) -> Selection {
    let root = Some("/registry/".to_owned());
    Selection { selected, root }
}

/// Builds a database. Each text is a revision, from 2 on, with changes such as `KEY=VALUE` or `-KEY`.
fn database(revisions: &[&str], compacted: i64) -> Vec<u8> {
    let at = |main, sub, is_tombstone| {
        RevisionKey {
            main,
            sub,
            is_tombstone,
        }
        .encode()
    };
    let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
    writer.bucket(BucketName::Key.as_bytes(), 0).unwrap();
    for (main, changes) in (2..).zip(revisions) {
        for (sub, change) in (0..).zip(changes.split(' ')) {
            let (key, value) = change.split_once('=').unwrap_or((&change[1..], ""));
            let row = KeyValue {
                key: key.into(),
                value: value.into(),
                ..KeyValue::default()
            };
            let key = at(main, sub, change.starts_with('-'));
            writer.put(&key, &row.encode_to_vec()).unwrap();
        }
    }
    writer.bucket(BucketName::Meta.as_bytes(), 0).unwrap();
    let mark = MetaKey::FinishedCompactRev.as_bytes();
    writer.put(mark, &at(compacted, 0, false)).unwrap();
    writer.finish().unwrap().0.into_inner()
}

fn history(revisions: &[&str], compacted: i64, selected: Selected) -> History {
    let bytes = database(revisions, compacted);
    let image = Image::open(&bytes[..]).unwrap();
    History::read(&image, &select(selected), &StorageKeys::default()).unwrap()
}

/// Returns the revision before the loss of `/k`, or those of the deletions that may be meant.
fn loss(revisions: &[&str]) -> Result<Option<i64>, Vec<i64>> {
    let found = history(revisions, 1, Selected::Prefix("/k".into())).loss();
    let found = found.map(|loss| loss.map(|it| it.before));
    found.map_err(|all| all.iter().map(|it| it.before).collect())
}

#[test]
fn the_last_deletion_is_the_loss_unless_an_earlier_one_is_larger() {
    let all = "/k1=a /k2=a /k3=a";
    assert_eq!(loss(&[all, "/k1=b", "-/x"]), Ok(None));
    assert_eq!(loss(&[all, "-/k1", "/x=a", "-/k2", "-/k3"]), Ok(Some(2)));
    assert_eq!(loss(&[all, "-/k1", "/k2=b", "-/k2", "-/k3"]), Ok(Some(4)));
    assert_eq!(loss(&[all, "-/k1", "-/k2 -/k3"]), Ok(Some(3)));
    assert_eq!(loss(&[all, "-/k1 -/k2", "-/k3"]), Err(vec![2, 3]));
    assert_eq!(
        loss(&[all, "-/k1 -/k2", "/k1=a /k2=a", "-/k3"]),
        Ok(Some(4))
    );
    // A second run finds the same one.
    assert_eq!(
        loss(&[all, "-/k1", "-/k2 -/k3", "/k2=a /k3=a"]),
        Ok(Some(3))
    );
}

#[test]
fn the_deletion_of_a_namespace_begins_with_its_mark() {
    let put = |key: &str, more: &str| {
        format!(r#"/registry/{key}={{"kind":"A","metadata":{{"uid":"u"{more}}}}}"#)
    };
    let owned = put("pods/shop/p", r#","ownerReferences":[{"controller":true}]"#);
    let revisions = [
        &put("namespaces/shop", ""),
        &put("secrets/shop/a", ""),
        &owned,
        "-/registry/pods/shop/p",
        &put("namespaces/shop", r#","deletionTimestamp":"x""#),
        &put("secrets/shop/a", ""),
        "-/registry/secrets/shop/a",
        "-/registry/namespaces/shop",
    ];
    let shop = || Selected::Namespace("shop".into());
    let loss = history(&revisions, 5, shop()).loss().unwrap().unwrap();
    assert_eq!((loss.before, loss.keys), (5, 2));
    let late = history(&revisions, 6, shop());
    assert!(late.is_last_cut_off && late.deletions.is_empty());
    let recreated = [&revisions[..], &revisions[..1]].concat();
    assert_eq!(history(&recreated, 6, shop()).deletions, []);
}

#[test]
fn only_the_keys_of_the_selection_are_named() {
    let shop = select(Selected::Namespace("shop".into()));
    let object = |api_version: &str| {
        let resource = ApiResource {
            api_version: api_version.into(),
            plural: "services".into(),
            ..ApiResource::default()
        };
        let (namespace, name) = ("shop".into(), "a".into());
        select(Selected::Object {
            resource,
            namespace,
            name,
        })
    };
    let (built_in, custom) = (object("v1"), object("example.com/v1"));
    for (key, expected) in [
        ("namespaces/shop", [true, false, false]),
        ("namespaces/shop2", [false; 3]),
        ("services/specs/shop/a", [true, true, false]),
        ("services/specs/shop/ba", [true, false, false]),
        ("services/specs/workshop/a", [false; 3]),
        ("example.com/services/shop/a", [true, false, true]),
        // These are of a resource with the name of the namespace.
        ("example.com/shop/a", [false; 3]),
        ("shop/a", [false; 3]),
    ] {
        let key = format!("/registry/{key}");
        let found = [&shop, &built_in, &custom].map(|it| it.names(key.as_bytes()));
        assert_eq!(found, expected, "{key}");
    }
}

proptest! {
    #[test]
    fn the_keys_of_any_revision_are_those_of_a_replay(
        changes in prop::collection::vec((0..5_u8, prop::option::of(0..9_u8)), 1..40),
        at: prop::sample::Index,
    ) {
        let text = |(key, value): &(u8, Option<u8>)| match value {
            Some(value) => format!("/k{key}={value}"),
            None => format!("-/k{key}"),
        };
        let texts = Vec::from_iter(changes.iter().map(text));
        let texts = Vec::from_iter(texts.iter().map(String::as_str));
        let (bytes, last) = (database(&texts, 1), at.index(changes.len()));
        let replayed = std::collections::BTreeMap::from_iter(changes[..=last].iter().copied());
        let expected = replayed.into_iter().filter(|it| it.1.is_some());
        let image = Image::open(&bytes[..]).unwrap();
        let keys = keys_at(&image, last as i64 + 2, &select(Selected::Prefix("/k".into())));
        let found = keys.unwrap().unwrap().into_iter().map(|it| {
            let value = it.value(&&bytes[..]).unwrap();
            format!("{}={}", it.shown(), String::from_utf8_lossy(&value))
        });
        prop_assert_eq!(Vec::from_iter(found), Vec::from_iter(expected.map(|it| text(&it))));
        drop(loss(&texts));
    }
}
