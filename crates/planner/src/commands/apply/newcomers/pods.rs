//! Compares the model's control plane pods with those that kubeadm would write for a new master.
//! Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcdha_inventory::nodes::{
    ClusterNodes, Model, NewHost, Newcomer, Newcomers, NodeFacts, is_node,
};
use etcdha_manifest::kubeadm::KubeadmApi;
use etcdha_manifest::kubeadm::component::{
    Component, ComponentPod, Difference, FLEX_VOLUME_FLAG, HostChange, NotAdaptable,
    WRITABLE_FLEX_VOLUME_DIR,
};
use etcdha_manifest::proxy_variables::{bypass, is_proxy_variable};
use etcdha_model::{ClusterSpec, Host, MemberSpec, Refusal, RefusalId, Topology, counted, some_of};
use etcdha_steps::{Action, UpdateKubeadmConfig};

use super::not_transferable;
use crate::commands::apply::endpoint::shared_endpoint;

/// One component of one new master.
pub(super) struct Comparison<'a> {
    running: &'a ComponentPod,
    rendered: &'a ComponentPod,
    /// The running pod, adapted to the new host.
    wanted: ComponentPod,
    differences: BTreeSet<Difference>,
}

/// Runs `work` with the differences between the model's host and a new one.
pub(super) fn with_host_change<T>(
    spec: &ClusterSpec,
    model: &Model,
    node: &NodeFacts,
    work: impl FnOnce(&HostChange<'_>) -> T,
) -> T {
    let addresses = |member: &MemberSpec| member.addresses().collect::<Vec<_>>();
    // An apiserver calls every kubelet, and the other components call the endpoint or their own.
    let nodes = spec.members.iter().filter(|member| is_node(member));
    let nodes = nodes.map(|member| Host::Ip(member.address));
    let endpoint = shared_endpoint(spec).map(|endpoint| endpoint.host);
    work(&HostChange {
        old_name: &model.node_name,
        new_name: node.node_name(),
        old_addresses: &addresses(&model.member),
        new_addresses: &addresses(&node.member),
        other_addresses: &model.other_addresses,
        direct_hosts: &Vec::from_iter(endpoint.into_iter().chain(nodes)),
        is_stacked: spec.topology == Topology::Stacked,
        is_successor: false,
    })
}

pub(super) fn compare<'a>(
    spec: &ClusterSpec,
    model: &'a Model,
    node: &NodeFacts,
    rendered: &'a [ComponentPod],
) -> Result<Vec<Comparison<'a>>, Refusal> {
    let mut compared = Vec::new();
    for (running, rendered) in model.pods.iter().zip(rendered) {
        let wanted = with_host_change(spec, model, node, |change| {
            running.adapted(change, rendered)
        });
        let wanted = wanted.map_err(|error| {
            let component = running.component();
            let why = format!("{}'s {error}", component.name());
            let old = &model.member.name;
            let new = &node.member.name;
            let fix = match error {
                NotAdaptable::Address { address, .. } => format!(
                    "in the cluster file, put {address} under {old}'s extraAddresses, and its \
                     counterpart under {new}'s"
                ),
                NotAdaptable::LocalServer { .. } => format!(
                    "in {} on {old}, name an address that all masters reach",
                    component.manifest()
                ),
            };
            not_transferable(model, node, &why, fix)
        })?;
        compared.push(Comparison {
            running,
            rendered,
            differences: wanted.differences(rendered),
            wanted,
        });
    }
    Ok(compared)
}

