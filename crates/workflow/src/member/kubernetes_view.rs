//! What Kubernetes knows about the members: their Node objects, and the endpoints in kubeadm's
//! ConfigMap.
//!
//! Invariant: an unavailable API blocks nothing, because etcd is repaired when the API is down. The
//! plan notes it.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, KubeadmConfigMap, NodeState};
use etcdha_clients::etcd::{ClusterView, MemberView};

use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::member_lists::{external_endpoints, with_external_endpoints};
use etcdha_model::{ClientUrl, ClusterSpec, MemberId, MemberSpec, NodeName, RefusalId, Topology};
use etcdha_plan::{
    Action, CredentialFiles, Plan, SetKubeadmState, Step, Target, UpdateKubeadmConfig,
};

use crate::apiserver::api::Api;
use crate::cluster::matching::is_listed_as;
use crate::findings::{Finding, FindingId};
use crate::{Cluster, Refusal};

/// The members' state in Kubernetes; empty if there is no kubeconfig.
#[derive(Clone, Debug, Default)]
pub struct KubernetesView {
    /// The nodes whose members are static pods.
    pub nodes: Vec<(NodeName, NodeState)>,
    /// kubeadm's ConfigMap, as a step that does not change it yet.
    pub kubeadm: Option<UpdateKubeadmConfig>,
    /// The step that keeps `kubeadm upgrade` from writing a manifest that bootstraps a cluster, or
    /// why that must be done by hand. `None` if it is not needed.
    pub kubeadm_state: Option<Result<SetKubeadmState, String>>,
    /// Why nothing is known although there is a kubeconfig.
    pub query_error: Option<String>,
}

impl KubernetesView {
    /// Queries whichever apiserver responds first, with the operator's kubeconfig or else a control
    /// plane node's.
    pub async fn observe(spec: &Cluster, kubeconfig: Option<&Path>, timeout: Duration) -> Self {
        Box::pin(Self::query(spec, kubeconfig, timeout))
            .await
            .unwrap_or_else(|why| Self {
                query_error: Some(why),
                ..Self::default()
            })
    }

    /// Reads kubeadm's ConfigMap, as a step that does not change it yet; `None` if there is no such
    /// ConfigMap, or no kubeconfig.
    pub(crate) async fn kubeadm_config(
        spec: &Cluster,
        kubeconfig: Option<&Path>,
        timeout: Duration,
    ) -> Result<Option<UpdateKubeadmConfig>, String> {
        // The view has the ConfigMap's text only for an external etcd.
        let mut as_external = spec.clone();
        as_external.topology = Topology::External;
        Ok(Box::pin(Self::query(&as_external, kubeconfig, timeout))
            .await?
            .kubeadm)
    }

