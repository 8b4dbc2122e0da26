//! Checks etcd's data, bucket by bucket and entry by entry.

use std::collections::HashSet;

use prost::Message;

use super::super::encrypted_values::encryption_keys;
use super::super::error::SnapshotError;
use super::super::hash_kv::HashKv;
use super::super::history::DataOrigin;
use super::super::keys::{KeyScan, Orphans};
use super::super::meta_bucket::{MetaBucket, StorageVersion};
use super::super::progress::{ProgressFn, REPORT_INTERVAL, SharedProgress};
use super::VerifiedContents;
use super::finding::{Findings, Severity};
use super::pages;
use super::rule::Rule;
use crate::datadir::Checksum;
use crate::datadir::bolt::{BoltError, Bucket, Defect, Entry, Image, PageSet, ReadAt, Step, Walk};
use crate::datadir::schema::{
    AlarmMember, BucketName, KeyValueRef, Lease, MemberJson, RevisionKey, parse_member_key,
};

/// The buckets that a server needs in order to start.
const REQUIRED_BUCKETS: [BucketName; 2] = [BucketName::Key, BucketName::Meta];

/// Optional results for the `key` bucket, which take longer to compute than the checks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyOutputs {
    /// The HashKV.
    pub(super) hash: bool,
    /// The number of live keys, even if the hash does not need it.
    pub(super) live: bool,
}

/// A pass over all buckets.
pub(super) struct Contents<'f> {
    findings: &'f mut Findings,
    progress: SharedProgress<'f>,
    outputs: KeyOutputs,
    meta: MetaBucket,
    leases: HashSet<i64>,
    orphans: Orphans,
    hash_kv: Option<HashKv>,
    content: Checksum,
    last_revision: i64,
    entries: u64,
    alarms: Vec<AlarmMember>,
    members: Vec<String>,
    cluster_version: Option<String>,
    downgrade_to: Option<String>,
    encryption_keys: Vec<String>,
    origin: DataOrigin,
}

impl<'f> Contents<'f> {
    /// Reads and checks all buckets.
    pub(super) fn read<R: ReadAt + Sync>(
        image: &Image<R>,
        outputs: KeyOutputs,
        findings: &'f mut Findings,
        on_progress: ProgressFn<'f>,
    ) -> Result<VerifiedContents, SnapshotError> {
        let errors_before = findings.errors;
        let (buckets, mut reached) = list_buckets(image, findings)?;
        let mut contents = Self {
            findings,
            progress: SharedProgress::new(on_progress),
            outputs,
            meta: MetaBucket::default(),
            leases: HashSet::new(),
            orphans: Orphans::default(),
            hash_kv: None,
            content: Checksum::default(),
            last_revision: 0,
            entries: 0,
            alarms: Vec::new(),
            members: Vec::new(),
            cluster_version: None,
            downgrade_to: None,
            encryption_keys: Vec::new(),
            origin: DataOrigin::default(),
        };
        let meta = contents.prepare(image, &buckets)?;
        for bucket in &buckets {
            contents.content.add(&bucket.name);
            reached = match BucketName::parse(&bucket.name) {
                Some(BucketName::Key) => contents.keys(image, bucket, &meta, reached)?,
                name => contents.bucket(image, bucket, name, reached)?,
            };
        }
        pages::freelist(image, &reached, contents.findings)?;
        contents.conclude(&buckets);
        let is_valid = contents.findings.errors == errors_before;
        Ok(VerifiedContents {
            page_bytes: image.page_size(),
            image_bytes: image.image_bytes(),
            used_pages: reached.len() + 2,
            pages: image.meta().high_water_mark,
            entries: contents.entries,
            content: contents.content.crc,
            last_revision: contents.last_revision,
            members: contents.members,
            alarms: contents.alarms,
            meta: contents.meta,
            cluster_version: contents.cluster_version,
            downgrade_to: contents.downgrade_to,
            encryption_keys: contents.encryption_keys,
            origin: contents.origin,
            hash_kv: contents.hash_kv.filter(|_| is_valid),
        })
    }

    /// Checks the `key` bucket in parallel, or entry by entry if damaged, to report every defect.
    fn keys<R: ReadAt + Sync>(
        &mut self,
        image: &Image<R>,
        bucket: &Bucket,
        meta: &MetaBucket,
        reached: PageSet,
    ) -> Result<PageSet, SnapshotError> {
        let pass = KeyScan {
            hash: self.outputs.hash,
            count_live: self.outputs.live,
            known_leases: Some(&self.leases),
            ..KeyScan::hashing(meta, &self.progress)
        };
        let error = match pass.read(image, bucket, reached.clone()) {
            Ok((keys, reached)) => {
                self.entries += keys.entries;
                self.last_revision = keys.last;
                self.content.append(keys.content);
                let hash = self.outputs.hash.then(|| HashKv::of(&keys, meta, None));
                self.hash_kv = hash;
                self.orphans = keys.orphans;
                self.origin = keys.origin;
                if keys.has_encrypted_values {
                    self.encryption_keys =
                        encryption_keys(image, bucket, keys.live, &self.progress)?;
                }
                return Ok(reached);
            }
            Err(error) if error.is_damage() => error,
            Err(error) => return Err(error),
        };
        let before = self.findings.errors;
        let reached = self.bucket(image, bucket, Some(BucketName::Key), reached)?;
        if self.findings.errors == before {
            // Both passes should find the same; if they ever differ, don't call the file valid.
            self.findings.error(Rule::KeyValue, None, error.to_string());
        }
        Ok(reached)
    }

