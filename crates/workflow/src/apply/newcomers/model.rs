//! Reads the running master that new ones are to be like.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_clients::apiserver::{ApiAccess, ApiError, config_map_entry};
use etcdha_host::node::Node;
use etcdha_host::probe;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::backup_files::{KUBELET_FLAGS, is_foreign_manifest};
use etcdha_inventory::nodes::{ClusterNodes, Model, NodeFacts, SharedFiles};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, flag_values};
use etcdha_manifest::patch::{Edit, patch};
use etcdha_model::request::{Backup, WorkflowRequest};
use etcdha_model::{KubernetesVersion, RefusalId, advice, file_text};
use etcdha_planner::member_files::MANIFEST_MODE;
use etcdha_steps::{Action, FileExpectation, Step, WaitLease, WriteFile};

use crate::apply::observe::{self, no_apiserver};
use crate::apply::{ApplyRequest, shared_files};
use crate::hosts::kubelet;
use crate::{ObserveError, Refusal};

/// Longest wait for a component that has restarted to renew its lease, in seconds.
const ELECTION_TIMEOUT: u64 = 180;

pub(super) async fn observe(
    request: &ApplyRequest,
    facts: &ClusterNodes,
) -> Result<Model, ObserveError> {
    let access = &observe::access(request, facts)?;
    let spec = &request.spec;
    let master = choose(facts)?;
    let unanswered = |error: ApiError| no_apiserver(&[error.to_string()]);
    let mut model = Model {
        member: master.member.clone(),
        node_name: master.node_name().to_owned(),
        nodes: BTreeMap::new(),
        pods: Vec::new(),
        apiservers: Vec::new(),
        kubelet: master.kubelet.clone(),
        kubelet_variables: BTreeMap::new(),
        shared_kubelet: shared_kubelet(facts, access).await.map_err(unanswered)?,
        other_addresses: Vec::new(),
        other_manifests: Vec::new(),
        files: SharedFiles::default(),
        elections: Vec::new(),
    };
    let node = spec.node(&master.member);
    for master in facts.masters().filter(|master| master.has_apiserver()) {
        let (pod, _) = read_pod(&spec.node(&master.member), Component::Apiserver)?;
        model.apiservers.push((master.member.name.clone(), pod));
    }
    if !facts.masters().any(NodeFacts::is_joining) {
        return Ok(model);
    }
    for master in facts.masters().filter(|master| master.has_joined()) {
        if master.member.name != model.member.name
            && is_half_joined(master, &spec.node(&master.member))?
        {
            continue;
        }
        let name = master.node_name();
        let object = access.object(&format!("/api/v1/nodes/{name}")).await;
        let object = object.map_err(unanswered)?.unwrap_or_default();
        model.nodes.insert(name.to_owned(), object);
    }
    read_host(&mut model, &node, facts, request.is_continued)?;
    model.files = shared_files::list(spec, &node, &facts.kubeadm.config, &model.pods)?;
    for master in facts.masters().filter(|master| master.is_marked()) {
        let node = spec.node(&master.member);
        ensure_same_release(&node, facts)?;
        model.elections.extend(elections(&node, facts)?);
    }
    Ok(model)
}

/// Returns true if `kubeadm join --control-plane` has begun on a host and has not ended. It writes the
/// manifests before the kubelet's flags, whereas a former worker has had those flags first.
fn is_half_joined(master: &NodeFacts, node: &Node) -> Result<bool, ObserveError> {
    if master.is_marked() || !master.has_apiserver() {
        return Ok(false);
    }
    let manifest = node.modified(Path::new(&Component::Apiserver.manifest()))?;
    Ok(master.listed.is_none() || manifest <= node.modified(Path::new(KUBELET_FLAGS))?)
}

fn read_host(
    model: &mut Model,
    node: &Node,
    facts: &ClusterNodes,
    is_continued: bool,
) -> Result<(), ObserveError> {
    for component in Component::ALL {
        let (pod, _) = read_pod(node, component)?;
        if facts.masters().any(NodeFacts::is_new_master) {
            ensure_runs_as_written(node, &pod, is_continued)?;
        }
        model.pods.push(pod);
    }
    let in_kubelet = model.kubelet.flags.values().flatten();
    let in_kubelet = in_kubelet.filter_map(|value| value.parse().ok());
    let in_pods = model.pods.iter().flat_map(ComponentPod::flag_addresses);
    for address in in_pods.chain(in_kubelet) {
        let is_known = model.member.addresses().any(|own| own == address);
        let is_everywhere = address.is_loopback() || address.is_unspecified();
        if !is_known && !is_everywhere && probe::can_listen(&node.host, address)? {
            model.other_addresses.push(address);
        }
    }
    model.kubelet_variables = kubelet::service(node)?.environment();
    model.other_manifests = node.manifests(Path::new(MANIFEST_DIR))?;
    model.other_manifests.retain(|it| is_foreign_manifest(it));
    Ok(())
}
/// The source serves, so it is preferred. It may be a new master that a killed run has left.
fn choose(facts: &ClusterNodes) -> Result<&NodeFacts, Refusal> {
    let masters = facts
        .masters()
        .filter(|master| !master.manifests.contains(&false));
    let best =
        masters.min_by_key(|master| (!master.is_marked(), master.member.name != facts.source));
    best.ok_or_else(|| {
        let what = format!("{} lacks a manifest of its control plane", facts.source);
        let fix = advice!(
            "put it back: {}",
            WorkflowRequest::RestoreFiles(Some(Backup::with_files()))
        );
        Refusal::new(RefusalId::HostUnexpected, what, fix)
    })
}

