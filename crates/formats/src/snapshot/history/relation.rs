//! Compares a backup with a later state, which is a running cluster or another backup.

use std::fmt;

use super::{Evidence, KubeSystem};
use crate::snapshot::is_in_future;

/// A restore adds at least this many revisions, unless it is told to add fewer. It is half of what
/// etcd recommends, because the restored snapshot may be older than the one that is compared.
const SMALLEST_BUMP: i64 = 500_000_000;

/// How a backup relates to a later state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The later state has grown out of the backup's.
    SameHistory,
    /// It is the same cluster, which has been restored since.
    BeforeRestore,
    /// It is the same cluster, which has lost this data and has started again without any.
    BeforeEmptyStart,
    OtherCluster,
    /// The evidence allows more than one of these.
    Unknown,
}

impl Relation {
    /// Returns its name in JSON documents.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::SameHistory => "same-history",
            Self::BeforeRestore => "before-restore",
            Self::BeforeEmptyStart => "before-empty-start",
            Self::OtherCluster => "other-cluster",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SameHistory => "current",
            Self::BeforeRestore => "before a restore",
            Self::BeforeEmptyStart => "before an empty start",
            Self::OtherCluster => "another cluster",
            Self::Unknown => "unknown",
        })
    }
}

/// Says how a backup relates to a later state.
pub fn relation(backup: &Evidence, later: &Evidence) -> Relation {
    let pair = Pair { backup, later };
    match (&backup.origin.kube_system, &later.origin.kube_system) {
        (Some(old), Some(new)) if old.key == new.key && old.uid == new.uid => {
            pair.with_same_kubernetes()
        }
        (Some(old), Some(new)) if old.key == new.key => pair.with_other_kubernetes(old, new),
        _ if pair.has_other_name() => Relation::OtherCluster,
        _ if pair.has_same_members() => pair.on_same_members(),
        _ => pair.on_other_members(),
    }
}

pub(super) struct Pair<'a> {
    pub(super) backup: &'a Evidence,
    pub(super) later: &'a Evidence,
}

impl Pair<'_> {
    fn with_same_kubernetes(&self) -> Relation {
        if self.has_other_name() && !self.has_same_members() {
            // Somebody has made a copy of the cluster.
            Relation::OtherCluster
        } else if self.has_other_id() || self.is_bumped() || self.has_lower_revision() {
            Relation::BeforeRestore
        } else {
            Relation::SameHistory
        }
    }

    fn with_other_kubernetes(&self, old: &KubeSystem, new: &KubeSystem) -> Relation {
        if self.has_other_name() || !(self.has_same_members() || self.has_same_signers()) {
            return Relation::OtherCluster;
        }
        if !self.is_bumped() {
            // Data that is older, and was not restored, is that of a twin at the same addresses.
            return if new.created_at >= old.created_at {
                Relation::BeforeEmptyStart
            } else {
                Relation::OtherCluster
            };
        }
        // An empty start stays one, even if its data is restored by mistake.
        if new.created_at > self.backup.time.or(old.created_at) {
            Relation::BeforeEmptyStart
        } else {
            Relation::BeforeRestore
        }
    }

    fn on_same_members(&self) -> Relation {
        if self.is_bumped() {
            // What was restored may be the data of an empty start.
            return if self.has_other_write_at_one_revision() {
                Relation::Unknown
            } else {
                Relation::BeforeRestore
            };
        }
        if self.has_lower_revision()
            || self.has_other_write_at_one_revision()
            || self.has_older_entry()
            || self.has_only_other_signers()
        {
            return Relation::BeforeEmptyStart;
        }
        match (self.later.revision, self.has_other_id()) {
            (Some(_), false) => Relation::SameHistory,
            (Some(_), true) if self.has_same_oldest_entry() => Relation::BeforeRestore,
            _ => Relation::Unknown,
        }
    }

    fn on_other_members(&self) -> Relation {
        let has_same_data = self.has_same_signers() || self.has_same_oldest_entry();
        let lacks_members = self.backup.peer_urls.is_empty() || self.later.peer_urls.is_empty();
        if self.has_only_other_signers() {
            Relation::OtherCluster
        } else if self.is_bumped() && has_same_data {
            Relation::BeforeRestore
        } else if self.is_bumped() || self.has_same_signers() || lacks_members {
            Relation::Unknown
        } else {
            Relation::OtherCluster
        }
    }

    fn has_other_name(&self) -> bool {
        let names = self.backup.name.as_ref().zip(self.later.name.as_ref());
        names.is_some_and(|(one, other)| one != other)
    }

    fn has_other_id(&self) -> bool {
        let (backup, later) = (&self.backup.cluster_id, &self.later.cluster_id);
        backup.is_some() && later.is_some() && backup != later
    }

    /// The id is derived from the first members, so it also links a cluster whose members have all
    /// been replaced one by one.
    pub(super) fn has_same_members(&self) -> bool {
        let mut urls = self.backup.peer_urls.iter();
        urls.any(|url| self.later.peer_urls.contains(url))
            || (self.backup.cluster_id.is_some() && self.backup.cluster_id == self.later.cluster_id)
    }

    /// Returns, for each signer that both name, whether it is the same.
    fn compared_signers(&self) -> Vec<bool> {
        let signers = self.backup.signers.iter();
        let compared = signers.filter_map(|(name, key)| Some(self.later.signers.get(name)? == key));
        compared.collect()
    }

    fn has_same_signers(&self) -> bool {
        let compared = self.compared_signers();
        !compared.is_empty() && !compared.contains(&false)
    }

    /// A single CA may have been rotated, but `kubeadm init` replaces all of them.
    fn has_only_other_signers(&self) -> bool {
        let compared = self.compared_signers();
        compared.len() > 1 && !compared.contains(&true)
    }

    /// A cluster that keeps its id has not been restored by etcdha, however much it has written.
    fn is_bumped(&self) -> bool {
        let revisions = self.backup.revision.zip(self.later.revision);
        let has_same_id = self.backup.cluster_id.is_some() && !self.has_other_id();
        revisions.is_some_and(|(old, new)| new.saturating_sub(old) >= SMALLEST_BUMP) && !has_same_id
    }

    fn has_lower_revision(&self) -> bool {
        let Some((old, new)) = self.backup.revision.zip(self.later.revision) else {
            return false;
        };
        // The clocks of two hosts may put two snapshots of about the same time in the wrong order.
        let times = self.backup.time.zip(self.later.time);
        let may_be_earlier = times.is_some_and(|(backup, later)| !is_in_future(later, backup));
        new < old && !(may_be_earlier && new > old / 2)
    }

    fn has_same_oldest_entry(&self) -> bool {
        let oldest = &self.backup.origin.oldest_entry;
        oldest.is_some() && *oldest == self.later.origin.oldest_entry
    }

    fn has_other_write_at_one_revision(&self) -> bool {
        match (
            &self.backup.origin.oldest_entry,
            &self.later.origin.oldest_entry,
        ) {
            (Some(old), Some(new)) => {
                (old.revision, old.position) == (new.revision, new.position) && old != new
            }
            _ => false,
        }
    }

    /// Returns true if the later state has a write from before the oldest one that the backup has.
    fn has_older_entry(&self) -> bool {
        match (
            &self.backup.origin.oldest_entry,
            &self.later.origin.oldest_entry,
        ) {
            (Some(old), Some(new)) => {
                new.revision < old.revision && self.later.revision > self.backup.revision
            }
            _ => false,
        }
    }
}