    /// Reads the leases and `meta`, which the `key` bucket needs but which sort after it. Their
    /// defects are reported when their own turn comes.
    fn prepare<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        buckets: &[Bucket],
    ) -> Result<MetaBucket, BoltError> {
        let mut meta = MetaBucket::default();
        for bucket in buckets {
            let name = BucketName::parse(&bucket.name);
            if !matches!(name, Some(BucketName::Lease | BucketName::Meta)) {
                continue;
            }
            let mut walk = Walk::of_bucket(image, bucket, image.page_set());
            while let Some(step) = walk.step()? {
                let Step::Entry(entry) = step else { continue };
                if name == Some(BucketName::Lease) {
                    let id = entry.key.try_into().map(i64::from_be_bytes);
                    self.leases.extend(id);
                } else {
                    // Errors are reported when the bucket's turn comes.
                    let _ = meta.note(entry.key, entry.value);
                }
            }
        }
        Ok(meta)
    }

    fn bucket<R: ReadAt>(
        &mut self,
        image: &Image<R>,
        bucket: &Bucket,
        name: Option<BucketName>,
        reached: PageSet,
    ) -> Result<PageSet, SnapshotError> {
        let label = String::from_utf8_lossy(&bucket.name).into_owned();
        if name.is_none() {
            let message = format!("the bucket {label:?} is not one of etcd's; a restore keeps it");
            self.findings.warning(Rule::UnknownBucket, None, message);
        }
        let mut walk = Walk::of_bucket(image, bucket, reached);
        let mut unreported = 0;
        while let Some(step) = walk.step()? {
            let entry = match step {
                Step::Entry(entry) => entry,
                Step::Defect(found) => {
                    pages::defect(Some(&label), &found, self.findings);
                    continue;
                }
            };
            self.entries += 1;
            self.content.add(entry.key_and_value);
            if let Err((rule, message)) = self.entry(name, &entry) {
                self.findings.push(
                    Severity::Error,
                    rule,
                    Some(entry.offset),
                    Some(label.clone()),
                    message,
                );
            }
            unreported += (entry.key.len() + entry.value.len()) as u64;
            if unreported >= REPORT_INTERVAL
                && !self.progress.report(std::mem::take(&mut unreported))
            {
                return Err(SnapshotError::Interrupted);
            }
        }
        Ok(walk.into_reached())
    }

    fn entry(
        &mut self,
        bucket: Option<BucketName>,
        entry: &Entry<'_>,
    ) -> Result<(), (Rule, String)> {
        match bucket {
            Some(BucketName::Key) => self.change(entry),
            Some(BucketName::Meta) => self
                .meta
                .note(entry.key, entry.value)
                .map_err(|error| (Rule::MetaValue, error.to_string())),
            Some(BucketName::Lease) => lease(entry),
            Some(BucketName::Alarm) => self.alarm(entry),
            Some(BucketName::Members) => {
                self.members.push(member(entry)?);
                Ok(())
            }
            Some(BucketName::MembersRemoved) => member_id(entry).map(|_| ()),
            Some(BucketName::Cluster) => self.version(entry),
            Some(BucketName::Auth) => auth(entry),
            Some(BucketName::AuthRoles | BucketName::AuthUsers) | None => Ok(()),
        }
    }

    /// Checks an entry of `key`: a revision and its change.
    fn change(&mut self, entry: &Entry<'_>) -> Result<(), (Rule, String)> {
        let revision = RevisionKey::parse(entry.key)
            .map_err(|error| (Rule::RevisionKey, format!("not a revision: {error}")))?;
        self.last_revision = revision.main;
        let change = KeyValueRef::parse(entry.value)
            .map_err(|error| (Rule::KeyValue, format!("revision {revision}: {error}")))?;
        // The last operation of a transaction decides; a bump leaves an entry of no bytes.
        if !revision.is_tombstone && !entry.value.is_empty() {
            let checked = change.check_at(revision);
            checked.map_err(|reason| (Rule::RevisionMismatch, reason.to_string()))?;
        }
        Ok(())
    }

    fn alarm(&mut self, entry: &Entry<'_>) -> Result<(), (Rule, String)> {
        let alarm = AlarmMember::decode(entry.key)
            .map_err(|_| (Rule::Record, "not a valid alarm record".to_owned()))?;
        let message = format!(
            "alarm {} of member {:x} is raised; etcdutl's restore keeps it, etcdha's does not",
            alarm.kind(),
            alarm.member_id
        );
        self.findings
            .warning(Rule::Alarm, Some(entry.offset), message);
        self.alarms.push(alarm);
        Ok(())
    }

    fn version(&mut self, entry: &Entry<'_>) -> Result<(), (Rule, String)> {
        if entry.key == b"downgrade" {
            // etcd's `DowngradeInfo`; it stays, disabled, when a downgrade has ended.
            let info: serde_json::Value = serde_json::from_slice(entry.value).unwrap_or_default();
            let target = info["target-version"].as_str();
            let target = target.and_then(|text| semver::Version::parse(text).ok());
            let target = target.filter(|_| info["enabled"] == true);
            self.downgrade_to = target.map(|it| format!("{}.{}", it.major, it.minor));
        }
        if entry.key != b"clusterVersion" {
            return Ok(());
        }
        let text = std::str::from_utf8(entry.value).ok();
        let text = text.filter(|text| semver::Version::parse(text).is_ok());
        let text = text.ok_or((
            Rule::MetaValue,
            "clusterVersion is not a version".to_owned(),
        ))?;
        self.cluster_version = Some(text.to_owned());
        Ok(())
    }

    /// Runs the checks that need all buckets to have been read.
    fn conclude(&mut self, buckets: &[Bucket]) {
        for name in REQUIRED_BUCKETS {
            if !buckets.iter().any(|bucket| bucket.name == name.as_bytes()) {
                let message = format!("there is no bucket {}", name.as_str());
                self.findings.error(Rule::MissingBucket, None, message);
            }
        }
        let meta = &self.meta;
        // Up to 3.4, a server first writes the index with a key or user, so a new one has none.
        let is_new = self.last_revision == 0 && meta.version() == StorageVersion::V3_4;
        if meta.consistent_index.is_none() && !is_new {
            let message = "meta has no consistent_index, which every server writes";
            self.findings.error(Rule::ConsistentIndex, None, message);
        }
        if let Some(finished) = meta.finished_compaction
            && meta
                .scheduled_compaction
                .is_none_or(|scheduled| scheduled < finished)
        {
            let message = format!(
                "a compaction finished at revision {finished} that was never started: scheduled is {}",
                meta.scheduled_compaction
                    .map_or("absent".to_owned(), |scheduled| scheduled.to_string())
            );
            self.findings.error(Rule::CompactionMarks, None, message);
        }
        for (lease, offset) in &self.orphans.first {
            let message = format!("a key is attached to lease {lease:016x}, which is not there");
            self.findings
                .warning(Rule::MissingLease, Some(*offset), message);
        }
        // The remaining orphans are only counted.
        self.findings.warnings += self.orphans.count - self.orphans.first.len() as u64;
        if self.members.is_empty() {
            let message = "no member is recorded";
            self.findings.warning(Rule::NoMembers, None, message);
        }
        if self.cluster_version.is_none() {
            let message = "the version of the cluster is not recorded";
            self.findings.warning(Rule::NoVersion, None, message);
        }
    }
}

