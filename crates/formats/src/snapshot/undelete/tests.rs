use std::io::Cursor;

use etcdha_model::kubernetes::ApiResource;
use proptest::prelude::*;
use prost::Message;
use serde_json::{Value, json};

use super::*;
use crate::datadir::bolt::{Image, Writer};
use crate::datadir::schema::{BucketName, KeyValue, MetaKey, RevisionKey};
use crate::snapshot::stored_objects;

const POD: &[u8] = include_bytes!("../../../../../tests/data/control-plane/kube-apiserver.stored");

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

/// Python's `cryptography` and PyNaCl have made these, with a key of 32 times the byte 7.
#[test]
fn each_provider_is_read_with_the_right_one_of_its_keys() {
    for (provider, sealed) in [
        ("aescbc", &b"iiiiiiiiiiiiiiii\x79\xea\xca\x1d\xc6\xfe\x8f\x06\x85\x64\x5e\xa5\xdf\x43\x81\x68"[..]),
        ("aesgcm", b"nnnnnnnnnnnn\x17\xa2\x29\x80\x61\x44\xb3\x1e\x1f\x76\x91\x89\xb8\xc6\x07\x81\x73\xf7\xf1\x49\x97\x1b\x77\x2d\x99\xe4\xbd\x48"),
        ("secretbox", b"nnnnnnnnnnnnnnnnnnnnnnnn\x62\xaa\x25\xbd\x7e\xf9\x59\x79\x97\x1f\x52\x82\x99\x2b\x07\xe3\x94\x84\x57\xb2\x53\x0b\x21\x34\xb4\x70\x1c\x34"),
    ] {
        let name = format!("{provider}:v1:key1");
        let value = [format!("k8s:enc:{name}:").as_bytes(), sealed].concat();
        let mut keys = StorageKeys::default();
        keys.add(name.clone(), vec![8; 32].into());
        let error = keys.open(b"/registry/a", &value).err();
        assert_eq!(error, Some(Unreadable::NoKey(name.clone())));
        keys.add(name, vec![7; 32].into());
        assert!(keys.open(b"/registry/a", &value).is_ok(), "{provider}");
        for length in 0..value.len() {
            assert!(keys.open(b"/registry/a", &value[..length]).is_err());
        }
    }
    let error = StorageKeys::default()
        .open(b"", b"k8s:enc:kms:v2:vault:x")
        .err();
    assert_eq!(error, Some(Unreadable::Kms("kms:v2:vault".into())));
}

fn patched(value: &[u8], patch: &Value) -> Option<Vec<u8>> {
    let object = StorageKeys::default().open(b"", value).ok()?;
    Some(match object.patched(&[patch])? {
        Encoded::Protobuf(bytes) => bytes,
        Encoded::Json(text) => text.into_bytes(),
    })
}

#[test]
fn a_patch_changes_only_its_fields() {
    let patch =
        json!({"metadata": {"labels": {"tier": null, "a": "b"}}, "spec": {"nodeName": null}});
    let mut expected = stored_objects::pod(POD).unwrap();
    assert!(expected["spec"]["nodeName"].is_string());
    patch::patch_json(&mut expected, &patch);
    assert_eq!(
        stored_objects::pod(&patched(POD, &patch).unwrap()),
        Some(expected)
    );
    assert_eq!(patched(POD, &json!({"spec": {"unknown": 1}})), None);
}

proptest! {
    #[test]
    fn no_damage_to_an_object_causes_a_panic(at: prop::sample::Index, byte: u8) {
        let mut value = POD.to_vec();
        value[at.index(POD.len())] = byte;
        drop(patched(&value, &json!({"metadata": {"uid": null, "labels": {"a": "b"}}})));
        drop(StorageKeys::default().open(b"", &value).map(|it| (it.summary(), it.managed_fields())));
    }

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