    async fn query(
        spec: &Cluster,
        kubeconfig: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, String> {
        match Api::find(spec, kubeconfig, timeout)? {
            Some(api) => {
                api.query(|access| Self::read(spec, access, &api.files))
                    .await
            }
            None => Ok(Self::default()),
        }
    }

    async fn read(
        spec: &ClusterSpec,
        access: ApiAccess,
        files: &CredentialFiles,
    ) -> Result<Self, ApiError> {
        let mut view = Self::default();
        for member in spec
            .etcd_members()
            .filter(|it| spec.topology_of(it) == Topology::Stacked)
        {
            let addresses: Vec<_> = member.addresses().collect();
            let state = NodeState::fetch(&access, member.name.as_str(), &addresses).await?;
            view.nodes.push((member.name.clone(), state));
        }
        // Kubelets that only run static pods register nothing.
        if view
            .nodes
            .iter()
            .all(|(_, state)| *state == NodeState::Missing)
        {
            view.nodes.clear();
        }
        if spec.topology == Topology::External {
            view.kubeadm =
                KubeadmConfigMap::read(&access)
                    .await?
                    .map(|found| UpdateKubeadmConfig {
                        url: access.url,
                        credentials: files.clone(),
                        before: found.text().to_owned(),
                        after: found.text().to_owned(),
                        what: None,
                    });
        } else if let Some(found) = KubeadmConfigMap::read(&access).await? {
            let edited = ClusterConfiguration::with_existing_state(found.text());
            let step = SetKubeadmState {
                url: access.url,
                credentials: files.clone(),
            };
            view.kubeadm_state = edited.transpose().map(|edited| edited.map(|_| step));
        }
        Ok(view)
    }

    /// Returns the note for `status` if `kubeadm upgrade` would let a member bootstrap a second
    /// cluster.
    pub(crate) fn upgrade_hazard(&self, spec: &ClusterSpec, view: &ClusterView) -> Option<Finding> {
        let is_healthy = |node: &&MemberSpec| {
            view.voters()
                .any(|it| it.is_healthy() && is_listed_as(spec, node, it))
        };
        let node = &spec.etcd_members().find(is_healthy)?.name;
        let fix = match self.kubeadm_state.as_ref()? {
            Ok(_) => format!("etcdha member add {node}"),
            Err(why) => by_hand(why),
        };
        let message =
            "after `kubeadm upgrade`, a member would bootstrap a second cluster on an empty disk";
        let finding = Finding::new(FindingId::UpgradeWouldBootstrap, message);
        (view.voters().count() > 1).then(|| finding.with_fix_if("to prevent that", fix))
    }

    /// Inserts a step at index `at` that sets the state `existing` in kubeadm's ConfigMap.
    pub(crate) fn set_state(&self, plan: &mut Plan, at: usize) {
        match &self.kubeadm_state {
            None => {}
            Some(Err(why)) => plan.notes.push(format!("Afterwards, {}.", by_hand(why))),
            Some(Ok(step)) => {
                let step = Step::new(Target::Cluster, Action::SetKubeadmState(step.clone()))
                    .with_voters(plan.steps[..at].last().and_then(|step| step.voters));
                plan.steps.insert(at, step);
            }
        }
    }

    /// The node of a listed member.
    pub(crate) fn node_of(&self, spec: &ClusterSpec, listed: &MemberView) -> Option<NodeState> {
        let is_its = |name| {
            spec.member(name)
                .is_some_and(|it| is_listed_as(spec, it, listed))
        };
        self.nodes
            .iter()
            .find(|(name, _)| is_its(name))
            .map(|(_, state)| *state)
    }

    /// Returns the voting members whose Node is at risk (cordoned or `NotReady`).
    pub fn at_risk(&self, spec: &ClusterSpec, view: &ClusterView) -> Vec<MemberId> {
        let is_at_risk = |member: &&MemberView| {
            self.node_of(spec, member)
                .is_some_and(NodeState::is_at_risk)
        };
        view.voters()
            .filter(is_at_risk)
            .map(|member| member.info.id)
            .collect()
    }

    /// Returns the refusal to take the member `name` out while other nodes are at risk.
    pub(crate) fn at_risk_refusal(&self, name: &str) -> Refusal {
        let at_risk = self.nodes.iter().filter(|(_, state)| state.is_at_risk());
        let at_risk: Vec<_> = at_risk
            .map(|(node, state)| format!("node {node} is {}", state.as_str()))
            .collect();
        let what = format!(
            "{}: with a failure there, the quorum would be at risk without {name}",
            at_risk.join(", ")
        );
        let fix = "finish the maintenance there (kubectl uncordon), or --allow-quorum-risk";
        Refusal::new(RefusalId::NodeAboutToFail, what, fix)
    }

    /// Inserts a step at index `at` that updates kubeadm's list of etcd endpoints. A list that
    /// names none of our members is left alone: it may point at a load balancer.
    pub(crate) fn update_endpoints(
        &self,
        spec: &ClusterSpec,
        removed: &[ClientUrl],
        new: &[ClientUrl],
        plan: &mut Plan,
        at: usize,
    ) {
        if let Some(why) = self.query_error.as_ref().filter(|_| !plan.is_empty()) {
            plan.notes
                .push(format!("Nodes and kubeadm-config were not checked: {why}"));
        }
        let Some(kubeadm) = &self.kubeadm else { return };
        let before = external_endpoints(&kubeadm.before);
        let is_among =
            |text: &String, urls: &[ClientUrl]| text.parse().is_ok_and(|url| urls.contains(&url));
        let ours = spec.etcd_members().map(|member| spec.client_url(member));
        let ours: Vec<_> = ours.chain(removed.iter().cloned()).collect();
        let mut urls = before.clone();
        urls.retain(|url| !is_among(url, removed));
        urls.extend(
            new.iter()
                .map(ToString::to_string)
                .filter(|url| !before.contains(url)),
        );
        if urls == before || !before.iter().any(|url| is_among(url, &ours)) {
            return;
        }
        let Some(after) =
            with_external_endpoints(&kubeadm.before, &urls).filter(|_| !urls.is_empty())
        else {
            plan.notes.push(
                "Afterwards, correct etcd.external.endpoints in the ConfigMap kubeadm-config."
                    .into(),
            );
            return;
        };
        let step = Step::new(
            Target::Cluster,
            Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
                after,
                ..kubeadm.clone()
            }),
        )
        .with_voters(plan.steps[..at].last().and_then(|step| step.voters));
        plan.steps.insert(at, step);
    }
}

fn by_hand(why: &str) -> String {
    format!(
        "add initial-cluster-state=existing to etcd.local.extraArgs in the ConfigMap kubeadm-config \
         ({why})"
    )
}
