//! What the copy of a member's disk holds.

use std::collections::BTreeSet;
use std::path::PathBuf;

use etcdha_formats::datadir::schema::AlarmMember;
use etcdha_formats::datadir::wal::{Effect, Log, LogEnd};
use etcdha_model::NodeName;
use jiff::Timestamp;

/// What one member's disk holds.
#[derive(Clone, Debug)]
pub struct Disk {
    /// Its host.
    pub node: NodeName,
    /// Its log, and the part of it that etcd has cut off, if any.
    pub log: Log,
    /// The copies of the log's segments.
    pub segments: Vec<PathBuf>,
    pub log_modified: Option<Timestamp>,
    /// The intact databases among `db` and those that a leader sent but etcd has not installed yet.
    pub databases: Vec<Database>,
    /// Why `db` is not among them.
    pub database_damage: Option<String>,
    /// Index and voters of the newest intact raft snapshot.
    pub snap: Option<(u64, BTreeSet<u64>)>,
    /// The top-level keys of the v2 API that this snapshot and the intact log entries show.
    pub v2_keys: Vec<String>,
}

impl Disk {
    /// The highest raft index that the disk shows the member to have reached.
    pub fn highest_index(&self) -> u64 {
        let applied = self.databases.iter().map(|database| database.index);
        let snap = self.snap.iter().map(|(index, _)| *index);
        applied.chain(snap).fold(self.log.commit, u64::max)
    }

    /// True if anything on it can be used.
    pub fn has_data(&self) -> bool {
        !self.databases.is_empty() || !self.log.fragments.is_empty()
    }

    /// Returns the end of the member's log, if the disk proves that it had no later entry.
    pub fn verified_end(&self) -> Option<LogEnd> {
        let end = self.log.end;
        // A log without an entry from any leader comes from a start on an emptied disk.
        let is_verified =
            self.log.is_end_known && end.term > 1 && self.highest_index() <= end.index;
        is_verified.then_some(end)
    }

    /// Returns the last voters that the member knew of; empty if the disk does not show them.
    pub fn voters(&self) -> BTreeSet<u64> {
        let databases = self
            .databases
            .iter()
            .map(|it| (it.index, it.voters.clone()));
        let known = databases.chain(self.snap.clone()).max();
        let is_complete = self.log.starts_empty && self.log.damage.is_none();
        let Some((since, mut voters)) = known.or_else(|| is_complete.then(Default::default)) else {
            return BTreeSet::new();
        };
        for fragment in &self.log.fragments {
            let entries = (fragment.first..).zip(&fragment.entries);
            for (_, entry) in entries.filter(|(index, _)| *index > since) {
                apply_change(&mut voters, entry.effect);
            }
        }
        voters
    }

    /// What was found, in one line for the log and one for the database.
    pub fn describe(&self) -> [String; 2] {
        let LogEnd { term, index } = self.log.end;
        let mut log = if index == 0 {
            "no log".to_owned()
        } else {
            format!("log to term {term}, index {index}")
        };
        if let Some(damage) = self.log.damage {
            let file = self
                .segments
                .get(damage.segment)
                .and_then(|it| it.file_name());
            let file = file.unwrap_or_default().display();
            log += &format!("; {} at byte {} of {file}", damage.reason, damage.offset);
        } else if self.log.is_torn {
            log += "; its last write was interrupted, which loses nothing";
        }
        if index > 0 && self.highest_index() > index {
            log += &format!("; the member had reached index {}", self.highest_index());
        }
        let damage = self.database_damage.iter();
        let damage = damage.map(|why| format!("database unusable: {why}"));
        let intact = self.databases.iter().map(|database| {
            let (index, revision) = (database.index, database.revision.max(1));
            let mut text = format!("database at index {index}, revision {revision}");
            if database.is_rolled_back {
                text += ", without its last transaction, which is damaged";
            }
            if database.is_disputed {
                text += ", with contents that differ from another member's";
            }
            text
        });
        let databases = damage.chain(intact).collect::<Vec<_>>().join("; ");
        [log, databases].map(|line| format!("{}: {line}", self.node))
    }
}

/// A database whose pages and entries are all well formed.
#[derive(Clone, Debug, Default)]
pub struct Database {
    /// The path of the copy.
    pub path: PathBuf,
    /// The raft index applied last (`consistent_index`).
    pub index: u64,
    /// Its term, which etcd stores from 3.5 on.
    pub term: Option<u64>,
    /// The last stored revision.
    pub revision: i64,
    /// Up to this revision, entries may have been removed.
    pub compacted: i64,
    pub voters: BTreeSet<u64>,
    pub alarms: Vec<AlarmMember>,
    /// The cluster's minor release.
    pub release: Option<(u64, u64)>,
    /// When the member last wrote the file.
    pub modified: Option<Timestamp>,
    /// True if its last transaction was damaged, and this is the state before it.
    pub is_rolled_back: bool,
    /// True if another database differs at some revision and may be the correct one.
    pub is_disputed: bool,
}

/// Returns the keys of the v2 API that any of the disks shows.
pub fn v2_keys_on(disks: &[Disk]) -> Vec<String> {
    let keys: BTreeSet<_> = disks.iter().flat_map(|disk| &disk.v2_keys).collect();
    keys.into_iter().cloned().collect()
}

/// Updates a set of voters.
pub fn apply_change(voters: &mut BTreeSet<u64>, effect: Effect) {
    match effect {
        Effect::AddVoter(id) => drop(voters.insert(id)),
        Effect::Remove(id) => drop(voters.remove(&id)),
        Effect::Request(_) | Effect::Other => {}
    }
}
