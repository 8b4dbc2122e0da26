//! Orders the steps of a repoint. Pure: facts in, plan or refusal out.
//!
//! For each node: write the manifest, wait for the pod, verify. A rollback stops at the last
//! verification, so a node that works is left alone when a later one fails.

use etcdha_inventory::apiserver_manifest::{ApiserverManifest, FoundManifest};
use etcdha_inventory::repointing::{DesiredManifest, EtcdProbe, RepointedNode, Repointing};
use etcdha_manifest::patch::{Edit, patch};
use etcdha_manifest::{ATTEMPT_ANNOTATION, attempt_of};
use etcdha_model::{Refusal, RefusalId, Topology, counted};
use etcdha_steps::{
    Action, ApiserverTarget, FileExpectation, Plan, Repoint, Step, VerifyWriteThrough,
    WaitApiserver, WriteFile,
};

use super::preflight;
use crate::Planning;
use crate::request::{RepointRequest, ServerSelection};
use crate::rolling::controller_manager;

/// Plans the rolling update, or refuses it.
///
/// # Errors
/// A [`Refusal`] if an apiserver would not work with its new etcd, or would serve different data.
pub(super) fn plan(
    request: &Planning<RepointRequest>,
    facts: &Repointing,
) -> Result<Plan, Refusal> {
    preflight::check(request, facts)?;
    let mut steps = Vec::new();
    let mut repointed: Vec<ApiserverTarget> = Vec::new();
    let mut pending = Vec::new();
    for node in &facts.nodes {
        let Some((current, desired, target)) = parts(node) else {
            continue;
        };
        tracing::info!(
            node = %node.name,
            is_up_to_date = node.is_up_to_date(),
            is_ready = node.ready.is_ok(),
            "an apiserver is repointed unless it is up to date"
        );
        if node.is_up_to_date() {
            repointed.insert(0, target.clone());
        } else {
            pending.push((node, current, desired, target));
        }
    }
    let later: Vec<ApiserverTarget> = pending
        .iter()
        .filter(|(node, ..)| node.ready.is_ok())
        .map(|(.., target)| (*target).clone())
        .collect();
    for (node, current, desired, target) in &pending {
        // Other apiservers may still serve the old cluster while one moves to a new one.
        let mut others = repointed.clone();
        if !request.migrate {
            others.extend(facts.others.iter().cloned());
            let rest = later.iter().filter(|other| other.name != target.name);
            others.extend(rest.filter(|other| !repointed.contains(other)).cloned());
        }
        steps.extend(node_steps(request, node, current, desired, target, others)?);
        repointed.insert(0, (*target).clone());
    }
    let names: Vec<_> = pending
        .iter()
        .map(|(node, ..)| node.name.to_string())
        .collect();
    Ok(Plan {
        command: request.selection.command().into(),
        headline: headline(request, &names),
        checked: checked(facts, &names),
        notes: notes(request, facts, &names),
        steps,
        ..Plan::default()
    })
}

fn parts(node: &RepointedNode) -> Option<(&ApiserverManifest, &DesiredManifest, &ApiserverTarget)> {
    match (&node.manifest, &node.desired, &node.target) {
        (FoundManifest::One(current), Some(Ok(desired)), Some(target)) => {
            Some((current, desired, target))
        }
        _ => None,
    }
}

fn node_steps(
    request: &Planning<RepointRequest>,
    node: &RepointedNode,
    current: &ApiserverManifest,
    desired: &DesiredManifest,
    target: &ApiserverTarget,
    others: Vec<ApiserverTarget>,
) -> Result<Vec<Step>, Refusal> {
    let step = |action: Action| Step::new(&node.name, action);
    let file_name = current.path.file_name().unwrap_or_default().display();
    let file = WriteFile {
        what: format!("{file_name} (etcd: {})", desired.label),
        path: current.path.clone(),
        mode: current.mode,
        contents: with_attempt_number(node, current, desired)?.into(),
        expect: expectation(node, current, desired),
        starts: None,
    };
    let path = file.path.clone();
    let deadline_seconds = request.wait_seconds;
    let etcd = desired.settings.etcd.clone();
    let mut steps = vec![
        step(Action::RepointApiserver(Box::new(Repoint {
            file,
            target: target.clone(),
            etcd: etcd.clone(),
            before: (current.text != desired.text).then(|| current.settings.etcd.clone()),
            was_ready: node.ready.is_ok() || current.text == desired.text,
            deadline_seconds,
        }))),
        step(Action::WaitApiserver(WaitApiserver {
            target: Box::new(target.clone()),
            etcd: etcd.clone(),
            file: path,
            deadline_seconds,
        })),
        step(Action::ProveWriteThrough(VerifyWriteThrough {
            target: Box::new(target.clone()),
            others,
            etcd,
            is_same_manifest: false,
        })),
    ];
    steps.extend(
        node.had_recent_outage
            .then(|| step(controller_manager::restart())),
    );
    Ok(steps)
}

/// The expected contents, which are restored if the new manifest fails to start: the current text
/// or, if an earlier run was killed after writing, the text that run found.
fn expectation(
    node: &RepointedNode,
    current: &ApiserverManifest,
    desired: &DesiredManifest,
) -> FileExpectation {
    match &node.last {
        Some(last)
            if current.text == desired.text && last.is_new(&current.text) && !last.is_verified =>
        {
            FileExpectation::Sha256 {
                hash: last.old_sha256.clone(),
            }
        }
        _ => FileExpectation::of_text(&current.text),
    }
}

