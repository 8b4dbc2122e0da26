//! Lists a snapshot's buckets, keys by prefix, largest keys, leases, alarms and members.
//!
//! Invariant: names and sizes only, never a value or a password hash.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use prost::Message;

use super::error::SnapshotError;
use super::keys::{KeyScan, KeyStats};
use super::live_keys::LiveEntries;
use super::meta_bucket::{MetaBucket, find_bucket};
use super::progress::SharedProgress;
use super::status::change_of;
use crate::datadir::bolt::{Bucket, Image, ReadAt};
use crate::datadir::schema::{AlarmMember, BucketName, Lease, MemberJson};

/// The most prefixes counted separately; keys with further prefixes are counted together.
const MAX_PREFIXES: usize = 10_000;

/// How much detail to report.
#[derive(Clone, Copy, Debug)]
pub struct InspectOptions {
    /// How many `/`-separated components of a key form its prefix.
    pub depth: usize,
    /// How many of the largest keys to list.
    pub largest: usize,
}

/// The contents of a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The page size in bytes.
    pub page_bytes: u64,
    /// The image size in bytes.
    pub image_bytes: u64,
    /// The id of the last transaction.
    pub txid: u64,
    /// The bucket `meta`.
    pub meta: MetaBucket,
    /// The store's current revision.
    pub revision: i64,
    /// The version of the cluster that wrote it, if recorded.
    pub cluster_version: Option<String>,
    /// Every bucket, by name.
    pub buckets: Vec<BucketFacts>,
    /// The number of live user keys.
    pub live_keys: u64,
    /// The number of historical entries in the `key` bucket: superseded changes and tombstones.
    pub history: u64,
    /// Live keys per prefix, sorted by prefix.
    pub prefixes: Vec<PrefixFacts>,
    /// The largest live keys, largest first.
    pub largest: Vec<KeyFacts>,
    /// Leases, by id.
    pub leases: Vec<LeaseFacts>,
    /// Active alarms.
    pub alarms: Vec<AlarmMember>,
    /// The recorded members, sorted by key.
    pub members: Vec<MemberJson>,
    /// The number of removed members.
    pub removed_members: u64,
    /// True if authentication is enabled.
    pub auth_enabled: bool,
    /// The number of etcd users.
    pub users: u64,
    /// The number of etcd roles.
    pub roles: u64,
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketFacts {
    pub name: String,
    /// The number of entries.
    pub entries: u64,
    /// The total size of their keys and values in bytes.
    pub bytes: u64,
}

/// Live keys of a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixFacts {
    /// The prefix, or `(others)` for all remaining ones.
    pub prefix: String,
    /// The number of live keys.
    pub keys: u64,
    /// The total size of their current values in bytes.
    pub bytes: u64,
}

/// A live key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyFacts {
    /// The size of its value in bytes.
    pub bytes: u64,
    /// The key, as text.
    pub key: String,
    /// The revision of its last change.
    pub revision: i64,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseFacts {
    pub id: i64,
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// The number of live keys attached to it.
    pub keys: u64,
}

/// Reads every entry. The `key` bucket is read twice, because a key's last change is only known at
/// the end.
///
/// # Errors
/// The source fails, or the file is damaged.
pub fn inspect<R: ReadAt + Sync>(
    image: &Image<R>,
    options: InspectOptions,
) -> Result<Inspection, SnapshotError> {
    let buckets = image.buckets()?;
    let meta = MetaBucket::read(image, &buckets)?;
    let mut found = Inspection {
        page_bytes: image.page_size(),
        image_bytes: image.image_bytes(),
        txid: image.meta().txid,
        meta,
        ..Inspection::default()
    };
    let bucket = find_bucket(&buckets, BucketName::Key)?;
    let progress = SharedProgress::new(&|_| true);
    let pass = KeyScan {
        hash: false,
        ..KeyScan::hashing(&found.meta, &progress)
    };
    let (keys, _) = pass.read(image, bucket, image.page_set())?;
    for bucket in &buckets {
        found.add_bucket(image, bucket, &keys)?;
    }
    found.revision = found.meta.current_revision(keys.last);
    found.live_keys = keys.live_keys().unwrap_or_default();
    found.history = keys.entries - found.live_keys;
    let live = keys.live.unwrap_or_default();
    found.add_live(image, bucket, &live, options)?;
    Ok(found)
}

