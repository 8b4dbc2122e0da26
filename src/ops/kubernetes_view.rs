//! What Kubernetes knows of the members: their Node objects, and the endpoints in kubeadm's ConfigMap.
//!
//! Invariant: an API that does not answer stops nothing, because etcd is repaired when the API is down. A plan says so.

use std::path::Path;
use std::time::Duration;

use futures_util::future::select_ok;

use crate::apiserver::{ApiAccess, ApiError, KubeadmConfigMap, NodeState};
use crate::cluster::{ClusterView, MemberView};
use crate::manifest::member_lists::{external_endpoints, with_external_endpoints};
use crate::model::{
    ApiserverUrl, ClientUrl, ClusterSpec, Host, MemberId, MemberSpec, NodeName, Topology,
};
use crate::plan::{Action, CredentialFiles, Plan, Step, UpdateKubeadmConfig};
use crate::sys::look;

use super::apiserver_nodes::ADMIN_CONF;
use super::declared_members::is_listed_as;
use super::node_files::{OPERATOR, operator_node};
use super::{Refusal, host_identity};

/// What was found; nothing where there is no kubeconfig.
#[derive(Clone, Debug, Default)]
pub struct KubernetesView {
    /// The nodes whose members are static pods.
    pub nodes: Vec<(NodeName, NodeState)>,
    /// kubeadm's ConfigMap, as a step that does not change it yet.
    pub kubeadm: Option<UpdateKubeadmConfig>,
    /// Why nothing is known although there is a kubeconfig.
    pub silent: Option<String>,
}

impl KubernetesView {
    /// Asks whichever apiserver answers first, with the operator's kubeconfig or else a control plane node's.
    pub async fn look(spec: &ClusterSpec, kubeconfig: Option<&Path>, timeout: Duration) -> Self {
        Box::pin(Self::ask(spec, kubeconfig, timeout))
            .await
            .unwrap_or_else(|why| Self {
                silent: Some(why),
                ..Self::default()
            })
    }

    async fn ask(
        spec: &ClusterSpec,
        kubeconfig: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, String> {
        let (nodes, path) = match kubeconfig {
            Some(path) => (vec![operator_node()], path.to_owned()),
            None => (
                host_identity::reachable(spec, spec.control_planes()),
                ADMIN_CONF.into(),
            ),
        };
        let mut holders = nodes.iter();
        let holder = holders
            .find(|node| node.name.as_str() == OPERATOR || look::is_file(&node.local(&path)));
        let (Some(holder), Some(_)) = (holder, spec.control_planes().next()) else {
            return Ok(Self::default());
        };
        let on = holder.name.to_string();
        let files = CredentialFiles::Kubeconfig { on, path };
        let credentials = files.load(&nodes).map_err(|error| error.to_string())?;
        let addresses = spec.control_planes().flat_map(MemberSpec::addresses);
        let asking = addresses.map(|address| {
            let access = ApiAccess {
                url: ApiserverUrl::https(Host::Ip(address), spec.apiserver.port),
                credentials: credentials.clone(),
                timeout,
            };
            Box::pin(Self::read(spec, access, &files))
        });
        let (view, _) = select_ok(asking).await.map_err(|error| error.to_string())?;
        Ok(view)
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
            let state = NodeState::ask(&access, member.name.as_str(), &addresses).await?;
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
                    });
        }
        Ok(view)
    }

    /// The node of a listed member.
    pub fn node_of(&self, spec: &ClusterSpec, listed: &MemberView) -> Option<NodeState> {
        let is_its = |name| {
            spec.member(name)
                .is_some_and(|it| is_listed_as(spec, it, listed))
        };
        self.nodes
            .iter()
            .find(|(name, _)| is_its(name))
            .map(|(_, state)| *state)
    }

    /// The members that are about to fail.
    pub fn shaky(&self, spec: &ClusterSpec, view: &ClusterView) -> Vec<MemberId> {
        let is_shaky =
            |member: &&MemberView| self.node_of(spec, member).is_some_and(NodeState::is_shaky);
        view.voters()
            .filter(is_shaky)
            .map(|member| member.info.id)
            .collect()
    }

    /// The refusal to do without a member while they are.
    pub fn about_to_fail(&self, name: &str) -> Refusal {
        let shaky = self.nodes.iter().filter(|(_, state)| state.is_shaky());
        let shaky: Vec<_> = shaky
            .map(|(node, state)| format!("node {node} is {}", state.as_str()))
            .collect();
        let what = format!(
            "{}: with a failure there, the quorum would be at risk without {name}",
            shaky.join(", ")
        );
        let fix = "finish the maintenance there (kubectl uncordon), or --allow-quorum-risk";
        Refusal::new("node-about-to-fail", what, fix)
    }

    /// Has a plan correct kubeadm's list of endpoints before the step `at`. A list that names none of these members is left alone:
    /// it may lead to a load balancer.
    pub fn correct(
        &self,
        spec: &ClusterSpec,
        gone: &[ClientUrl],
        new: &[ClientUrl],
        plan: &mut Plan,
        at: usize,
    ) {
        if let Some(why) = self.silent.as_ref().filter(|_| !plan.is_empty()) {
            plan.notes.push(format!(
                "Nodes and kubeadm-config were not looked at: {why}"
            ));
        }
        let Some(kubeadm) = &self.kubeadm else { return };
        let before = external_endpoints(&kubeadm.before);
        let is_among =
            |text: &String, urls: &[ClientUrl]| text.parse().is_ok_and(|url| urls.contains(&url));
        let ours = spec.etcd_members().map(|member| spec.client_url(member));
        let ours: Vec<_> = ours.chain(gone.iter().cloned()).collect();
        let mut urls = before.clone();
        urls.retain(|url| !is_among(url, gone));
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
        let step = Step {
            on: "all".into(),
            action: Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
                after,
                ..kubeadm.clone()
            }),
            voters: plan.steps[..at].last().and_then(|step| step.voters),
        };
        plan.steps.insert(at, step);
    }
}
