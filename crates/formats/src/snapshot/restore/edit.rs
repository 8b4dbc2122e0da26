//! The changes that a restore makes to each bucket while copying it.
//!
//! They are those of etcdutl 3.5, with three corrections: `confState` lists the new voters, alarms
//! of former members are dropped, and a bump counts from the revision the server had really
//! reached.

use crate::datadir::schema::{BucketName, MetaKey, RevisionKey};
use crate::datadir::{BootstrapCluster, BootstrapMember, TERM};

/// What a restore changes.
#[derive(Clone, Copy, Debug)]
pub struct Edit<'a> {
    /// The initial members of the new cluster.
    pub bootstrap: &'a BootstrapCluster,
    /// The revision to start at, with all earlier ones compacted; `None` keeps the snapshot's.
    pub first_revision: Option<i64>,
}

/// The changes to one bucket.
pub(super) struct BucketEdit {
    /// Whether its entries are kept.
    pub(super) keeps: bool,
    /// Entries to add, in ascending order. They replace those with the same key.
    pub(super) entries: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Edit<'_> {
    /// The buckets that a database must have even if the snapshot lacks them.
    pub(super) fn buckets() -> impl Iterator<Item = &'static [u8]> {
        BucketName::ALL.into_iter().map(BucketName::as_bytes)
    }

    /// Returns the changes to a bucket. One that etcd does not know is copied unchanged.
    pub(super) fn of(&self, bucket: &[u8]) -> BucketEdit {
        let (keeps, mut entries) = match BucketName::parse(bucket) {
            Some(BucketName::Members) => (false, self.members()),
            Some(BucketName::MembersRemoved | BucketName::Alarm) => (false, Vec::new()),
            Some(BucketName::Meta) => (true, self.meta()),
            Some(BucketName::Key) => (true, self.last_entry()),
            _ => (true, Vec::new()),
        };
        entries.sort();
        BucketEdit { keeps, entries }
    }

    fn members(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let entry = |member: &BootstrapMember| {
            let (key, value) = (member.hex_id(), member.json());
            (key.into_bytes(), value.into_bytes())
        };
        self.bootstrap.members().iter().map(entry).collect()
    }

    fn meta(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut entries = vec![
            // Must equal the .snap file's index: a lower one stops the server, a higher one makes
            // it skip entries.
            (MetaKey::ConsistentIndex, number(self.bootstrap.index())),
            (MetaKey::Term, number(TERM)),
            (
                MetaKey::ConfState,
                self.bootstrap.conf_state_json().into_bytes(),
            ),
        ];
        // The server compacts at this revision on startup, and then marks that as finished.
        entries.extend(self.first_revision.map(|revision| {
            let mark = revision_key(revision);
            (MetaKey::ScheduledCompactRev, mark)
        }));
        let encoded = entries.into_iter();
        encoded
            .map(|(key, value)| (key.as_bytes().to_vec(), value))
            .collect()
    }

    /// An entry without a value, from which the server takes its revision.
    fn last_entry(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let first = self.first_revision.into_iter();
        first.map(|main| (revision_key(main), Vec::new())).collect()
    }
}

fn revision_key(main: i64) -> Vec<u8> {
    let key = RevisionKey {
        main,
        sub: 0,
        is_tombstone: false,
    };
    key.encode()
}

fn number(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}
