//! The top level of the inventory.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_formats::snapshot::history::KubeSystem;
use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_model::etcd::{ClusterView, Consistency, ErrorClass, Rejection, V2Contents};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, MemberId, MemberSpec, NodeName, Refusal, Revision};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::control_plane::ControlPlaneFacts;
use crate::drift::Drift;
use crate::host_check::NodeCheckReport;
use crate::host_files::HostFiles;
use crate::keys::RetiredCas;
use crate::matching::node_of_member;
use crate::programs::LintViolation;
use crate::{
    ApiserverRow, Certificates, Fact, HostFacts, JobRun, KubernetesView, LeaseRow, MemberConfig,
    OwnKubeconfig, Runs, Schedule,
};

/// What is known about a cluster at one time.
///
/// A field that a saved inventory lacks is read as not collected, so later releases can add facts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Inventory {
    /// When the collection began. Every age and expiry is judged by this time.
    pub collected_at: Timestamp,
    /// What the cluster file says. A command that was only given endpoints has none.
    #[serde(skip)]
    pub declared: Option<ClusterSpec>,
    /// What the members answer. It is unreadable if none of them gives a member list.
    pub etcd: Fact<ClusterView>,
    /// The class of the error that has made `etcd` unreadable.
    #[serde(skip_serializing_if = "ErrorClass::is_unclassified")]
    pub etcd_error_class: ErrorClass,
    pub etcd_details: EtcdDetails,
    /// One entry for each node of the cluster file.
    pub hosts: Vec<HostFacts>,
    pub operator: OperatorFacts,
    /// One entry for each master of the cluster file.
    pub apiservers: Fact<Vec<ApiserverRow>>,
    pub leases: Fact<Vec<LeaseRow>>,
    /// It is absent if there are no credentials for an apiserver.
    pub kubernetes: Fact<KubernetesView>,
    /// It is absent if no node is known to have an apiserver.
    pub control_plane: Fact<ControlPlaneFacts>,
    pub certificates: Fact<Certificates>,
    /// The path of the key with which etcdha would sign certificates for etcd.
    pub signing_key: Fact<PathBuf>,
    /// The path of the file which shows that keys are being rotated.
    pub rotation: Fact<String>,
    /// It is absent if the CAs of Kubernetes were never rotated.
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub retired_cas: Fact<RetiredCas>,
    /// The digest of each signing key's public half and of each revocation list, by its name. It is
    /// collected only if a schedule saves such files.
    #[serde(rename = "signers", skip_serializing_if = "Fact::is_not_collected")]
    pub trust: Fact<BTreeMap<String, String>>,
    pub host_check: Fact<NodeCheckReport>,
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub lint: Fact<Vec<LintViolation>>,
    /// What `apply` would do with the cluster file.
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub drift: Fact<Drift>,
    pub runs: Fact<Runs>,
    /// The node on which the cluster file expects the key of etcd's CA.
    pub ca_host: Fact<NodeName>,
}

/// What the members tell only when they are asked separately.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EtcdDetails {
    /// The days until the certificate that a member serves expires.
    pub certificate_days: BTreeMap<MemberId, i64>,
    /// The minor release that the cluster has agreed on, as each healthy member tells it.
    pub cluster_versions: BTreeMap<MemberId, Fact<(u64, u64)>>,
    /// It is absent if no member shows a key, which does not prove that there is none.
    pub v2_contents: Fact<V2Contents>,
    /// The namespace that identifies Kubernetes' data. It is read only if a schedule has saved one.
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub kube_system: Fact<KubeSystem>,
    /// Whether the data of Kubernetes has anything that `kubeadm init` has put there.
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub has_kubeadm_objects: Fact<bool>,
    /// The members that serve, in groups that have the same data. A sound cluster has one group.
    #[serde(skip_serializing_if = "Fact::is_not_collected")]
    pub data_groups: Fact<Vec<Vec<MemberId>>>,
    /// True if etcdha has logged in with a password, as other clients then do.
    pub uses_password: bool,
    #[serde(skip)]
    pub history: Fact<History>,
    /// The result of comparing the data of the members that answer. An error says how they differ.
    #[serde(skip)]
    pub comparison: Fact<Result<Consistency, String>>,
}

/// The revisions that a cluster keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    pub current: Revision,
    /// A revision before which all others are known to be dropped.
    pub compacted_to: Option<Revision>,
}

