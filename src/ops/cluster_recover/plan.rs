//! Which disk knows most, and what has to stop before it can be copied. Pure.

use crate::model::{ClusterSpec, NodeName, counted};
use crate::ops::Refusal;
use crate::plan::{Action, DataSwap, Plan, SetService, Step, StopPod, SwapPlaces, WaitStopped};

use super::observe::{Looked, Survivor};

/// Every refusal of this command; `docs/refusals.md` explains each.
pub const REFUSALS: [&str; 7] = [
    "host-not-given-up",
    "quorum-lives",
    "nothing-left",
    "two-clusters",
    "member-runs",
    "quorum-unknown",
    "peers-unencrypted",
];

/// How a plan's note begins where nothing is lost. A later run reads it from the receipt.
pub(super) const COMPLETE: &str = "Every acknowledged write is in it";

/// Longest wait for the end of an etcd, in seconds.
const STOP_SECONDS: u64 = 180;

/// The disk that is copied.
#[derive(Clone, Debug)]
pub struct Choice<'a> {
    /// It.
    pub survivor: &'a Survivor,
    /// Disks that were read.
    pub read: usize,
    /// Those of them that are known to be of voting members.
    pub known: usize,
    /// How many voting members there may have been: any host of the cluster file can have joined since its database was written.
    pub voters: usize,
}

impl Choice<'_> {
    /// True where every write that was acknowledged must be in it: a majority had to have it, and any two majorities have a
    /// member in common.
    pub fn is_complete(&self) -> bool {
        self.known * 2 > self.voters
    }

    /// Whether it is complete, in a sentence.
    pub fn completeness(&self) -> String {
        let listed = match self.survivor.voters.len() {
            listed if listed >= self.read => listed,
            _ => self.voters,
        };
        let disks = format!("{} of {}", self.read, counted(listed, "disk"));
        if self.is_complete() {
            return format!("{COMPLETE}: {disks} could be read.");
        }
        if self.known * 2 > listed {
            return format!(
                "Writes of the last moments may be missing only if a member joined in those moments: {disks} could \
                 be read, and the cluster file has {} hosts.",
                self.voters
            );
        }
        match self.read * 2 > listed {
            true => format!(
                "Writes of the last moments may be missing: {disks} could be read, and not all are known to be of \
                 voting members."
            ),
            false => {
                format!("Writes of the last moments may be missing: only {disks} could be read.")
            }
        }
    }
}

/// Chooses the disk whose log reaches furthest.
///
/// # Errors
/// A [`Refusal`] where a quorum lives, or it can't be told which cluster is meant.
pub fn choose(looked: &Looked) -> Result<Choice<'_>, Refusal> {
    none_is_on_its_own(looked)?;
    if looked.has_quorum {
        let fix = "replace the members that are down: etcdha member replace";
        return Err(Refusal::new(
            "quorum-lives",
            "a majority of the members works: nothing is lost",
            fix,
        ));
    }
    if let Some((node, why)) = &looked.silent {
        let what = format!(
            "the log of {node} grows, so somebody leads, and its etcd can't be asked: {why}"
        );
        let fix = "name the files that it accepts: --cacert, --cert, --key; then etcdha status";
        return Err(Refusal::new("quorum-unknown", what, fix));
    }
    let Some(furthest) = looked.survivors.iter().max_by_key(|it| it.end) else {
        let why = looked
            .lost
            .iter()
            .map(|(node, why)| format!("{node}: {why}"));
        let what = why.collect::<Vec<_>>().join("\n");
        let fix = "restore the newest snapshot: etcdha snapshot restore --cluster";
        return Err(Refusal::new("nothing-left", what, fix));
    };
    let mut others = looked.survivors.iter();
    if let Some(other) = others.find(|it| it.cluster_id != furthest.cluster_id) {
        let what = format!(
            "{} holds data of cluster {}, and {} of cluster {}",
            furthest.node, furthest.cluster_id, other.node, other.cluster_id
        );
        let fix = "leave one of them out of the cluster file";
        return Err(Refusal::new("two-clusters", what, fix));
    }
    if furthest.has_plain_peers {
        let what = "the members talk to each other without TLS, so a copy of one could join them";
        let fix = "boot a copy by hand in a network of its own (unshare --net), and save a snapshot from it";
        return Err(Refusal::new("peers-unencrypted", what, fix));
    }
    // One that was removed, or never voted, is no part of a majority. The list may be older than the log, and name too few.
    let votes = |it: &&Survivor| furthest.voters.contains(&it.id.0);
    let all = looked.survivors.len() + looked.lost.len();
    Ok(Choice {
        survivor: furthest,
        read: looked.survivors.len(),
        known: looked.survivors.iter().filter(votes).count(),
        voters: furthest.voters.len().max(all),
    })
}

