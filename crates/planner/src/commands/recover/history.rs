//! Assembles histories: a database, followed by the log entries that continue it.
//!
//! Entries may come from any disk, because raft guarantees that two logs which have an entry of the
//! same index and term are identical up to it (log matching).
//!
//! Invariant: a history has no gap. Entries after a gap would be applied to the wrong state.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use etcdha_formats::datadir::wal::{Effect, Fragment, LogEnd, LoggedEntry};
use etcdha_inventory::recovering::{Database, Disk, apply_change};
use jiff::Timestamp;

/// A state of the cluster that can be rebuilt.
#[derive(Clone, Debug)]
pub struct History<'a> {
    /// The database that it starts from; none if the entries start with the cluster's first.
    pub base: Option<(&'a Disk, &'a Database)>,
    /// The term of the database's last entry; 0 if no log confirms one.
    base_term: u64,
    /// The entries that follow it.
    pub entries: Vec<(&'a Disk, &'a LoggedEntry)>,
    /// Up to this index it is known to be committed.
    pub commit: u64,
}

impl<'a> History<'a> {
    fn starting_at(base: Option<(&'a Disk, &'a Database)>, disks: &'a [Disk]) -> Self {
        Self {
            base,
            base_term: base.map_or(0, |(disk, database)| term_of(disk, database, disks)),
            entries: Vec::new(),
            commit: base.map_or(0, |(_, database)| database.index),
        }
    }

    pub fn base_index(&self) -> u64 {
        self.base.map_or(0, |(_, database)| database.index)
    }

    /// Its last entry.
    pub fn end(&self) -> LogEnd {
        let last = self.entries.last();
        LogEnd {
            term: last.map_or(self.base_term, |(_, entry)| entry.term),
            index: self.base_index() + self.entries.len() as u64,
        }
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        match usize::try_from(index.checked_sub(self.base_index())?).ok()? {
            0 => Some(self.base_term),
            count => Some(self.entries.get(count - 1)?.1.term),
        }
    }

    /// The index of an entry that the disk shows to be committed, and that this history lacks.
    pub fn missing_committed_index(&self, disk: &Disk) -> Option<u64> {
        let replaced = disk.log.fragments.iter().filter_map(|fragment| {
            let index = fragment.commit.min(fragment.last());
            let term = self.term_at(index).filter(|term| *term > 0)?;
            (fragment.get(index)?.term != term).then_some(index)
        });
        let beyond = Some(disk.highest_index()).filter(|index| *index > self.end().index);
        replaced.chain(beyond).max()
    }

    /// The highest index of this history after which the fragment's entries are known to follow.
    fn join_index(&self, fragment: &Fragment) -> Option<u64> {
        let committed = self.commit.min(fragment.commit);
        let has = |index, term| fragment.get(index).is_some_and(|it| Some(it.term) == term);
        let lowest = self.commit.max(fragment.first - 1);
        let highest = self.end().index.min(fragment.last() - 1);
        (lowest..=highest).rev().find(|&index| {
            // Entries of one term come from one leader, so the next one having it suffices too.
            let term = self.term_at(index);
            index <= committed || has(index, term) || has(index + 1, term)
        })
    }

    /// Appends fragments for as long as one extends the history.
    fn extended(mut self, disks: &'a [Disk]) -> Self {
        loop {
            let further = fragments(disks).filter(|(_, it)| it.end() > self.end());
            let further = further.filter(|(_, it)| it.last() > self.commit);
            let joined = further.filter_map(|(disk, it)| Some((disk, it, self.join_index(it)?)));
            let Some((disk, fragment, join_index)) = joined.max_by_key(|(_, it, _)| it.end())
            else {
                return self;
            };
            let kept = usize::try_from(join_index - self.base_index()).unwrap_or(usize::MAX);
            self.entries.truncate(kept);
            let added = (join_index + 1..=fragment.last()).filter_map(|index| fragment.get(index));
            self.entries.extend(added.map(|entry| (disk, entry)));
            self.commit = self.commit.max(fragment.commit.min(fragment.last()));
        }
    }