/// Before 1.24, the ConfigMap's name ends with the minor release.
async fn shared_kubelet(
    facts: &ClusterNodes,
    access: &ApiAccess,
) -> Result<KubeletConfiguration, ApiError> {
    let version = facts.kubeadm.config.version();
    let versioned = version.map(|version| format!("kubelet-config-1.{}", version.minor()));
    for name in ["kubelet-config".to_owned()].into_iter().chain(versioned) {
        if let Some(text) = config_map_entry(access, "kube-system", &name, "kubelet").await? {
            return KubeletConfiguration::parse(&text).map_err(|reason| ApiError::Unreadable {
                request: format!("GET the ConfigMap {name}"),
                reason,
            });
        }
    }
    Ok(KubeletConfiguration::default())
}

/// Reads a component's pod, and returns it with the text of its manifest.
pub(in crate::apply) fn read_pod(
    node: &Node,
    component: Component,
) -> Result<(ComponentPod, String), ObserveError> {
    let path = component.manifest();
    let bytes = node.read(Path::new(&path))?.unwrap_or_default();
    let pod = ComponentPod::parse(component, &bytes).map_err(|error| {
        let what = format!("{}: {path}: {error}", node.name);
        let fix = "edit that file so that it starts the component as kubeadm's manifest does";
        Refusal::new(RefusalId::HostUnexpected, what, fix)
    })?;
    Ok((pod, file_text(&bytes)))
}

/// A copy of the manifest in the same directory, such as `kube-apiserver.yaml.bak`, can keep the
/// kubelet from ever starting an edited one. The edit is then untested, and must not be passed on.
fn ensure_runs_as_written(
    node: &Node,
    pod: &ComponentPod,
    is_continued: bool,
) -> Result<(), ObserveError> {
    let program = pod.component().name();
    let mut stale = None;
    for process in node.processes(program)? {
        let running = flag_values(process.argv.iter().skip(1).map(String::as_str));
        let mut names = running.keys().chain(pod.flags().keys());
        let differing = names.find(|name| {
            let written = pod.flags().get(*name);
            // The kubelet expands variables.
            let has_variable = written
                .into_iter()
                .flatten()
                .any(|value| value.contains('$'));
            // An interrupted run may just have switched the election on.
            let is_own_edit = is_continued
                && *name == "leader-elect"
                && written.is_some()
                && !pod.has_election_off();
            !has_variable && !is_own_edit && written != running.get(*name)
        });
        match differing {
            Some(name) => stale = Some(name.clone()),
            None => return Ok(()),
        }
    }
    let Some(flag) = stale else {
        return Ok(());
    };
    let name = &node.name;
    let what = format!("on {name}, the running {program} and its manifest differ in --{flag}");
    let fix = format!(
        "if the manifest was just edited, wait for the new pod; otherwise move its copies out of \
         {MANIFEST_DIR}, and see journalctl -u kubelet on {name}"
    );
    Err(Refusal::new(RefusalId::HostUnexpected, what, fix).into())
}

fn ensure_same_release(node: &Node, facts: &ClusterNodes) -> Result<(), ObserveError> {
    let (pod, _) = read_pod(node, Component::Apiserver)?;
    let running = pod.images().next().and_then(KubernetesVersion::from_image);
    if let Some((own, cluster)) = running.zip(facts.kubeadm.config.version())
        && own.minor() != cluster.minor()
    {
        let what = format!(
            "{} runs {own}, and new masters would run {cluster}",
            node.name
        );
        let fix = "finish kubeadm upgrade on all masters first";
        return Err(Refusal::new(RefusalId::ReleaseDiffers, what, fix).into());
    }
    Ok(())
}

/// Without election, the old master's scheduler and controllers would act beside the new leader's.
fn elections(node: &Node, facts: &ClusterNodes) -> Result<Vec<Step>, ObserveError> {
    let mut steps = Vec::new();
    for component in [Component::ControllerManager, Component::Scheduler] {
        let (pod, text) = read_pod(node, component)?;
        if !pod.has_election_off() {
            continue;
        }
        let program = component.name().to_owned();
        let edit = Edit::SetFlag {
            container: program.clone(),
            name: "leader-elect".to_owned(),
            value: "true".to_owned(),
        };
        let contents = patch(&text, &[edit]).map_err(|error| {
            let what = format!(
                "{program} on {} has --leader-elect=false: {error}",
                node.name
            );
            let fix = format!("set it to true in {}", component.manifest());
            Refusal::new(RefusalId::MasterNotReproducible, what, fix)
        })?;
        let write = WriteFile {
            what: format!("--leader-elect=true for {program}"),
            path: component.manifest().into(),
            mode: MANIFEST_MODE,
            contents,
            expect: FileExpectation::of_text(&text),
            starts: None,
        };
        let wait = WaitLease {
            api: facts.api.clone(),
            program,
            node: None,
            deadline_seconds: ELECTION_TIMEOUT,
        };
        let actions = [Action::WriteFile(write), Action::WaitLease(wait)];
        steps.extend(actions.map(|action| Step::new(&node.name, action)));
    }
    Ok(steps)
}
