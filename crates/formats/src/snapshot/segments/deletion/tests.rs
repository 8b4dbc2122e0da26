//! Searches in written and in generated histories. Each goes through a real snapshot and a segment.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use aws_lc_rs::aead;
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::datadir::bolt::Writer;
use crate::datadir::schema::{KeyValue, RevisionKey};
use crate::snapshot::packing::unpack;
use crate::snapshot::segments::{Changes, Position, SegmentWriter, Window};

const MARKED: &str = r#"{"kind": "Namespace",
    "metadata": {"uid": "u", "deletionTimestamp": "2026-02-03T04:05:06Z"}}"#;

/// The revision of the first snapshot.
const BASE: i64 = 1000;

/// One revision. A key that contains `lock` has a lease.
#[derive(Clone, Debug)]
enum Write {
    Put(String, &'static str),
    Delete(Vec<String>),
}

fn put(key: impl Into<String>) -> Write {
    Write::Put(key.into(), "{}")
}

fn delete(key: impl Into<String>) -> Write {
    Write::Delete(vec![key.into()])
}

fn time(millisecond: i64) -> Timestamp {
    Timestamp::from_millisecond(millisecond).unwrap()
}

fn row(revision: i64, key: &str, value: Option<&str>) -> Vec<u8> {
    let row = KeyValue {
        key: key.into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        value: value.unwrap_or_default().into(),
        lease: (value.is_some() && key.contains("lock")).into(),
    };
    row.encode_to_vec()
}

/// Shows the search a snapshot with these keys, as the part of that number.
fn skip_to(search: &mut DeletionSearch, part: usize, keys: &[impl AsRef<str>]) {
    let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
    writer.bucket(b"key", 0).unwrap();
    let main = BASE * (part as i64 + 1);
    for (sub, key) in (0..).zip(keys.iter().map(AsRef::as_ref).chain(["/other"])) {
        let is_tombstone = false;
        let stored = RevisionKey {
            main,
            sub,
            is_tombstone,
        };
        let value = row(main, key, Some("{}"));
        writer.put(&stored.encode(), &value).unwrap();
    }
    writer.bucket(b"meta", 0).unwrap();
    let bytes = writer.finish().unwrap().0.into_inner();
    let (image, hours) = (Image::open(&bytes[..]).unwrap(), part as i64);
    search
        .skip_to(&image, time(hours * 3_600_000), part)
        .unwrap();
}

/// Searches a snapshot with the keys `base`, and then writes, each with its time in milliseconds.
fn search(selector: &str, base: &[impl AsRef<str>], writes: &[(i64, Write)]) -> Deletions {
    let mut search = DeletionSearch::new(selector.parse().unwrap());
    skip_to(&mut search, 0, base);
    let mut writer = SegmentWriter::new(Position {
        revision: BASE,
        digest: None,
    });
    for (revision, (at, write)) in (BASE + 1..).zip(writes) {
        let events = match write {
            Write::Put(key, value) => vec![(false, row(revision, key, Some(value)))],
            Write::Delete(keys) => {
                Vec::from_iter(keys.iter().map(|it| (true, row(revision, it, None))))
            }
        };
        let (since, arrived) = (time(*at), time(*at));
        let changes = Changes::of_events(events).unwrap();
        writer.push(&changes[0], Window { since, arrived }, &BTreeMap::new());
    }
    let (packed, mut plain) = (writer.pack(&[]).unwrap(), Vec::new());
    unpack(&packed[..], None, u64::MAX, &mut plain, |_| true).unwrap();
    search.append(&Segment::parse(&plain).unwrap()).unwrap();
    search.finish()
}

/// For each deletion that may be the loss: how many writes come before it, and how many keys it took.
fn unusual(found: &Deletions) -> Vec<(i64, usize)> {
    Vec::from_iter(found.unusual.iter().map(|it| (it.before - BASE, it.keys)))
}

#[test]
fn a_namespace_is_lost_from_its_mark_on_however_long_its_removal_takes() {
    let key = "/registry/namespaces/shop";
    let writes = [
        (0, put(key)),
        (1000, delete("/registry/namespaces/shop-2")),
        (100_000, Write::Put(key.into(), MARKED)),
        (101_000, delete("/registry/pods/shop/a")),
        (400_000, Write::Put(key.into(), MARKED)),
        (900_000, delete(key)),
    ];
    let base = ["/registry/namespaces/shop-2", "/registry/pods/shop/a"];
    assert_eq!(unusual(&search("namespace/shop", &base, &writes)), [(2, 1)]);
    assert_eq!(unusual(&search("ns/shop", &base, &writes[..3])), [(2, 1)]);
    assert_eq!(unusual(&search("ns/shop", &base, &writes[..2])), []);
}

#[test]
fn the_mark_and_the_owner_of_an_encrypted_object_are_seen() {
    let secret = [7; 32];
    let mut keys = StorageKeys::default();
    keys.add("aesgcm:v1:key1".to_owned(), secret.to_vec().into());
    let selector = KeySelector::objects_in(String::new(), "/registry/", "shop").decrypting(keys);
    let is_lasting = |metadata: &str| {
        let (key, nonce) = (b"/registry/secrets/shop/db", [1; 12]);
        let object = format!(r#"{{"kind": "Secret", "metadata": {{"uid": "u"{metadata}}}}}"#);
        let mut sealed = object.into_bytes();
        aead::LessSafeKey::new(aead::UnboundKey::new(&aead::AES_256_GCM, &secret).unwrap())
            .seal_in_place_append_tag(aead::Nonce::from(&nonce), aead::Aad::from(key), &mut sealed)
            .unwrap();
        let row = KeyValue {
            key: key.to_vec(),
            value: [&b"k8s:enc:aesgcm:v1:key1:"[..], &nonce, &sealed].concat(),
            ..KeyValue::default()
        };
        selector.is_lasting(false, &KeyValueRef::parse(&row.encode_to_vec()).unwrap())
    };
    assert!(is_lasting(""));
    assert!(!is_lasting(
        r#", "deletionTimestamp": "2026-02-03T04:05:06Z""#
    ));
    assert!(!is_lasting(
        r#", "ownerReferences": [{"controller": true}]"#
    ));
}

#[test]
fn keys_that_go_one_after_the_other_are_one_deletion_and_two_deletions_leave_a_doubt() {
    let base = ["/app/old", "/app/a", "/app/b", "/app/more/c", "/app/lock"];
    let writes = [
        (0, delete("/app/old")),
        (500_000, delete("/app/a")),
        (550_000, delete("/app/b")),
        (600_000, delete("/app/more/c")),
        (601_000, delete("/other")),
        (800_000, delete("/app/lock")),
    ];
    let found = search("/app/", &base, &writes);
    assert_eq!(
        (unusual(&found), found.only()),
        (vec![(0, 1), (1, 3)], None)
    );
    let found = search("/app/", &base, &writes[1..]);
    assert_eq!(found.only().map(|it| it.before), Some(BASE));
}

#[test]
fn a_queue_that_drains_does_not_hide_a_large_deletion_and_is_not_taken_for_one() {
    let keys = Vec::from_iter((0..60).map(|number| format!("/app/job/{number}")));
    let drained = (0..).zip(&keys[..40]);
    let mut writes = Vec::from_iter(drained.map(|(turn, key)| (turn * 15_000, delete(key))));
    let found = search("/app/", &keys, &writes);
    assert_eq!((unusual(&found), found.only()), (vec![(0, 40)], None));
    writes.push((600_000, Write::Delete(keys[40..].to_vec())));
    let found = search("/app/", &keys, &writes);
    assert_eq!(unusual(&found), [(0, 40), (40, 20)]);
}

#[test]
fn between_snapshots_a_loss_shows_although_other_keys_come_and_go() {
    let mut search = DeletionSearch::new("/app/".parse().unwrap());
    for part in 0..8 {
        let mut keys = vec![format!("/app/job/{part}"), format!("/app/lock/{part}")];
        keys.extend((part <= 5).then(|| "/app/order/1".to_owned()));
        skip_to(&mut search, part, &keys);
    }
    assert_eq!(search.remaining(), 1);
    let loss = search.finish().only().unwrap();
    assert_eq!((loss.part, loss.keys, loss.is_recorded), (5, 1, false));
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// One revision deletes the whole prefix.
    Everything,
    /// The orders go one by one, with a pause of so many milliseconds.
    Orders(i64),
    OneOldKey,
}

/// An hour of an application with a queue, a cache, locks and orders.
#[derive(Clone, Debug)]
struct Application {
    /// What follows `job` and `order` in a key. With `-`, all kinds share a folder.
    separator: char,
    /// For each job, the pause before it and how long it lives, in milliseconds.
    jobs: Vec<(i64, i64)>,
    /// How many keys are cached and then dropped together, every five minutes.
    batch: usize,
    /// When each lease ends. Those with an even number are older than the snapshot.
    lease_ends: Vec<i64>,
    old_orders: usize,
    loss: Loss,
    lost_at: i64,
}

fn applications() -> impl Strategy<Value = Application> {
    let loss = prop_oneof![
        Just(Loss::Everything),
        Just(Loss::OneOldKey),
        prop_oneof![1..500_i64, 500..3000_i64].prop_map(Loss::Orders),
    ];
    let parts = (
        prop::sample::select(vec!['/', '-']),
        prop::collection::vec((8000..20_000_i64, 1..8000_i64), 20..200),
        0..30_usize,
        prop::collection::vec(1000..3_600_000_i64, 0..20),
        10..50_usize,
        (loss, 600_000..3_500_000_i64),
    );
    parts.prop_map(
        |(separator, jobs, batch, lease_ends, old_orders, (loss, lost_at))| Application {
            separator,
            jobs,
            batch,
            lease_ends,
            old_orders,
            loss,
            lost_at,
        },
    )
}

impl Application {
    /// Returns the keys of the snapshot, and the writes without the loss.
    fn routine(&self) -> (Vec<String>, Vec<(i64, Write)>) {
        let key = |kind: &str, number: usize| format!("/app/{kind}{}{number}", self.separator);
        let mut base = Vec::from_iter((0..self.old_orders).map(|it| key("order", it)));
        base.push("/app/config".to_owned());
        let (mut writes, mut now) = (Vec::new(), 0);
        for (number, (pause, life)) in self.jobs.iter().enumerate() {
            now += pause;
            writes.push((now, put(key("job", number))));
            writes.push((now + life, delete(key("job", number))));
            writes.extend((number % 9 == 0).then(|| (now, put(key("order", 100 + number)))));
        }
        for round in (0..12).filter(|_| self.batch > 0) {
            let keys = Vec::from_iter((0..self.batch).map(|it| format!("/app/cache/{it}")));
            writes.extend(keys.iter().map(|key| (round * 300_000, put(key))));
            writes.push((round * 300_000 + 200_000, Write::Delete(keys)));
        }
        for (number, end) in self.lease_ends.iter().enumerate() {
            match number % 2 {
                0 => base.push(key("lock", number)),
                _ => writes.push((end / 2, put(key("lock", number)))),
            }
            writes.push((*end, delete(key("lock", number))));
        }
        writes.sort_by_key(|(at, _)| *at);
        (base, writes)
    }

    /// Plants the loss. Returns how many writes come before it.
    fn plant(&self, base: &[String], writes: &mut Vec<(i64, Write)>) -> i64 {
        let before = writes.partition_point(|(at, _)| *at <= self.lost_at);
        let mut keys = BTreeSet::from_iter(base.iter().cloned());
        for (_, write) in &writes[..before] {
            match write {
                Write::Put(key, _) => drop(keys.insert(key.clone())),
                Write::Delete(gone) => keys.retain(|key| !gone.contains(key)),
            }
        }
        match self.loss {
            Loss::Everything => writes.push((self.lost_at, Write::Delete(Vec::from_iter(keys)))),
            Loss::OneOldKey => writes.push((self.lost_at, delete("/app/config"))),
            Loss::Orders(pause) => {
                let orders = (0..).zip(keys.iter().filter(|key| key.contains("order")));
                writes.extend(orders.map(|(turn, key)| (self.lost_at + turn * pause, delete(key))));
            }
        }
        writes.sort_by_key(|(at, _)| *at);
        before as i64
    }
}

proptest! {
    #[test]
    fn the_planted_loss_is_found_and_nothing_else(application in applications()) {
        let (base, mut writes) = application.routine();
        prop_assert_eq!(unusual(&search("/app/", &base, &writes)), []);
        let before = application.plant(&base, &mut writes);
        let found = search("/app/", &base, &writes);
        prop_assert_eq!(found.only().map(|it| it.before - BASE), Some(before), "{:?}", found.unusual);
    }
}