/// Returns the desired text, with a new attempt number if the same text has crashed here before. A
/// static pod's UID is a hash of its manifest, and the kubelet remembers a pod's back-off of up to
/// five minutes.
fn with_attempt_number(
    node: &RepointedNode,
    current: &ApiserverManifest,
    desired: &DesiredManifest,
) -> Result<String, Refusal> {
    let mut text = desired.text.clone();
    let mut attempt = attempt_of(&text).unwrap_or(1);
    while text != current.text && has_crashed(node, &text) {
        attempt = attempt.saturating_add(1);
        let edit = Edit::SetAnnotation {
            key: ATTEMPT_ANNOTATION.to_owned(),
            value: attempt.to_string(),
        };
        text = patch(&desired.text, &[edit]).map_err(|error| {
            let what = format!(
                "the manifest of {} crashed before, and can't be marked as another attempt: {error}",
                node.name
            );
            let fix = "give its metadata annotations of one line each";
            Refusal::new(RefusalId::ManifestNotEditable, what, fix)
        })?;
    }
    Ok(text)
}

fn has_crashed(node: &RepointedNode, text: &str) -> bool {
    match FileExpectation::of_text(text) {
        FileExpectation::Sha256 { hash } => node.crashed.contains(&hash[..16.min(hash.len())]),
        FileExpectation::Absent => false,
    }
}

fn headline(request: &Planning<RepointRequest>, names: &[String]) -> String {
    let count = match names.len() {
        1 => "1 apiserver".to_owned(),
        count => format!("{count} apiservers"),
    };
    let cluster = &request.spec.name;
    match &request.selection {
        ServerSelection::LocalFirst | ServerSelection::All => {
            format!("point {count} of {cluster} at every etcd member")
        }
        ServerSelection::Local => format!("point {count} of {cluster} at its own etcd member"),
        ServerSelection::Urls(urls) => {
            let servers = if urls.len() == 1 { "server" } else { "servers" };
            format!(
                "point {count} of {cluster} at {} etcd {servers}",
                urls.len()
            )
        }
        ServerSelection::Previous => {
            format!("put {count} of {cluster} back to the etcd before the last repoint")
        }
    }
}

fn checked(facts: &Repointing, names: &[String]) -> Vec<String> {
    if names.is_empty() {
        return Vec::new();
    }
    let planned = || {
        let nodes = facts.nodes.iter();
        nodes.filter(|node| names.contains(&node.name.to_string()))
    };
    let ready = planned().filter(|node| node.ready.is_ok()).count();
    let servers = planned().filter_map(|node| node.desired.as_ref()?.as_ref().ok());
    let answers = servers.flat_map(|desired| &desired.probes);
    let present =
        |answer: &Result<EtcdProbe, String>| !matches!(answer, Ok(answer) if answer.is_stand_in);
    let servers = answers.filter(|(_, answer)| present(answer)).count();
    let files = match servers {
        0 => "the apiservers' files for etcd at a present member".to_owned(),
        count => format!(
            "{} to etcd with the apiservers' own files",
            counted(count, "TLS connection")
        ),
    };
    vec![
        files,
        "one cluster".to_owned(),
        "the data they serve now".to_owned(),
        "files readable inside the pods".to_owned(),
        format!("{ready} of {} apiservers ready", names.len()),
    ]
}

fn notes(request: &Planning<RepointRequest>, facts: &Repointing, names: &[String]) -> Vec<String> {
    let mut notes = Vec::new();
    if request.selection == ServerSelection::Previous {
        let nodes = facts.nodes.iter().filter(|node| node.desired.is_none());
        notes.extend(nodes.map(|node| format!("{} was never repointed by etcdha.", node.name)));
    }
    if names.is_empty() {
        return notes;
    }
    if facts.nodes.len() + facts.others.len() == 1 {
        notes.push("There is one apiserver: the API is unavailable while it restarts.".to_owned());
    }
    let is_spread = matches!(
        request.selection,
        ServerSelection::LocalFirst | ServerSelection::All
    );
    let spec = &request.spec;
    if is_spread && spec.topology == Topology::Stacked && spec.control_plane_endpoint().is_some() {
        notes.push(
            "An apiserver spreads its requests over all its servers, so some fail when any member \
             dies. Behind a load balancer, using only the local member is better: --servers local."
                .to_owned(),
        );
    }
    if !facts.left_out.is_empty() {
        notes.push(format!(
            "Left out, since they do not vote yet: {}.",
            facts.left_out.join(", ")
        ));
    }
    if request.selection.needs_members() && !facts.leaving.is_empty() {
        notes.push(format!(
            "Left out, since they are being removed: {}.",
            facts.leaving.join(", ")
        ));
    }
    for node in &facts.nodes {
        let Some(Ok(desired)) = &node.desired else {
            continue;
        };
        let resources: Vec<_> = desired
            .settings
            .overrides
            .iter()
            .map(|(part, _)| part.resource.as_str())
            .collect();
        if !resources.is_empty() {
            notes.push(format!(
                "--etcd-servers-overrides of {} stays as it is ({}).",
                node.name,
                resources.join(", ")
            ));
        }
        if let (true, Some(Ok(found))) = (request.migrate, &node.migration)
            && found.left_behind > 0
        {
            notes.push(format!(
                "{} leaves {} after revision {} behind in the old cluster: leases and events only.",
                node.name,
                counted(found.left_behind, "revision"),
                found.revision
            ));
        }
    }
    if request.migrate && names.len() + facts.others.len() > 1 {
        notes.push(
            "Until the last one is moved, the apiservers serve two clusters: stop writers first."
                .to_owned(),
        );
    }
    notes
}
