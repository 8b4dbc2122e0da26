//! Checks whether a history has every acknowledged write.
//!
//! A write is acknowledged once a majority of the voters has synced it to their logs. If the logs
//! of a majority are known to end within the history, one of them had each such write, and so does
//! the history. A member that joined after the end of the history changes nothing: the entry that
//! added it is such a write too.
//!
//! This assumes what raft assumes: that a disk does not silently drop synced writes at the end of
//! the log, and that no member has run on an emptied or older data directory. Any evidence to the
//! contrary, on a disk or in the receipts, makes the verdict incomplete.

use std::collections::BTreeSet;

use etcdha_formats::datadir::wal::LogEnd;
use etcdha_inventory::recovering::{Disk, v2_keys_on};
use etcdha_model::{ClusterId, MemberId, counted};

use super::earlier::PastEvents;
use super::history::{History, fragments};
use crate::findings::v2_keys;

/// The start of a plan's note if nothing is lost. A later run reads it from the receipt.
pub(super) const COMPLETE_PREFIX: &str = "Every acknowledged write is in it";

/// What is known about the completeness of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// How many voters' logs are known to end within it.
    witnesses: usize,
    voters: usize,
    /// Why writes may be missing; empty if it is proven that none is.
    doubts: Vec<String>,
    /// The keys of the v2 API on the disks, which no history has.
    v2_keys: Vec<String>,
}

impl Verdict {
    /// True if it is proven to have every acknowledged write.
    pub fn is_complete(&self) -> bool {
        self.has_all_v3_writes() && self.v2_keys.is_empty()
    }

    /// True if it is proven to have every acknowledged write of the v3 API.
    pub fn has_all_v3_writes(&self) -> bool {
        self.doubts.is_empty()
    }

    /// Adds a reason why writes may be missing.
    pub fn doubt(&mut self, reason: &str) {
        self.doubts.push(reason.to_owned());
    }

    /// The verdict in a sentence, for a history that ends at this revision.
    pub fn sentence(&self, revision: i64) -> String {
        let disks = counted(self.voters, "disk");
        let proof = format!("{} of {disks} could be read", self.witnesses);
        if self.is_complete() {
            return format!("{COMPLETE_PREFIX}: {proof}.");
        }
        let about_v3 = if self.has_all_v3_writes() {
            format!("It has every acknowledged write of the v3 API: {proof}.")
        } else {
            let doubts = self.doubts.join("; ");
            format!("Writes after revision {revision} may be missing: {doubts}.")
        };
        if self.v2_keys.is_empty() {
            return about_v3;
        }
        let lacking = v2_keys::describe(&self.v2_keys);
        format!("The snapshot lacks the {lacking}. {about_v3}")
    }
}

/// Evaluates a history against all disks and the receipts.
pub fn verdict(history: &History<'_>, disks: &[Disk], past: &PastEvents) -> Verdict {
    let end = history.end();
    let is_within = |other: &LogEnd| *other <= end || other.index <= history.commit;
    let witnesses: Vec<_> = disks
        .iter()
        .filter_map(|it| {
            Some((
                it.log.identity?.member_id,
                it.verified_end().filter(is_within)?,
            ))
        })
        .collect();
    let count = |voters: &BTreeSet<u64>| {
        let ids: BTreeSet<_> = witnesses.iter().map(|(id, _)| *id).collect();
        (voters.intersection(&ids).count(), voters.len())
    };
    // It is not known which of the last changes of membership took effect.
    let memberships = history.memberships();
    let is_majority = |(found, voters): &(usize, usize)| found * 2 > *voters;
    let mut counts = memberships.iter().map(count);
    let lacking = counts.clone().find(|counts| !is_majority(counts));
    let (found, voters) = lacking.or(counts.next_back()).unwrap_or_default();

    let mut doubts = Vec::new();
    if lacking.is_some() {
        let all = counted(voters, "disk");
        doubts.push(format!("only {found} of {all} could be read to the end"));
        doubts.extend(unused_entries(end, disks));
    } else if witnesses.iter().all(|it| it.1.index < history.base_index()) {
        // What a database has applied is in the logs of a majority.
        doubts.push("the database is ahead of every intact log".to_owned());
    } else if let Some((disk, index)) = disks
        .iter()
        .find_map(|it| Some((it, history.missing_committed_index(it)?)))
    {
        let node = &disk.node;
        doubts.push(format!(
            "the disk of {node} shows that entry {index} was committed, and that is not in it"
        ));
    }
    if let Some((disk, _)) = history.base.filter(|(_, it)| it.is_disputed) {
        let node = &disk.node;
        doubts.push(format!(
            "the database of {node} differs from another member's, so older values may be wrong too"
        ));
    }
    let voters_now = memberships.last().cloned().unwrap_or_default();
    doubts.extend(signs_of_stale_disks(&voters_now, disks, past));
    tracing::info!(
        last_index = end.index,
        logs_within = found,
        voters,
        ?doubts,
        "checked whether the recovered history has every acknowledged write"
    );
    Verdict {
        witnesses: found,
        voters,
        doubts,
        v2_keys: v2_keys_on(disks),
    }
}

/// Lists signs that the cluster kept running without these disks, which raft alone can't show.
fn signs_of_stale_disks(voters: &BTreeSet<u64>, disks: &[Disk], past: &PastEvents) -> Vec<String> {
    let mut signs = Vec::new();
    let removed = voters.iter().map(|id| past.removed.get(&MemberId(*id)));
    for (name, at) in removed.flatten() {
        signs.push(format!(
            "{name} was removed from the cluster at {at:.0}, and this data is from before that"
        ));
    }
    let cluster = disks.iter().find_map(|disk| disk.log.identity);
    if let Some((id, at)) = past.restored
        && cluster.is_some_and(|cluster| ClusterId(cluster.cluster_id) != id)
    {
        signs.push(format!(
            "the cluster was restored at {at:.0}, and these disks took no part in that"
        ));
    }
    // On an empty disk, kubeadm's first member bootstraps its cluster again, with the same IDs.
    let is_read = |name: &str| {
        let mut read = disks.iter().filter(|disk| disk.has_data());
        read.any(|disk| disk.node.as_str() == name)
    };
    let unread = past.members.iter().map(String::as_str);
    let unread = Vec::from_iter(unread.filter(|name| !is_read(name))).join(", ");
    if voters.len() == 1 && !unread.is_empty() {
        signs.push(format!(
            "this data knows one member only, so it may be from a start on an empty disk, and \
             nothing of {unread} could be read"
        ));
    }
    signs
}

/// Reports intact entries beyond the end of the history, if there are any.
fn unused_entries(end: LogEnd, disks: &[Disk]) -> Option<String> {
    let (disk, fragment) = fragments(disks).max_by_key(|(_, fragment)| fragment.end())?;
    (fragment.end() > end && fragment.last() > end.index).then(|| {
        format!(
            "the log of {} goes on to index {}, but entry {} is damaged or missing",
            disk.node,
            fragment.last(),
            end.index + 1
        )
    })
}