fn list_buckets<R: ReadAt>(
    image: &Image<R>,
    findings: &mut Findings,
) -> Result<(Vec<Bucket>, PageSet), BoltError> {
    let mut walk = Walk::of_buckets(image, image.page_set());
    let mut buckets = Vec::new();
    let mut damaged = |found: &Defect| pages::defect(None, found, findings);
    while let Some(step) = walk.step()? {
        match step {
            Step::Defect(found) => damaged(&found),
            Step::Entry(entry) => match Bucket::parse(&entry) {
                Ok(bucket) => buckets.push(bucket),
                Err(found) => damaged(&found),
            },
        }
    }
    Ok((buckets, walk.into_reached()))
}

fn record(message: impl Into<String>) -> (Rule, String) {
    (Rule::Record, message.into())
}

fn lease(entry: &Entry<'_>) -> Result<(), (Rule, String)> {
    let key = entry.key.try_into().map_err(|_| {
        record(format!(
            "a lease's key has {} bytes, expected 8",
            entry.key.len()
        ))
    })?;
    let lease =
        Lease::decode(entry.value).map_err(|_| record("the value of a lease is invalid"))?;
    let id = i64::from_be_bytes(key);
    if lease.id != id {
        let message = format!("lease {id:016x} says that it is {:016x}", lease.id);
        return Err(record(message));
    }
    Ok(())
}

fn member_id(entry: &Entry<'_>) -> Result<u64, (Rule, String)> {
    parse_member_key(entry.key).ok_or_else(|| record("the key of a member is not a hex id"))
}

/// Checks a member's entry and returns its name.
fn member(entry: &Entry<'_>) -> Result<String, (Rule, String)> {
    let id = member_id(entry)?;
    // serde's message may quote the text.
    let member = MemberJson::parse(entry.value)
        .map_err(|_| record(format!("member {id:x} is not described in JSON")))?;
    if member.id != id {
        let message = format!("member {id:x} says that it is {:x}", member.id);
        return Err(record(message));
    }
    Ok(member.name)
}

fn auth(entry: &Entry<'_>) -> Result<(), (Rule, String)> {
    match entry.key {
        b"authEnabled" if !matches!(entry.value, [0 | 1]) => {
            Err(record("authEnabled is neither 0 nor 1"))
        }
        b"authRevision" if entry.value.len() != 8 => {
            Err(record("authRevision is not 8 bytes long"))
        }
        _ => Ok(()),
    }
}