/// Gives a new master the patches, and the images that they name.
pub(super) fn give(
    facts: &ClusterNodes,
    host: &NewHost<'_>,
    pods: &[Comparison<'_>],
    newcomer: &mut Newcomer,
) -> Result<(), Refusal> {
    let node = host.facts;
    for pod in pods {
        let mut wanted = pod.wanted.clone();
        if host.moves_flex_volumes {
            wanted.move_flex_volume_dir();
        }
        let Some(patch) = wanted.patch(pod.rendered) else {
            continue;
        };
        let name = pod.wanted.component().name();
        if facts.kubeadm.api < KubeadmApi::V1beta3 {
            let what = format!(
                "{} would not get these settings of {name}: {}",
                node.member.name,
                list(&pod.differences)
            );
            let fix = "upgrade Kubernetes to 1.22, whose kubeadm takes patches, or put the settings \
                       into its configuration: kubectl -n kube-system edit configmap kubeadm-config";
            return Err(Refusal::new(RefusalId::KubeadmConfigIncomplete, what, fix));
        }
        // kubeadm applies patches in the order of their names, so this follows the user's own.
        let file = format!("{name}zz-etcdha+strategic.json");
        newcomer.pod_patches.push((file, patch));
        let is_other = |image: &&str| pod.rendered.images().all(|pulled| pulled != *image);
        let images = pod.wanted.images().filter(is_other);
        newcomer.images.extend(images.map(str::to_owned));
    }
    newcomer.images.sort();
    newcomer.images.dedup();
    Ok(())
}

/// The move is not recorded in kubeadm's configuration, because the model may have drivers in the
/// old directory.
pub(super) fn flex_volume_warning(hosts: &[NewHost<'_>]) -> Option<String> {
    let mut moving = hosts
        .iter()
        .filter(|host| host.moves_flex_volumes)
        .peekable();
    moving.peek()?;
    let names = some_of(moving.map(|host| host.facts.member.name.as_str()));
    Some(format!(
        "On {names}, the directory for FlexVolume drivers is read-only, so it moves to \
         {WRITABLE_FLEX_VOLUME_DIR}. Before kubeadm upgrade, set the controller manager's \
         {FLEX_VOLUME_FLAG} in kubeadm-config to that."
    ))
}

/// Plans the edit of kubeadm's configuration, and says what is carried over and what is not.
pub(super) fn explain(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    model: &Model,
    pods: &[Comparison<'_>],
    newcomers: &mut Newcomers,
) -> Result<(), Refusal> {
    let name = &model.member.name;
    let differences = by_component(pods.iter().map(|pod| (pod, &pod.differences)));
    if !differences.is_empty() {
        let sentence =
            format!("New masters get what {name} has beyond kubeadm-config: {differences}.");
        newcomers.differences.push(sentence);
    }
    record(spec, facts, pods, newcomers).map_err(|why| {
        let what = format!("the ClusterConfiguration can't be edited: {why}");
        let fix = "edit it yourself: kubectl -n kube-system edit configmap kubeadm-config";
        Refusal::new(RefusalId::KubeadmConfigByHand, what, fix)
    })?;
    newcomers.elections.clone_from(&model.elections);
    if !model.elections.is_empty() {
        let sentence = "Leader election is switched on where it is off.";
        newcomers.differences.push(sentence.to_owned());
    }
    newcomers.warnings.extend(dependencies(model));
    Ok(())
}

/// `kubeadm upgrade` writes all manifests again from its configuration.
fn record(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    pods: &[Comparison<'_>],
    newcomers: &mut Newcomers,
) -> Result<(), String> {
    let api = facts.kubeadm.api;
    let mut config = facts.kubeadm.config.clone();
    config.changes.clear();
    config.skipped.clone_from(&facts.kubeadm.update.notes);
    let masters = spec.control_planes().chain(&spec.absent);
    let mut addresses: Vec<IpAddr> = masters.flat_map(MemberSpec::addresses).collect();
    // An address that was replaced for the new master is the model's, too.
    for pod in pods {
        let kept: Vec<_> = pod.wanted.flag_addresses().collect();
        let running = pod.running.flag_addresses();
        addresses.extend(running.filter(|address| !kept.contains(address)));
    }
    let with_address = config.drop_single_master_flags(api, &addresses)?;
    let mut lost = Vec::new();
    for pod in pods {
        lost.push(config.adopt(api, pod.running, &pod.wanted, &pod.differences)?);
    }
    let lost = by_component(pods.iter().zip(&lost));
    if !lost.is_empty() {
        newcomers.warnings.push(format!(
            "kubeadm-config can't hold these, so kubeadm upgrade keeps them only with --patches: {lost}."
        ));
    }
    if !with_address.is_empty() {
        newcomers.warnings.push(format!(
            "kubeadm upgrade would give every master one master's address. Before you upgrade, take \
             it out of kubeadm-config: {}.",
            with_address.join(", ")
        ));
    }
    if !config.changes.is_empty() {
        let changes = counted(config.changes.len(), "change");
        let earlier = facts
            .kubeadm
            .update
            .steps
            .iter()
            .find_map(|step| match &step.action {
                Action::UpdateKubeadmConfig(update) => Some(&update.after),
                _ => None,
            });
        newcomers.kubeadm_config = Some(UpdateKubeadmConfig {
            url: facts.api.url.clone(),
            credentials: facts.api.credentials.clone(),
            before: earlier.unwrap_or(&facts.kubeadm.text).clone(),
            after: config.text()?,
            what: Some(format!("record the running settings ({changes})")),
        });
        let notes = facts.kubeadm.update.notes.iter();
        let recorded = notes.filter(|note| !config.skipped.contains(note));
        newcomers.outdated_notes = recorded.cloned().collect();
        let sentence =
            "kubeadm-config gets the flags and volumes that it lacks, so that upgrades keep them.";
        newcomers.differences.push(sentence.to_owned());
    }
    Ok(())
}

/// Warns of what the new masters still need the model for.
fn dependencies(model: &Model) -> Vec<String> {
    let name = &model.member.name;
    let mut warnings = Vec::new();
    let addresses: Vec<_> = model.member.addresses().collect();
    for pod in &model.pods {
        let flags = pod.flags_with_server_at(&addresses);
        for flag in flags.into_iter().filter(|flag| *flag != "master") {
            let program = pod.component().name();
            warnings.push(format!(
                "{program}'s --{flag} names a server on {name}, so all masters will depend on {name} for it."
            ));
        }
    }
    if !model.other_manifests.is_empty() {
        let mut files = some_of(model.other_manifests.iter().map(String::as_str));
        let read = &model.files.of_other_pods;
        if !read.is_empty() {
            files += &format!(
                ", with {}",
                some_of(read.iter().filter_map(|it| it.to_str()))
            );
        }
        warnings.push(format!(
            "{name} has more static pods, which are not copied: {files}. If the API needs one, set it up on the new masters."
        ));
    }
    warnings
}

/// An apiserver that calls a kubelet through an HTTP proxy usually can't serve its logs. The edit is
/// left to the operator, because it restarts what may be the only apiserver.
pub(super) fn ensure_reaches_new_kubelets(
    facts: &ClusterNodes,
    model: &Model,
) -> Result<(), Refusal> {
    let bare = facts.nodes.iter().filter(|node| !node.has_joined());
    let bare: Vec<_> = bare.map(|node| Host::Ip(node.member.address)).collect();
    let mut apiservers = model.apiservers.iter();
    let behind_proxy =
        apiservers.find_map(|(name, pod)| Some((name, bypass(&pod.environment(), &bare)?)));
    let Some((name, change)) = behind_proxy else {
        return Ok(());
    };
    let variable = change.variable;
    let missing = change.after[change.before.len()..].trim_start_matches(',');
    let what =
        format!("the apiserver of {name} would call the new kubelets through its HTTP proxy");
    let manifest = Component::Apiserver.manifest();
    let fix = format!("on each master, add {missing} to {variable} in {manifest}");
    Err(Refusal::new(RefusalId::HostUnexpected, what, fix))
}

fn list(differences: &BTreeSet<Difference>) -> String {
    let mut names = Vec::new();
    for difference in differences {
        let name = match difference {
            // Each apiserver has always advertised its own address.
            Difference::Flag(name) if name == "advertise-address" => continue,
            Difference::Field(name) if name.ends_with("Probe") => "probes".to_owned(),
            Difference::Variable(name) if is_proxy_variable(name) => "HTTP proxy".to_owned(),
            other => other.to_string(),
        };
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(", ")
}

fn by_component<'a>(
    pods: impl Iterator<Item = (&'a Comparison<'a>, &'a BTreeSet<Difference>)>,
) -> String {
    let lists = pods.map(|(pod, differences)| (pod.wanted.component(), list(differences)));
    let parts = lists
        .filter(|(_, list)| !list.is_empty())
        .map(|(component, list)| format!("{} ({list})", component.name()));
    Vec::from_iter(parts).join("; ")
}