    /// The voters as of the commit index, and after each later change of membership.
    pub fn memberships(&self) -> Vec<BTreeSet<u64>> {
        let mut voters = self
            .base
            .map(|(_, it)| it.voters.clone())
            .unwrap_or_default();
        let mut all = Vec::new();
        for (index, (_, entry)) in (self.base_index() + 1..).zip(&self.entries) {
            let is_change = matches!(entry.effect, Effect::AddVoter(_) | Effect::Remove(_));
            if is_change && index > self.commit {
                all.push(voters.clone());
            }
            apply_change(&mut voters, entry.effect);
        }
        all.push(voters);
        all
    }

    /// The disk that its end comes from.
    pub fn last_disk(&self) -> Option<&'a Disk> {
        let logged = self.entries.last().map(|(disk, _)| *disk);
        logged.or(self.base.map(|(disk, _)| disk))
    }

    /// When the file that its end comes from was last written. Restarting etcd also writes that
    /// file, so the last client write may be older.
    pub fn modified(&self) -> Option<Timestamp> {
        match self.entries.last() {
            Some((disk, _)) => disk.log_modified,
            None => self.base?.1.modified,
        }
    }

    /// What it is made of, such as `the database of m1 and entries 91 to 97 from the log of m2`.
    pub fn describe(&self) -> String {
        let base = self
            .base
            .map(|(disk, _)| format!("the database of {}", disk.node));
        let logs: BTreeSet<_> = self.entries.iter().map(|it| it.0.node.as_str()).collect();
        let entries = (!logs.is_empty()).then(|| {
            let (first, last) = (self.base_index() + 1, self.end().index);
            let logs = Vec::from_iter(logs).join(", ");
            format!("entries {first} to {last} from the log of {logs}")
        });
        Vec::from_iter(base.into_iter().chain(entries)).join(" and ")
    }
}

/// Every history that is worth booting, the best first.
pub fn histories(disks: &[Disk]) -> Vec<History<'_>> {
    let empty = disks.iter().any(|it| it.log.starts_empty).then_some(None);
    let mut all = Vec::new();
    for base in databases(disks).map(Some).chain(empty) {
        let base_only = History::starting_at(base, disks);
        let extended = base_only.clone().extended(disks);
        // A fallback in case etcd fails on one of the entries.
        if base.is_some() && !extended.entries.is_empty() {
            all.push(base_only);
        }
        all.push(extended);
    }
    // Among equally long histories the oldest database wins: log entries have checksums, and a
    // database has none.
    let applied = databases(disks).map(|(_, it)| it.index).max().unwrap_or(0);
    all.sort_by_key(|history| {
        let is_disputed = history.base.is_some_and(|(_, it)| it.is_disputed);
        let end = history.end();
        let length = Reverse((end.index.min(applied), end));
        (length, is_disputed, history.base_index())
    });
    all
}

pub fn databases(disks: &[Disk]) -> impl Iterator<Item = (&Disk, &Database)> {
    let disks = disks.iter();
    disks.flat_map(|disk| disk.databases.iter().map(move |it| (disk, it)))
}

pub fn fragments(disks: &[Disk]) -> impl Iterator<Item = (&Disk, &Fragment)> {
    let disks = disks.iter();
    disks.flat_map(|disk| disk.log.fragments.iter().map(move |it| (disk, it)))
}

/// Returns the term of a database's last entry. The term stored in the database has no checksum, so
/// it is only used to choose among the terms that the logs have for that index.
fn term_of(own: &Disk, database: &Database, disks: &[Disk]) -> u64 {
    let index = database.index;
    // 3.4 stores no term, and keeps the 1 that a restore has written.
    let stated = database.term.filter(|term| *term > 1);
    let logged = fragments(disks).filter_map(|(disk, fragment)| {
        let term = fragment.get(index)?.term;
        let is_likely = stated.map_or(disk.node == own.node, |stated| stated == term);
        let is_committed = fragment.commit >= index;
        (is_committed || is_likely).then_some((is_committed, term))
    });
    logged.max().map_or(0, |(_, term)| term)
}
