//! Works out what each host that joins is given, so that a new master is like a running one.
//!
//! kubeadm sets a new master up from its ConfigMaps, and a master that has run for years differs
//! from those. So the whole of a running master, the model, is compared with what kubeadm would
//! write: its three pods (`pods.rs`), its Node (`node.rs`) and its kubelet (`kubelet.rs`). Each
//! difference is carried over, adapted to the new host, or refused by name.
//!
//! `model.rs` and `host.rs` read the hosts. The other files are pure.

mod host;
mod kubelet;
mod model;
mod node;
mod pods;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use etcdha_host::parallel_map;
use etcdha_manifest::kubeadm::JoiningNode;
use etcdha_model::{ClusterSpec, NodeName, RefusalId};
use etcdha_plan::{Step, UpdateKubeadmConfig, WriteFile};
use host::NewHost;
use model::Model;
pub(super) use model::read_pod;

use super::ApplyRequest;
use super::facts::{Facts, NodeFacts};
use super::shared_files::Missing;
use crate::{ObserveError, Refusal};

/// What the hosts that join are given. It is empty for the first master of a new cluster.
#[derive(Clone, Default)]
pub(super) struct Newcomers {
    hosts: BTreeMap<NodeName, Newcomer>,
    /// The edit that records the model's flags and volumes in kubeadm's configuration.
    pub(super) kubeadm_config: Option<UpdateKubeadmConfig>,
    /// The notes of `kubeadm update` about flags that it leaves out, and that edit records.
    pub(super) outdated_notes: Vec<String>,
    /// The steps that switch leader election on for the running masters.
    pub(super) elections: Vec<Step>,
    /// Sentences for the plan about what the new masters get.
    pub(super) differences: Vec<String>,
    /// Sentences for the plan about what they don't get, or won't keep.
    pub(super) warnings: Vec<String>,
}

/// What one host is given.
#[derive(Clone, Default)]
pub(super) struct Newcomer {
    /// The settings of its JoinConfiguration.
    pub(super) join: JoiningNode,
    /// kubeadm's patch of the kubelet's configuration, by file name.
    pub(super) kubelet_patches: Vec<(String, String)>,
    /// The drop-in with the variables of the model's kubelet.
    pub(super) kubelet_environment: Option<WriteFile>,
    /// kubeadm's patches of the control plane's pods, by file name.
    pub(super) pod_patches: Vec<(String, String)>,
    /// The images of those pods that kubeadm would not pull.
    pub(super) images: Vec<String>,
    /// The shared files that it lacks.
    pub(super) missing: Missing,
    /// The labels that it gets as a master.
    pub(super) labels: BTreeMap<String, String>,
}

/// Patches and variables may hold credentials.
impl fmt::Debug for Newcomers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.hosts.keys()).finish()
    }
}

impl Newcomers {
    /// Reads the model and the hosts that join, and compares them.
    pub(super) async fn observe(
        request: &ApplyRequest,
        facts: &Facts,
    ) -> Result<Self, ObserveError> {
        let joining: Vec<_> = facts
            .nodes
            .iter()
            .filter(|node| node.is_joining())
            .collect();
        if joining.is_empty() {
            return Ok(Self::default());
        }
        let model = Box::pin(Model::observe(request, facts)).await?;
        let hosts = parallel_map(joining, |node| {
            NewHost::observe(request, facts, &model, node)
        });
        let hosts = hosts.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(Self::compare(request, facts, &model, &hosts)?)
    }

    fn compare(
        request: &ApplyRequest,
        facts: &Facts,
        model: &Model,
        hosts: &[NewHost<'_>],
    ) -> Result<Self, Refusal> {
        pods::ensure_reaches_new_kubelets(facts, model)?;
        let mut newcomers = Self::default();
        let spec: &ClusterSpec = &request.spec;
        let mut compared = Vec::new();
        for host in hosts {
            let mut newcomer = Newcomer {
                missing: host.missing.clone(),
                ..Newcomer::default()
            };
            kubelet::give(spec, facts, model, host, &mut newcomer)?;
            node::give(model, host.facts, &mut newcomer);
            if let Some(rendered) = &host.rendered {
                let pods = pods::compare(spec, model, host.facts, rendered)?;
                pods::give(facts, host, &pods, &mut newcomer)?;
                compared.push(pods);
            }
            let name = host.facts.member.name.clone();
            newcomers.hosts.insert(name, newcomer);
        }
        // The new masters differ from kubeadm's in the same parts, so one of them stands for all.
        if let Some(pods) = compared.first() {
            pods::explain(spec, facts, model, pods, &mut newcomers)?;
        }
        newcomers.warnings.extend(pods::flex_volume_warning(hosts));
        newcomers
            .warnings
            .extend(kubelet::approval_warning(model, hosts));
        if hosts.iter().any(NewHost::is_bare_master) {
            kubelet::explain(model, &mut newcomers);
        }
        newcomers
            .differences
            .extend(kubelet::kept_by_workers(model, hosts));
        node::explain(request, facts, model, &mut newcomers);
        Ok(newcomers)
    }

    /// What a host is given. Before a cluster exists, that is only kubeadm's defaults.
    pub(super) fn of(&self, node: &NodeFacts) -> Newcomer {
        let found = self.hosts.get(&node.member.name);
        found.cloned().unwrap_or_default()
    }

    /// Sets the shared files of a master in the outline of a new cluster.
    pub(super) fn expect_missing(&mut self, name: &NodeName, missing: Missing) {
        self.hosts.entry(name.clone()).or_default().missing = missing;
    }
}

/// Returns the refusal for something that the model has and a new master can't get.
fn not_transferable(model: &Model, node: &NodeFacts, why: &str, fix: impl Into<String>) -> Refusal {
    let (new, old) = (&node.member.name, &model.member.name);
    let what = format!("{new} can't be set up like {old}: {why}");
    Refusal::new(RefusalId::MasterNotReproducible, what, fix)
}
