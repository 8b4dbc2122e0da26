//! Examines the copy of a member's database: whether it is intact, which index it has applied, and
//! whether the other databases agree with it.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use etcdha_formats::datadir::bolt::{BoltError, Bucket, Entries, Image};
use etcdha_formats::datadir::schema::{BucketName, RevisionKey};
use etcdha_formats::snapshot::verify::{self, Severity, verify_contents};
use etcdha_host::files;
use etcdha_host::node::members_in;
use etcdha_inventory::recovering::Database;

/// Examines a copy. The error says why it is unusable.
pub(super) fn examine(path: &Path) -> Result<Database, String> {
    read(path).or_else(|why| {
        let previous = roll_back(path).and_then(|()| read(path).ok());
        Ok(Database {
            is_rolled_back: true,
            ..previous.ok_or(why)?
        })
    })
}

fn read(path: &Path) -> Result<Database, String> {
    let image = open(path)?;
    let (contents, findings) = verify_contents(&image, &|_| true).map_err(|it| it.to_string())?;
    if let Some(finding) = findings.iter().find(|it| it.severity == Severity::Error) {
        return Err(verify::sentence(finding));
    }
    let meta = contents.meta;
    // An etcd that finds no database creates an empty one before it gives up.
    let index = meta.consistent_index.filter(|index| *index > 0);
    let index = index.ok_or("it is empty")?;
    let compacted = meta.compacted().unwrap_or(0);
    if let Some(revision) = first_gap(&image, compacted).map_err(|it| it.to_string())? {
        return Err(format!("revision {revision} is missing"));
    }
    // Some releases leave a promoted member in the list as a learner.
    let raft_voters = meta.conf_state.unwrap_or_default().voters;
    let members = members_in(&path.into())
        .ok()
        .flatten()
        .unwrap_or_default()
        .into_iter();
    let voters = members.filter(|it| !it.is_learner || raft_voters.contains(&it.id));
    // etcd records 3.0.0 until it knows the versions of all members.
    let decided = contents.cluster_version.filter(|it| it != "3.0.0");
    let release = decided.or(meta.storage_version);
    let release = release.and_then(|text| semver::Version::parse(&text).ok());
    Ok(Database {
        path: path.to_owned(),
        index,
        term: meta.term,
        revision: contents.last_revision,
        compacted,
        voters: voters.map(|member| member.id).collect(),
        alarms: contents.alarms,
        release: release.map(|version| (version.major, version.minor)),
        ..Database::default()
    })
}

/// True if both hold the same bytes for every revision that both have. bbolt has no checksums,
/// so this is the only way to notice a changed value.
fn agree(one: &Database, other: &Database) -> bool {
    let compare = || -> Option<bool> {
        let (ours, theirs) = (open(&one.path).ok()?, open(&other.path).ok()?);
        let (our_keys, their_keys) = (keys(&ours).ok()??, keys(&theirs).ok()??);
        let (mut ours, mut theirs) = (ours.entries(&our_keys), theirs.entries(&their_keys));
        let compacted = one.compacted.max(other.compacted);
        let (mut left, mut right) = (next(&mut ours).ok()?, next(&mut theirs).ok()?);
        while let (Some(a), Some(b)) = (&left, &right) {
            let order = a.0.cmp(&b.0);
            let differs = if order.is_eq() {
                a.1 != b.1
            } else {
                main_revision((&a.0).min(&b.0)) > compacted
            };
            if differs {
                return Some(false);
            }
            if order.is_le() {
                left = next(&mut ours).ok()?;
            }
            if order.is_ge() {
                right = next(&mut theirs).ok()?;
            }
        }
        Some(true)
    };
    compare() == Some(true)
}

/// Of two databases that differ, marks the one that differs from more others; both in a tie.
pub(super) fn mark_disputed(databases: &mut [&mut Database]) {
    let count = databases.len();
    let pairs = (0..count).flat_map(|a| (a + 1..count).map(move |b| (a, b)));
    let differing: Vec<_> = pairs
        .filter(|(a, b)| !agree(databases[*a], databases[*b]))
        .collect();
    let conflicts = |of: usize| {
        differing
            .iter()
            .filter(|it| it.0 == of || it.1 == of)
            .count()
    };
    for (a, b) in differing.iter().copied() {
        databases[a].is_disputed |= conflicts(a) >= conflicts(b);
        databases[b].is_disputed |= conflicts(b) >= conflicts(a);
    }
}

fn open(path: &Path) -> Result<Image<File>, String> {
    let file = files::open_regular(path).map_err(|error| error.to_string())?;
    Image::open(file).map_err(|error| error.to_string())
}

/// Erases the newer meta page of the copy. bbolt never overwrites pages of the previous
/// transaction, so that one survives when the pages of the last did not reach the disk.
fn roll_back(path: &Path) -> Option<()> {
    let image = open(path).ok()?;
    let [Ok(first), Ok(second)] = image.metas() else {
        return None;
    };
    let newer = u64::from(second.txid > first.txid);
    let file = OpenOptions::new().write(true).open(path).ok()?;
    file.write_all_at(&[0; 128], newer * image.page_size()).ok()
}

fn keys(image: &Image<File>) -> Result<Option<Bucket>, BoltError> {
    let mut buckets = image.buckets()?.into_iter();
    Ok(buckets.find(|bucket| bucket.name == BucketName::Key.as_bytes()))
}

/// Returns the next key and the checksum of its value.
fn next(entries: &mut Entries<'_, File>) -> Result<Option<(Vec<u8>, u32)>, BoltError> {
    let entry = entries.next()?;
    Ok(entry.map(|entry| (entry.key.to_vec(), crc32c::crc32c(entry.value))))
}

fn main_revision(key: &[u8]) -> i64 {
    RevisionKey::parse(key).map_or(0, |revision| revision.main)
}

/// The first revision after the last compaction that has no entry although a later one has.
fn first_gap(image: &Image<File>, compacted: i64) -> Result<Option<i64>, BoltError> {
    let Some(bucket) = keys(image)? else {
        return Ok(None);
    };
    // Revision 1 is the empty store.
    let mut last = compacted.max(1);
    let mut entries = image.entries(&bucket);
    while let Some(entry) = entries.next()? {
        let revision = main_revision(entry.key);
        if revision > last.saturating_add(1) {
            return Ok(Some(last + 1));
        }
        last = last.max(revision);
    }
    Ok(None)
}