impl Inspection {
    fn add_bucket<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        bucket: &Bucket,
        keys: &KeyStats,
    ) -> Result<(), SnapshotError> {
        let mut facts = BucketFacts {
            name: String::from_utf8_lossy(&bucket.name).into_owned(),
            entries: 0,
            bytes: 0,
        };
        let name = BucketName::parse(&bucket.name);
        if name == Some(BucketName::Key) {
            (facts.entries, facts.bytes) = (keys.entries, keys.content.bytes);
            self.buckets.push(facts);
            return Ok(());
        }
        let mut entries = image.entries(bucket);
        while let Some(entry) = entries.next()? {
            facts.entries += 1;
            facts.bytes += (entry.key.len() + entry.value.len()) as u64;
            self.add_record(name, entry.key, entry.value);
        }
        match name {
            Some(BucketName::AuthUsers) => self.users = facts.entries,
            Some(BucketName::AuthRoles) => self.roles = facts.entries,
            Some(BucketName::MembersRemoved) => self.removed_members = facts.entries,
            _ => {}
        }
        self.buckets.push(facts);
        Ok(())
    }

    /// Records an entry of one of the small buckets. Reporting damage there is left to `verify`.
    fn add_record(&mut self, bucket: Option<BucketName>, key: &[u8], value: &[u8]) {
        match bucket {
            Some(BucketName::Alarm) => self.alarms.extend(AlarmMember::decode(key)),
            Some(BucketName::Members) => self.members.extend(MemberJson::parse(value)),
            Some(BucketName::Lease) => {
                if let Ok(lease) = Lease::decode(value) {
                    self.leases.push(LeaseFacts {
                        id: lease.id,
                        ttl: lease.ttl,
                        keys: 0,
                    });
                }
            }
            Some(BucketName::Cluster) if key == b"clusterVersion" => {
                self.cluster_version = String::from_utf8(value.to_vec()).ok();
            }
            Some(BucketName::Auth) if key == b"authEnabled" => self.auth_enabled = value == [1],
            _ => {}
        }
    }

    fn add_live<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        bucket: &Bucket,
        live: &LiveEntries,
        options: InspectOptions,
    ) -> Result<(), SnapshotError> {
        let mut prefixes: BTreeMap<String, (u64, u64)> = BTreeMap::new();
        let mut largest: BinaryHeap<Reverse<(u64, String, i64)>> = BinaryHeap::new();
        let mut leases: BTreeMap<i64, u64> = BTreeMap::new();
        let mut others = (0, 0);
        let mut number = 0;
        let mut entries = image.entries(bucket);
        while let Some(entry) = entries.next()? {
            number += 1;
            if !live.contains(number - 1) {
                continue;
            }
            let change = change_of(&entry)?;
            let bytes = change.value.len() as u64;
            let prefix = prefix(change.key, options.depth);
            let is_full = prefixes.len() >= MAX_PREFIXES && !prefixes.contains_key(&prefix);
            let count = if is_full {
                &mut others
            } else {
                prefixes.entry(prefix).or_default()
            };
            *count = (count.0 + 1, count.1 + bytes);
            if change.lease != 0 {
                *leases.entry(change.lease).or_default() += 1;
            }
            let smallest = largest.peek().map_or(0, |Reverse((bytes, ..))| *bytes);
            if largest.len() < options.largest || bytes > smallest {
                largest.push(Reverse((bytes, text(change.key), change.mod_revision)));
                if largest.len() > options.largest {
                    largest.pop();
                }
            }
        }
        let facts = |(prefix, (keys, bytes))| PrefixFacts {
            prefix,
            keys,
            bytes,
        };
        self.prefixes = prefixes.into_iter().map(facts).collect();
        if others.0 > 0 {
            self.prefixes.push(facts(("(others)".to_owned(), others)));
        }
        let facts = |Reverse((bytes, key, revision))| KeyFacts {
            bytes,
            key,
            revision,
        };
        self.largest = largest.into_sorted_vec().into_iter().map(facts).collect();
        for lease in &mut self.leases {
            lease.keys = leases.get(&lease.id).copied().unwrap_or(0);
        }
        Ok(())
    }
}

/// The first `depth` components of a key, never including its last: `/registry/pods` at depth 2.
fn prefix(key: &[u8], depth: usize) -> String {
    let parts = key.iter().enumerate().skip(1);
    let slashes = parts.filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(depth).last().map_or(0, |(at, _)| at);
    text(&key[..end])
}

fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
