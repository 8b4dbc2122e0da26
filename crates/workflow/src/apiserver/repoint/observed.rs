//! The facts that the repoint plan is based on.

use std::collections::BTreeSet;

use etcdha_clients::apiserver::EtcdFlags;
use etcdha_clients::etcd::Changes;
use etcdha_model::{ClientUrl, ClusterId, NodeName, Revision};
use etcdha_plan::ApiserverTarget;

use super::history::LastRepoint;
use crate::Refusal;
use crate::apiserver::nodes::{ApiserverSettings, FileProblem, FoundManifest};

/// Everything that was observed.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The nodes to repoint.
    pub nodes: Vec<ObservedNode>,
    /// The apiservers of other nodes that are ready.
    pub others: Vec<ApiserverTarget>,
    /// Members of the cluster file that don't vote yet, so no apiserver can use them.
    pub left_out: Vec<String>,
    /// Voting members that are being removed, which no apiserver should use any more.
    pub leaving: Vec<String>,
}

/// A node and its apiserver.
#[derive(Clone, Debug)]
pub struct ObservedNode {
    pub name: NodeName,
    pub manifest: FoundManifest,
    /// The desired manifest; `None` if there is no current one, or nothing to roll back to.
    pub desired: Option<Result<DesiredManifest, Refusal>>,
    /// The cluster it serves now.
    pub serving: Serving,
    /// How to connect to the apiserver, if known.
    pub target: Option<ApiserverTarget>,
    /// Whether it is ready, or why not.
    pub ready: Result<(), String>,
    /// The etcd flags of its process, if that is visible.
    pub running: Option<EtcdFlags>,
    /// Hashes (16 digits) of manifests that failed to start here.
    pub crashed: BTreeSet<String>,
    /// The last time it was repointed.
    pub last: Option<LastRepoint>,
    /// The comparison with the new cluster's data, with `--migrate`.
    pub migration: Option<Result<Migration, String>>,
}

/// A desired manifest, and the results of probing its etcd servers.
#[derive(Clone, Debug)]
pub struct DesiredManifest {
    pub text: String,
    /// The settings parsed from the text.
    pub settings: ApiserverSettings,
    /// Its etcd servers for display, such as `m1 m2 m3`.
    pub label: String,
    /// Why its TLS files can't be read inside the pod.
    pub file_problems: Vec<(String, FileProblem)>,
    /// The result of probing each server with the TLS files that the apiserver will use.
    pub probes: Vec<(ClientUrl, Result<EtcdProbe, String>)>,
    /// Servers of `--etcd-servers-overrides` that can't be used with those files.
    pub failed_overrides: Vec<(String, String)>,
}

/// The status that an etcd server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdProbe {
    pub cluster_id: ClusterId,
    /// True if it is not a member yet, and a current member was probed with the same files instead.
    pub is_stand_in: bool,
    /// True if it does not vote, and so serves no linearizable reads.
    pub is_learner: bool,
}

/// The cluster whose data an apiserver serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Serving {
    /// This one.
    Cluster(ClusterId),
    /// Its etcd does not respond, but all its servers are members of the target cluster.
    MemberOf(ClusterId),
    /// Its etcd does not answer.
    Unknown(String),
}

/// How the data of two clusters compares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// The revision that was compared: the new cluster's.
    pub revision: Revision,
    /// True if both have the same data at that revision.
    pub is_equal: bool,
    /// How many later revisions the old cluster has; they are left behind.
    pub left_behind: i64,
    /// Changes in those revisions to keys that are not renewed automatically; they would be lost.
    pub lost: Changes,
}

impl DesiredManifest {
    /// The cluster of the first server that answers.
    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        let mut probes = self
            .probes
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().ok());
        probes.next().map(|answer| answer.cluster_id)
    }
}

impl ObservedNode {
    /// True if there is nothing to do: the manifest is the desired one and, as far as can be seen,
    /// the apiserver runs with it.
    pub(crate) fn is_up_to_date(&self) -> bool {
        let (FoundManifest::One(found), Some(Ok(desired))) = (&self.manifest, &self.desired) else {
            return false;
        };
        let interrupted = self.last.as_ref().filter(|last| !last.is_verified);
        let flags = &desired.settings.etcd.flags;
        let runs_it = match &self.running {
            // Matching flags and readiness don't replace an interrupted verification.
            Some(running) => {
                running == flags && interrupted.is_none_or(|last| !last.is_new(&found.text))
            }
            None => interrupted.is_none(),
        };
        found.text == desired.text && self.ready.is_ok() && runs_it
    }
}