/// On an empty disk, kubeadm's first member founds its cluster again, with the same ids. Its log has nothing of the others'.
fn none_is_on_its_own(looked: &Looked) -> Result<(), Refusal> {
    let alone = looked.survivors.iter().find(|it| it.is_alone());
    let other = looked.survivors.iter().find(|it| it.voters.len() > 1);
    let Some((alone, other)) = alone
        .zip(other)
        .map(|(one, other)| (&one.node, &other.node))
    else {
        return Ok(());
    };
    let what = format!("{alone} holds a cluster of one member, and {other} a cluster of several");
    let fix = format!(
        "if {alone} has started on an empty disk, add --started-empty {alone}; if {other} was removed \
         earlier, take it out of the cluster file"
    );
    Err(Refusal::new("two-clusters", what, fix))
}

/// The members that the restored cluster won't have: those that the operator gives up, and hosts with nothing of etcd.
///
/// # Errors
/// A [`Refusal`] for a host that can't be reached: only the operator knows that it does not go on with the old cluster.
pub fn left_out(looked: &Looked, given_up: &[NodeName]) -> Result<Vec<NodeName>, Refusal> {
    let is_open = |name: &&NodeName| !given_up.contains(name);
    let away: Vec<_> = looked
        .away
        .iter()
        .filter(is_open)
        .map(NodeName::as_str)
        .collect();
    if !away.is_empty() {
        let what = format!(
            "{} can't be reached, and may still run the old cluster",
            away.join(", ")
        );
        let fix = format!(
            "make sure that no etcd runs there again, then add --without {}",
            away.join(",")
        );
        return Err(Refusal::new("host-not-given-up", what, fix));
    }
    let bare = looked.bare.iter().filter(is_open);
    Ok(given_up.iter().chain(bare).cloned().collect())
}

/// Ends the etcd that uses the data: without a quorum it serves nobody, and a database that is written to can't be copied.
///
/// # Errors
/// A [`Refusal`] where a person has to.
pub fn stop(spec: &ClusterSpec, survivor: &Survivor) -> Result<Plan, Refusal> {
    let on = survivor.node.to_string();
    let mut actions = Vec::new();
    if survivor.runs {
        let stop = match (&survivor.files.pod, &survivor.files.unit) {
            (Some(pod), _) => Action::StopPod(StopPod {
                path: pod.path.clone(),
                mode: pod.mode,
                contents: pod.text.clone(),
                old_data: None,
            }),
            (None, Some((unit, true))) => Action::SetService(SetService {
                unit: unit.clone(),
                runs: false,
                at_boot: false,
            }),
            (None, _) => {
                let what = format!("the etcd on {on} still uses its data");
                let fix = "stop it there, and run this again";
                return Err(Refusal::new("member-runs", what, fix));
            }
        };
        actions.push(stop);
        actions.push(Action::WaitStopped(WaitStopped {
            apiservers: Vec::new(),
            members: vec![(survivor.node.clone(), running(spec, survivor))],
            deadline_seconds: STOP_SECONDS,
        }));
    }
    let step = |action| Step {
        on: on.clone(),
        action,
        voters: None,
    };
    Ok(Plan {
        command: super::COMMAND.into(),
        hosts_at_once: false,
        headline: format!("stop the etcd on {on}, which has no quorum, and copy its data"),
        steps: actions.into_iter().map(step).collect(),
        checked: vec!["no quorum".into(), "which log reaches furthest".into()],
        notes: Vec::new(),
    })
}

/// What tells whether it runs.
fn running(spec: &ClusterSpec, survivor: &Survivor) -> DataSwap {
    let place = survivor.files.data_dir.clone();
    let url = spec.member(&survivor.node).map(|node| spec.peer_url(node));
    DataSwap {
        member_id: survivor.id,
        cluster_id: survivor.cluster_id,
        data_dir: SwapPlaces {
            new: place.clone(),
            before: place.clone(),
            place,
        },
        wal_dir: None,
        owner: None,
        is_new: false,
        peer_url: url.unwrap_or_else(|| unreachable!("a survivor is a member of the cluster file")),
        is_service: survivor.files.unit.is_some(),
    }
}
