//! Merges the cluster file's settings into the ConfigMap `kubeadm-config`.

use etcdha_manifest::kubeadm::{ClusterConfiguration, KubeadmApi};
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, Topology, counted, without_secret};
use etcdha_steps::{Action, Plan, Step, Target, UpdateKubeadmConfig};

use super::render::{KubeadmKind, KubeadmRequest, render_kubeadm_config};
use crate::kubeadm_config::unread;

/// The facts that the plan is based on.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The ConfigMap, as a step that does not change it yet; or why it can't be read.
    pub config: Result<UpdateKubeadmConfig, String>,
    /// The control plane nodes that were reached, and whether each has an etcd pod.
    pub etcd_pods: Vec<(NodeName, bool)>,
}

/// Plans the edit.
///
/// # Errors
/// A [`Refusal`]: `kubeadm-config-unread`, `kubeadm-config-by-hand`, `topology-differs`.
pub fn plan(spec: &ClusterSpec, observed: &Observed) -> Result<Plan, Refusal> {
    let config = observed.config.as_ref().map_err(|why| unread(why))?;
    let (mut live, api) = ClusterConfiguration::parse(&config.before).map_err(by_hand)?;
    if live.is_external() != (spec.topology == Topology::External) {
        ensure_moved(spec, observed)?;
    }
    // The cluster may have been upgraded since the file was written.
    let mut spec = spec.clone();
    spec.kubernetes
        .version
        .take_if(|version| !api.is_read_by(version));
    // Before an upgrade, etcd's release must suit the old kubeadm.
    if let Some((declared, running)) = spec.kubernetes.version.as_mut().zip(live.version()) {
        *declared = running.min(declared.clone());
    }
    let request = KubeadmRequest {
        spec: &spec,
        kind: KubeadmKind::Cluster,
        api: Some(api),
        node: None,
    };
    let rendered = render_kubeadm_config(&request).map_err(|error| by_hand(error.to_string()))?;
    let first = rendered.text.split("\n---\n").next().unwrap_or_default();
    let (desired, _) = ClusterConfiguration::parse(first).map_err(by_hand)?;
    live.merge(&desired).map_err(by_hand)?;
    drop_former_members(&mut live, api, &spec)?;
    let after = live.text().map_err(by_hand)?;
    Ok(plan_of(&spec, config, &live, after))
}

/// Plans only the addition of `apiserver.certSANs`. Without it, kubeadm would leave these names out
/// of the next certificate that it makes.
pub(crate) fn plan_names(spec: &ClusterSpec, observed: &Observed) -> Result<Plan, Refusal> {
    let config = observed.config.as_ref().map_err(|why| unread(why))?;
    let (mut live, api) = ClusterConfiguration::parse(&config.before).map_err(by_hand)?;
    live.add_apiserver_names(&spec.apiserver.cert_sans)
        .map_err(by_hand)?;
    drop_former_members(&mut live, api, spec)?;
    if live.changes.is_empty() {
        return Ok(Plan::default());
    }
    let after = live.text().map_err(by_hand)?;
    Ok(plan_of(spec, config, &live, after))
}

fn drop_former_members(
    live: &mut ClusterConfiguration,
    api: KubeadmApi,
    spec: &ClusterSpec,
) -> Result<(), Refusal> {
    let members = Vec::from_iter(spec.etcd_members().map(|it| spec.client_url(it)));
    live.drop_former_members(api, &members).map_err(by_hand)
}

pub(crate) fn by_hand(mut why: String) -> Refusal {
    why.insert_str(0, "the ClusterConfiguration can't be edited: ");
    let fix = "edit it yourself: kubectl -n kube-system edit configmap kubeadm-config";
    Refusal::new(RefusalId::KubeadmConfigByHand, why, fix)
}

fn plan_of(
    spec: &ClusterSpec,
    config: &UpdateKubeadmConfig,
    live: &ClusterConfiguration,
    after: String,
) -> Plan {
    let step = Step::new(
        Target::Cluster,
        Action::UpdateKubeadmConfig(UpdateKubeadmConfig {
            after,
            what: Some(format!("make {}", counted(live.changes.len(), "change"))),
            ..config.clone()
        }),
    );
    let notes = live.changes.iter().chain(&live.skipped);
    Plan {
        command: "config upload".into(),
        headline: format!("update kubeadm's configuration of cluster {}", spec.name),
        steps: Vec::from_iter((!live.changes.is_empty()).then_some(step)),
        checked: Vec::new(),
        notes: notes.map(|note| without_secret(note)).collect(),
        details: Vec::from_iter(live.changes.iter().map(|change| without_secret(change))),
        ..Plan::default()
    }
}

/// Ensures that the hosts have the declared topology. With an outdated cluster file, the next
/// upgrade would point the apiservers at the wrong etcd.
fn ensure_moved(spec: &ClusterSpec, observed: &Observed) -> Result<(), Refusal> {
    let is_stacked = spec.topology == Topology::Stacked;
    for node in spec.control_planes().map(|member| &member.name) {
        let found = observed.etcd_pods.iter().find(|(name, _)| name == node);
        let why = match found {
            Some((_, has_pod)) if *has_pod == is_stacked => continue,
            Some((_, true)) => "has an etcd pod",
            Some((_, false)) => "has no etcd pod",
            None => "can't be reached",
        };
        let topology = spec.topology.as_str();
        let what = format!(
            "the cluster file says topology: {topology}, kubeadm does not, and {node} {why}"
        );
        let fix = "finish the move and remove the old members first, or correct the cluster file";
        return Err(Refusal::new(RefusalId::TopologyDiffers, what, fix));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use etcdha_steps::CredentialFiles;

    use super::*;

    fn planned(etcd: &str, has_pod: bool) -> Result<Plan, Refusal> {
        let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                    etcd: {version: 3.5.16}\nkubernetes: {version: v1.30.1, proxyMode: ipvs}\n\
                    members: [{name: m1, address: 10.0.0.11}]\n";
        let before = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\napiServer: {{certSANs: [m1, 10.0.0.11]}}\netcd: {etcd}\n"
        );
        let config = UpdateKubeadmConfig {
            url: "https://10.0.0.11:6443".parse().unwrap(),
            credentials: CredentialFiles::Kubeconfig {
                on: "m1".into(),
                path: "/admin.conf".into(),
            },
            after: before.clone(),
            before,
            what: None,
        };
        let observed = Observed {
            config: Ok(config),
            etcd_pods: vec![("m1".parse().unwrap(), has_pod)],
        };
        plan(&ClusterSpec::parse(file).unwrap().spec, &observed)
    }

    #[test]
    fn the_topology_changes_only_if_the_hosts_agree() {
        assert!(
            planned("{local: {dataDir: /var/lib/etcd}}", true)
                .unwrap()
                .is_empty()
        );
        let external = "{external: {endpoints: ['https://e1:2379']}}";
        assert_eq!(
            planned(external, false).unwrap_err().id.as_str(),
            "topology-differs"
        );
        let moved = planned(external, true).unwrap();
        assert!(moved.steps.len() == 1 && moved.notes[0].starts_with("etcd: {\"local\""));
    }

    #[test]
    fn a_secret_in_the_configuration_stays_out_of_the_plan() {
        let external = "{external: {endpoints: ['https://ada:hush@e1:2379']}}";
        let stored = serde_json::to_string(&planned(external, true).unwrap()).unwrap();
        assert!(!stored.contains("hush"), "{stored}");
    }
}
