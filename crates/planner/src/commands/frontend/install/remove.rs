//! Plans the removal of the front end from nodes, in reverse order of installation.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::{FoundFile, FrontEndHost, KernelFacts};
use etcdha_manifest::frontend::hosts;
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{Frontend, Host, Refusal, counted};
use etcdha_steps::{Action, FileExpectation, Plan, RemoveDir, SetKernel, Step, WriteFile};

use super::InstallRequest;
use super::actions::{at_path, hosts_unusable, is_ours, stop_unit};
use super::node_files::{selected_nodes, with_own_file};
use super::preflight::ensure_distinct_roots;
use crate::frontend_files::{
    self, CONFIG_DIR, HOSTS, STATE_DIR, all_paths, config_path, is_hosts_file, unit_path,
};

/// Plans the removal; nodes in reverse order.
///
/// # Errors
/// A [`Refusal`]: `host-root-missing`, `hosts-share-root`, `hosts-block-torn`.
pub fn plan(request: &InstallRequest, nodes: &[FrontEndHost]) -> Result<Plan, Refusal> {
    let selected = selected_nodes(request, nodes);
    ensure_distinct_roots(&selected)?;
    let mut steps = Vec::new();
    let mut notes = Vec::new();
    let declared = request.spec.node_frontend();
    for (node, _) in selected.iter().rev() {
        let before = steps.len();
        node_steps(node, &declared, &mut steps)?;
        notes.extend(kubelet_warning(node, &declared));
        let removed = &steps[before..];
        let balanced = |step: &Step| matches!(step.action, Action::RemoveFile(_));
        if node.kernel.is_none() && removed.iter().any(balanced) {
            // Its file is gone by then, and with IPVS nothing else shows which services are ours.
            let services = with_own_file(&declared, node).services.into_keys();
            let clean: Vec<_> = services
                .map(|key| {
                    FrontEndRequest::RemoveHere {
                        vip: Some(key.to_string()),
                    }
                    .to_string()
                })
                .collect();
            notes.push(format!(
                "{} is another host: its kernel goes on balancing until a reboot, or there: {}",
                node.name,
                clean.join(" && ")
            ));
        }
    }
    Ok(Plan {
        command: "frontend remove".into(),
        headline: format!(
            "take the front end away from {} of cluster {}",
            counted(selected.len(), "node"),
            request.spec.name
        ),
        steps,
        checked: Vec::new(),
        notes,
        ..Plan::default()
    })
}

/// Plans the removal of every trace from this host. `operations` are the kernel operations, for
/// display. `drains` holds the list of drained servers and its lock file, if they are outside the
/// default directory.
///
/// # Errors
/// A [`Refusal`]: `hosts-block-torn`.
pub fn clean(
    here: &FrontEndHost,
    declared: &Frontend,
    operations: Vec<String>,
    drains: &[(PathBuf, FoundFile)],
) -> Result<Plan, Refusal> {
    let mut steps = Vec::new();
    node_steps(here, declared, &mut steps)?;
    let mut add = |action| {
        steps.push(Step::new(&here.name, action));
    };
    for (path, found) in drains {
        add(found.removal(path));
    }
    // The directory may hold files that are not ours, so it is removed only if it is empty.
    if let Some(directory) = drains.first().and_then(|(path, _)| path.parent()) {
        add(Action::RemoveDir(RemoveDir {
            path: directory.to_owned(),
            whole: false,
        }));
    }
    Ok(Plan {
        command: "frontend remove --this-host".into(),
        headline: "take the front end away from this node".into(),
        steps,
        checked: Vec::new(),
        notes: operations
            .into_iter()
            .chain(kubelet_warning(here, declared))
            .collect(),
        ..Plan::default()
    })
}

/// Returns a warning if the node's kubelet depends on the name or the address that is removed.
fn kubelet_warning(node: &FrontEndHost, declared: &Frontend) -> Option<String> {
    let server = node.kubelet_server.as_ref()?;
    let is_ours = match &server.host {
        Host::Ip(ip) => {
            let mut services = with_own_file(declared, node).services.into_keys();
            services.any(|key| key.vip == *ip) && node.files.contains_key(&config_path())
        }
        Host::Dns(name) => {
            let found = node.files.get(Path::new(HOSTS))?;
            let names = hosts::names(hosts::BlockKind::Frontend, &found.bytes).ok()??;
            names.iter().any(|it| it.name.eq_ignore_ascii_case(name))
        }
    };
    is_ours.then(|| {
        format!(
            "The kubelet of {} uses {server}, and loses its apiserver unless DNS or a load \
             balancer takes over. To keep it, first change server: in /etc/kubernetes/kubelet.conf \
             and restart the kubelet.",
            node.name
        )
    })
}

/// Adds the kernel step. A rollback sets up the current services again, except those without
/// servers.
fn add_kernel(here: Option<&KernelFacts>, declared: &Frontend, add: &mut impl FnMut(Action)) {
    let Some(here) = here else { return };
    let keys = here
        .to_remove
        .services
        .keys()
        .chain(declared.services.keys());
    let gone: BTreeSet<_> = keys.map(|key| SocketAddr::new(key.vip, key.port)).collect();
    let mut before = here.to_remove.clone();
    before.services.retain(|_, it| !it.servers.is_empty());
    let before = Some(before.render()).filter(|text| Frontend::parse(text).is_ok());
    add(Action::SetKernel(SetKernel {
        before,
        after: None,
        gone: gone.into_iter().collect(),
    }));
}

/// Adds the steps for one node. The kernel step comes after the removal of the controller, which
/// would revert it.
fn node_steps(
    node: &FrontEndHost,
    declared: &Frontend,
    steps: &mut Vec<Step>,
) -> Result<(), Refusal> {
    let mut add = |action| {
        steps.push(Step::new(&node.name, action));
    };
    let mut files: Vec<PathBuf> = all_paths();
    files.reverse();
    let ours = |path: &Path| {
        let found = node.files.get(path)?;
        is_ours(path, &found.bytes).then_some(found)
    };
    let controller_files: Vec<_> = files.drain(..2).collect();
    for path in &controller_files {
        let Some(found) = ours(path) else { continue };
        if *path == unit_path() {
            add(stop_unit(node));
        }
        add(found.removal(path));
    }
    for (path, found) in node.files.iter().filter(|(path, _)| is_hosts_file(path)) {
        let broken_block = |error: hosts::HostsError| hosts_unusable(node, &error);
        if hosts::names(hosts::BlockKind::Frontend, &found.bytes)
            .map_err(broken_block)?
            .is_some()
        {
            let file = frontend_files::hosts(&found.bytes, &[]).map_err(broken_block)?;
            let file = at_path(file, path);
            add(Action::WriteFile(WriteFile {
                what: file.what,
                path: file.path,
                mode: found.mode,
                contents: file.contents,
                expect: FileExpectation::of(&found.bytes),
                starts: None,
            }));
        }
    }
    let here = node.kernel.as_ref().filter(|here| here.missing > 0);
    add_kernel(here, declared, &mut add);
    for path in &files {
        if let Some(found) = ours(path) {
            add(found.removal(path));
        }
    }
    if node.has_state {
        add(Action::RemoveDir(RemoveDir {
            path: STATE_DIR.into(),
            whole: true,
        }));
    }
    let exists = |path: &PathBuf| path.starts_with(CONFIG_DIR) && ours(path).is_some();
    if node.has_empty_dir || files.iter().any(exists) {
        add(Action::RemoveDir(RemoveDir {
            path: CONFIG_DIR.into(),
            whole: false,
        }));
    }
    Ok(())
}
