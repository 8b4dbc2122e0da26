//! The apiservers that are to use other etcd servers, and what happened when those were tried with
//! each apiserver's own files. These facts depend on the request, and are never saved.

use std::collections::BTreeSet;

use etcdha_model::etcd::Changes;
use etcdha_model::kubernetes::EtcdFlags;
use etcdha_model::{ClientUrl, ClusterId, NodeName, Refusal, Revision, is_recorded_as};
use etcdha_steps::{ApiserverTarget, FileExpectation};

use crate::apiserver_manifest::{ApiserverSettings, FileProblem, FoundManifest};

/// The apiservers that a command is to repoint.
#[derive(Clone, Debug)]
pub struct Repointing {
    /// The nodes to repoint.
    pub nodes: Vec<RepointedNode>,
    /// The apiservers of other nodes that are ready.
    pub others: Vec<ApiserverTarget>,
    /// Members of the cluster file that don't vote yet, so no apiserver can use them.
    pub left_out: Vec<String>,
    /// Voting members that are being removed, which no apiserver should use any more.
    pub leaving: Vec<String>,
}

/// A node and its apiserver.
#[derive(Clone, Debug)]
pub struct RepointedNode {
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
    /// True if it has restarted within the last minutes, while its host's controller manager kept running.
    pub had_recent_outage: bool,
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
    pub fn cluster_id(&self) -> Option<ClusterId> {
        let mut probes = self
            .probes
            .iter()
            .filter_map(|(_, answer)| answer.as_ref().ok());
        probes.next().map(|answer| answer.cluster_id)
    }
}

impl RepointedNode {
    /// True if there is nothing to do: the manifest is the desired one and, as far as can be seen,
    /// the apiserver runs with it.
    pub fn is_up_to_date(&self) -> bool {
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

/// The latest replacement of a node's apiserver manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRepoint {
    /// SHA-256 of the previous manifest.
    pub old_sha256: String,
    /// The new manifest, as recorded in the receipt.
    pub new_text: String,
    /// True if the apiserver was verified to work with it.
    pub is_verified: bool,
}

impl LastRepoint {
    /// True if `text` is the manifest that was written.
    pub fn is_new(&self, text: &str) -> bool {
        is_recorded_as(text.as_bytes(), &self.new_text)
    }

    /// True if `text` is the previous manifest.
    pub fn is_old(&self, text: &str) -> bool {
        FileExpectation::of_text(text)
            == FileExpectation::Sha256 {
                hash: self.old_sha256.clone(),
            }
    }
}
