//! Judges the running masters before others are made like one of them.

use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::node_setup::ComponentFacts;
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts, Obstacle, SharedFiles};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::patch::{Edit, patch};
use etcdha_model::request::{Backup, WorkflowRequest};
use etcdha_model::{FileText, NodeName, Refusal, RefusalId, advice, without_credentials};
use etcdha_steps::{Action, FileExpectation, Step, WaitLease, WriteFile};

use crate::member_files::MANIFEST_MODE;

/// Longest wait for a component that has restarted to renew its lease, in seconds.
const ELECTION_TIMEOUT: u64 = 180;
/// Returns the master that new ones are to be like. The source serves, so it is preferred. It may be a new master that a killed run has left.
pub fn choose_model(facts: &ClusterNodes) -> Result<&NodeFacts, Refusal> {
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

/// A copy of the manifest in the same directory, such as `kube-apiserver.yaml.bak`, can keep the
/// kubelet from ever starting an edited one. The edit is then untested, and must not be passed on.
pub fn ensure_runs_as_written(found: &ComponentFacts, is_continued: bool) -> Result<(), Refusal> {
    let pod = pod_of(found)?;
    let program = pod.component().name();
    let mut stale = None;
    for running in &found.running {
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
    let name = &found.node;
    let what = format!("on {name}, the running {program} and its manifest differ in --{flag}");
    let fix = format!(
        "if the manifest was just edited, wait for the new pod; otherwise move its copies out of \
         {MANIFEST_DIR}, and see journalctl -u kubelet on {name}"
    );
    Err(Refusal::new(RefusalId::HostUnexpected, what, fix))
}

/// Refuses a master whose apiserver has another minor release than new masters would get.
pub fn ensure_same_release(
    apiserver: &ComponentFacts,
    facts: &ClusterNodes,
) -> Result<(), Refusal> {
    let running = pod_of(apiserver)?.release();
    if let Some((own, cluster)) = running.zip(facts.kubeadm.config.version())
        && own.minor() != cluster.minor()
    {
        let what = format!(
            "{} runs {own}, and new masters would run {cluster}",
            apiserver.node
        );
        let fix = "first finish the upgrade: put the newer release under kubernetes.version, and apply \
                   the file without the new masters";
        return Err(Refusal::new(RefusalId::ReleaseDiffers, what, fix));
    }
    Ok(())
}

/// Without election, the old master's scheduler and controllers would act beside the new leader's.
pub fn elections(
    components: &[ComponentFacts],
    facts: &ClusterNodes,
) -> Result<Vec<Step>, Refusal> {
    let mut steps = Vec::new();
    for found in components
        .iter()
        .filter(|found| found.component != Component::Apiserver)
    {
        let component = found.component;
        let pod = pod_of(found)?;
        let text = text_of(found);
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
                found.node
            );
            let fix = format!("set it to true in {}", component.manifest());
            Refusal::new(RefusalId::MasterNotReproducible, what, fix)
        })?;
        let what = format!("--leader-elect=true for {program}");
        let write = replacing_manifest(found, what, &contents);
        let wait = WaitLease {
            api: facts.api.clone(),
            program,
            node: None,
            deadline_seconds: ELECTION_TIMEOUT,
        };
        let actions = [Action::WriteFile(write), Action::WaitLease(wait)];
        steps.extend(actions.map(|action| Step::new(&found.node, action)));
    }
    Ok(steps)
}

/// Returns the text of a component's manifest, which is empty if there is none.
pub fn text_of(found: &ComponentFacts) -> FileText {
    let bytes = found.manifest.as_ref().map(|file| file.bytes.clone());
    bytes.unwrap_or_default().into()
}

/// Returns the step that gives a component's manifest a new text.
pub(super) fn replacing_manifest(
    found: &ComponentFacts,
    what: String,
    contents: &str,
) -> WriteFile {
    let text = text_of(found);
    WriteFile {
        what,
        path: found.component.manifest().into(),
        mode: (found.manifest.as_ref()).map_or(MANIFEST_MODE, |file| file.mode),
        contents: text.edited(contents),
        expect: FileExpectation::of_text(&text),
        starts: None,
    }
}