/// The facts about the machine on which etcdha runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct OperatorFacts {
    /// Its host name.
    pub name: String,
    pub kubeconfigs: Vec<OwnKubeconfig>,
    pub schedules: Fact<Vec<Schedule>>,
    /// The file in which drills were looked for, here and on the hosts.
    pub drill_metrics: PathBuf,
    pub drill: Fact<JobRun>,
    #[serde(skip)]
    pub cluster_file: Fact<ClusterFile>,
    /// The paths that the planner of a repair or a rebuild has asked about.
    #[serde(skip)]
    pub files: Fact<HostFiles>,
}

/// The cluster file, for a command that edits it.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    pub file: ServiceFile,
    /// The refusal to edit it, if this user can't.
    pub may_edit: Result<(), Refusal>,
}

impl Inventory {
    /// Returns an inventory in which nothing has been collected yet.
    pub fn new(declared: Option<ClusterSpec>, collected_at: Timestamp) -> Self {
        let nodes = declared.iter().flat_map(|spec| &spec.members);
        let hosts = nodes.map(|node| HostFacts::new(node.name.clone()));
        Self {
            hosts: hosts.collect(),
            collected_at,
            declared,
            ..Self::default()
        }
    }

    pub fn host(&self, name: &NodeName) -> Option<&HostFacts> {
        self.hosts.iter().find(|host| host.name == *name)
    }

    pub fn host_mut(&mut self, name: &NodeName) -> Option<&mut HostFacts> {
        self.hosts.iter_mut().find(|host| host.name == *name)
    }

    /// Returns why no member has given its list, if one of them runs and does not serve this client.
    pub fn etcd_rejection(&self) -> Option<Rejection> {
        self.etcd_error_class.rejection(self.etcd.failure()?)
    }

    /// Returns the last run of each host's snapshot schedule.
    pub fn runs_of_schedules(&self) -> impl Iterator<Item = &LastRun> {
        let schedules = self.hosts.iter().map(|host| &host.schedules);
        let schedules = schedules.chain([&self.operator.schedules]);
        let schedules = schedules.filter_map(Fact::known).flatten();
        schedules.filter_map(|schedule| schedule.last_run.as_ref())
    }

    /// Returns the apiservers that were asked.
    pub fn apiserver_rows(&self) -> &[ApiserverRow] {
        self.apiservers.known().map_or(&[], Vec::as_slice)
    }

    /// Returns what the running members will do at their next start.
    pub fn member_configs(&self) -> Vec<MemberConfig> {
        let configs = self.hosts.iter().filter_map(|host| host.next_start.known());
        configs.cloned().collect()
    }

    /// Like [`Inventory::member_configs`], for the members that are in the list and answer. One whose
    /// host was not reached has an entry that says so.
    pub fn configs_of_listed_members(&self) -> Vec<MemberConfig> {
        let Some((spec, view)) = self.declared.as_ref().zip(self.etcd.known()) else {
            return Vec::new();
        };
        let running = view.members.iter().filter(|listed| listed.status.is_ok());
        let configs = running.filter_map(|listed| {
            let node = node_of_member(spec, listed)?;
            let host = self.host(&node.name)?;
            if !host.is_reached() {
                return Some(MemberConfig::unknown(node, listed.info.id));
            }
            let config = host.next_start.known();
            config.filter(|config| config.id == listed.info.id).cloned()
        });
        configs.collect()
    }

    /// Returns true if the cluster has removed this node of the file, and nobody has joined it again.
    pub fn has_left(&self, member: &MemberSpec) -> bool {
        let runs = self.runs.known().into_iter();
        let mut removed = runs.flat_map(|runs| &runs.applied.removed_hosts);
        let health = self.host(&member.name).and_then(|it| it.health.known());
        let mut listed = self.etcd.known().into_iter().flat_map(|view| &view.members);
        removed.any(|it| it.is(member))
            && !health.is_some_and(|it| it.has_joined)
            && !listed.any(|it| it.info.name == member.etcd_name())
    }

    /// Returns true if programs may be down, or files away, because a run wants it so.
    pub fn is_held_by_run(&self) -> bool {
        let unfinished = self.runs.known().and_then(|runs| runs.unfinished.as_ref());
        unfinished.is_some_and(|run| run.is_running || !run.allows_repairs)
    }

    /// Returns true if a run is known to be under way or interrupted. Such a run stops members and
    /// drains apiservers on purpose.
    pub fn has_unfinished_run(&self) -> bool {
        let runs = self.runs.known();
        runs.is_some_and(|runs| runs.unfinished.is_some())
    }
}
