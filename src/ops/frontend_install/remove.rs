//! Everything of the front end off the nodes, in the order that goes back. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::InstallRequest;
use super::observe::{FileFound, HereFacts, ObservedNode, wanted, with_own_file};
use super::plan::{hosts_unusable, is_ours, removal, roots_are_known, stop_unit};
use crate::frontend::hosts;
use crate::model::{Frontend, counted};
use crate::ops::Refusal;
use crate::ops::frontend_files::{self, CONFIG_DIR, HOSTS, STATE_DIR, all_paths, unit_path};
use crate::plan::{Action, FileExpectation, Plan, RemoveDir, SetKernel, Step, WriteFile};

/// Plans the removal; nodes in reverse order.
///
/// # Errors
/// A [`Refusal`]: `host-root-missing`, `hosts-share-root`, `hosts-block-torn`.
pub fn plan(request: &InstallRequest, nodes: &[ObservedNode]) -> Result<Plan, Refusal> {
    let meant = wanted(request, nodes);
    roots_are_known(&meant)?;
    let mut steps = Vec::new();
    let mut notes = Vec::new();
    let declared = request.spec.node_frontend();
    for (node, _) in meant.iter().rev() {
        let before = steps.len();
        one(node, &declared, &mut steps)?;
        let removed = &steps[before..];
        let balanced = |step: &Step| matches!(step.action, Action::RemoveFile(_));
        if node.here.is_none() && removed.iter().any(balanced) {
            // Its file is gone by then, and with IPVS nothing else tells which services are ours.
            let services = with_own_file(&declared, node).services.into_keys();
            let clean: Vec<_> = services
                .map(|key| format!("etcdha frontend clean --vip {key}"))
                .collect();
            notes.push(format!(
                "{} is another host: its kernel goes on balancing until a reboot, or there: {}",
                node.name,
                clean.join(" && ")
            ));
        }
    }
    Ok(Plan {
        command: "frontend install --remove".into(),
        hosts_at_once: false,
        headline: format!(
            "take the front end away from {} of cluster {}",
            counted(meant.len(), "node"),
            request.spec.name
        ),
        steps,
        checked: Vec::new(),
        notes,
    })
}

/// Plans what takes every trace off this host. `operations` are those of the kernel, to be told; `drains` are the list of drained servers
/// and its lock where they are kept elsewhere than usual.
///
/// # Errors
/// A [`Refusal`]: `hosts-block-torn`.
pub fn clean(
    here: &ObservedNode,
    declared: &Frontend,
    operations: Vec<String>,
    drains: &[(PathBuf, FileFound)],
) -> Result<Plan, Refusal> {
    let mut steps = Vec::new();
    one(here, declared, &mut steps)?;
    let mut add = |action| {
        steps.push(Step {
            on: here.name.to_string(),
            action,
            voters: None,
        });
    };
    for (path, found) in drains {
        add(removal(path, found));
    }
    // Beside these files, the directory is not ours to judge: it goes where nothing else is in it.
    if let Some(directory) = drains.first().and_then(|(path, _)| path.parent()) {
        add(Action::RemoveDir(RemoveDir {
            path: directory.to_owned(),
            whole: false,
        }));
    }
    Ok(Plan {
        command: "frontend clean".into(),
        hosts_at_once: false,
        headline: "take the front end away from this node".into(),
        steps,
        checked: Vec::new(),
        notes: operations,
    })
}

/// The kernel's part. What it holds is what the way back sets up again; a service without servers needs none.
fn add_kernel(here: Option<&HereFacts>, declared: &Frontend, add: &mut impl FnMut(Action)) {
    let Some(here) = here else { return };
    let keys = here.held.services.keys().chain(declared.services.keys());
    let gone: BTreeSet<_> = keys.map(|key| SocketAddr::new(key.vip, key.port)).collect();
    let mut before = here.held.clone();
    before.services.retain(|_, it| !it.servers.is_empty());
    let before = Some(before.render()).filter(|text| Frontend::parse(text).is_ok());
    add(Action::SetKernel(SetKernel {
        before,
        after: None,
        gone: gone.into_iter().collect(),
    }));
}

/// The steps for one node. The kernel's part comes behind what would put it back.
fn one(node: &ObservedNode, declared: &Frontend, steps: &mut Vec<Step>) -> Result<(), Refusal> {
    let mut add = |action| {
        steps.push(Step {
            on: node.name.to_string(),
            action,
            voters: None,
        });
    };
    let mut files: Vec<PathBuf> = all_paths();
    files.reverse();
    let ours = |path: &Path| {
        let found = node.files.get(path)?;
        is_ours(path, &found.bytes).then_some(found)
    };
    let starters: Vec<_> = files.drain(..2).collect();
    for path in &starters {
        let Some(found) = ours(path) else { continue };
        if *path == unit_path() {
            add(stop_unit(node));
        }
        add(removal(path, found));
    }
    if let Some(found) = node.files.get(Path::new(HOSTS)) {
        let torn = |error: hosts::HostsError| hosts_unusable(node, &error);
        if hosts::names(hosts::Part::Frontend, &found.bytes)
            .map_err(torn)?
            .is_some()
        {
            let file = frontend_files::hosts(&found.bytes, &[]).map_err(torn)?;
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
    let here = node.here.as_ref().filter(|here| here.missing > 0);
    add_kernel(here, declared, &mut add);
    for path in &files {
        if let Some(found) = ours(path) {
            add(removal(path, found));
        }
    }
    if node.has_state {
        add(Action::RemoveDir(RemoveDir {
            path: STATE_DIR.into(),
            whole: true,
        }));
    }
    let is_there = |path: &PathBuf| path.starts_with(CONFIG_DIR) && ours(path).is_some();
    if node.has_spent_dir || files.iter().any(is_there) {
        add(Action::RemoveDir(RemoveDir {
            path: CONFIG_DIR.into(),
            whole: false,
        }));
    }
    Ok(())
}