/// Parses a component's manifest.
///
/// # Errors
/// It is missing, or does not start the component as kubeadm's does.
pub fn pod_of(found: &ComponentFacts) -> Result<ComponentPod, Refusal> {
    let bytes = found.manifest.as_ref().map_or(&[][..], |file| &file.bytes);
    ComponentPod::parse(found.component, bytes).map_err(|error| {
        let what = format!("{}: {}: {error}", found.node, found.component.manifest());
        let fix = "edit that file so that it starts the component as kubeadm's manifest does";
        Refusal::new(RefusalId::HostUnexpected, what, fix)
    })
}

/// Parses the manifests that kubeadm on `renderer` has written, in the order of `Component::ALL`.
///
/// # Errors
/// kubeadm has failed, or has written something else.
pub fn rendered_pods(
    renderer: &NodeName,
    manifests: Result<Vec<Vec<u8>>, String>,
) -> Result<Vec<ComponentPod>, Refusal> {
    let unusable = |why: String| not_rendered(renderer, &why);
    let manifests = Component::ALL.into_iter().zip(manifests.map_err(unusable)?);
    manifests
        .map(|(component, manifest)| {
            ComponentPod::parse(component, &manifest).map_err(|error| unusable(error.to_string()))
        })
        .collect()
}

/// Returns the refusal for a kubeadm that has failed on the cluster's configuration.
pub fn not_rendered(renderer: &NodeName, why: &str) -> Refusal {
    let why = without_credentials(why);
    let what =
        format!("kubeadm on {renderer} can't write a control plane from kubeadm-config: {why}");
    let fix = "correct that: kubectl -n kube-system edit configmap kubeadm-config";
    Refusal::new(RefusalId::KubeadmConfigUnusable, what, fix)
}

/// Refuses a master that lacks one of the keys which all masters share.
pub fn ensure_has_keys(master: &NodeName, files: &SharedFiles) -> Result<(), Refusal> {
    let Some(path) = files.lost_keys.first() else {
        return Ok(());
    };
    let what = format!("{master} has no {}", path.display());
    let fix = match files.moved.get(path) {
        Some(place) => format!(
            "kubeadm looks for it only there: on {master}, make it a link to {}",
            place.display()
        ),
        None => {
            "masters can't join or leave without it: copy it there from another master".to_owned()
        }
    };
    Err(Refusal::new(RefusalId::SharedFileMissing, what, fix))
}

/// Returns the refusal for the host `name`, which can't get the files of the master `old`.
pub(super) fn unreproducible(name: &NodeName, old: &NodeName, obstacle: &Obstacle) -> Refusal {
    match obstacle {
        Obstacle::OtherFile(path) => Refusal::new(
            RefusalId::SharedFileDiffers,
            format!(
                "{name} has another {} than the running masters",
                path.display()
            ),
            format!("move it away on {name}: etcdha copies the right one"),
        ),
        Obstacle::NoSocket(path) => Refusal::new(
            RefusalId::MasterNotReproducible,
            format!(
                "the control plane of {old} uses the socket {}, which {name} lacks",
                path.display()
            ),
            format!("start the program that serves it, such as a KMS plugin, on {name}"),
        ),
        Obstacle::NoWrittenFile(path) => Refusal::new(
            RefusalId::SharedFileMissing,
            format!(
                "the control plane writes to {}, which {name} lacks",
                path.display()
            ),
            format!("create that file on {name}"),
        ),
        Obstacle::ReadOnly(path) => Refusal::new(
            RefusalId::MasterNotReproducible,
            format!(
                "the control plane of {old} uses {}, which would be on a read-only file system on {name}",
                path.display()
            ),
            format!("put it into the image of {name}, or move it on {old}, such as to /etc"),
        ),
    }
}
