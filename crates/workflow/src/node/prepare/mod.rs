//! `node prepare`: the host setup that installation guides do by hand before Kubernetes can run.
//! Sets kernel modules, sysctls, swap and host names, both now and for every boot.

mod kernel;
mod names;
mod swap;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_host::node::Node;
use etcdha_host::node::check::{CheckedHost, MODULES_FILE, SETTINGS_FILE, evaluate};
use etcdha_host::{parallel_map, stat};
use etcdha_model::host::Rule;
use etcdha_model::{ClusterSpec, NodeName, RefusalId, counted};
use etcdha_steps::{Action, FileExpectation, Plan, Step, WriteFile};

use self::kernel::{modules, settings};
use self::names::{name_notes, names};
use self::swap::{swap, swap_note};
use super::check::{HostObservations, NodeCheckError, SlowProbes, observe_hosts};
use crate::frontend::files::HOSTS;
use crate::hosts::files::operator_node;
use crate::{Cluster, Refusal};

/// The command name in plans and receipts.
pub(crate) const COMMAND: &str = "node prepare";

/// Lists the swap that is enabled at boot (fstab(5)).
pub(crate) const FSTAB: &str = "/etc/fstab";

/// The first line of the files that etcdha owns.
pub(crate) const FILE_HEADER: &str = "# Written by etcdha node prepare.\n";

/// The prefix of an fstab line that etcdha has commented out.
pub(crate) const DISABLED_PREFIX: &str = "# switched off by etcdha: ";

/// The facts about a host to prepare.
#[derive(Clone, Debug)]
pub struct HostToPrepare {
    checked: CheckedHost,
    /// Whether some node name does not resolve to that node's address.
    has_name_problems: bool,
    modules: Option<Vec<u8>>,
    settings: Option<Vec<u8>>,
    fstab: Vec<u8>,
    hosts: Option<Vec<u8>>,
    /// Permission bits of the files that exist.
    modes: BTreeMap<&'static str, u32>,
    /// Files that resolve to a device: a link to `/dev/null` masks a file (sysctl.d(5)).
    masked: Vec<&'static str>,
}

/// Observes the hosts in `only`, or all if that is empty.
///
/// # Errors
/// As `observe_hosts`; refusal `host-files-only`.
pub fn observe(spec: &Cluster, only: &[NodeName]) -> Result<Vec<HostToPrepare>, NodeCheckError> {
    let HostObservations {
        checked,
        not_checked,
        ..
    } = observe_hosts(spec, only, SlowProbes::Names)?;
    if let Some(name) = not_checked.first() {
        let what =
            format!("{name}: only its files are available here, so its kernel can't be changed");
        let fix = "run this on that host, or set ssh: in the cluster file";
        return Err(Refusal::new(RefusalId::HostFilesOnly, what, fix).into());
    }
    let findings = evaluate(&checked);
    let host = |checked: CheckedHost| {
        let member = spec.member(&checked.name);
        let node = member.map_or_else(operator_node, |it| spec.node(it));
        let read = |path: &str| Node::read(&node, Path::new(path));
        let (mut modes, mut masked) = (BTreeMap::new(), Vec::new());
        for path in [FSTAB, HOSTS] {
            modes.extend(node.mode(Path::new(path))?.map(|mode| (path, mode)));
        }
        for path in [MODULES_FILE, SETTINGS_FILE, HOSTS] {
            if stat::at(node.path(path))?.is_some_and(|it| it.kind == stat::FileKind::Other) {
                masked.push(path);
            }
        }
        let mut names = findings.iter();
        Ok(HostToPrepare {
            has_name_problems: names
                .any(|it| it.rule == Rule::NameDiffers && it.location == checked.name),
            modules: read(MODULES_FILE)?,
            settings: read(SETTINGS_FILE)?,
            fstab: read(FSTAB)?.unwrap_or_default(),
            hosts: read(HOSTS)?,
            modes,
            masked,
            checked,
        })
    };
    parallel_map(checked, host).into_iter().collect()
}

/// Plans what is missing. Pure.
///
/// # Errors
/// A [`Refusal`]: `setting-overruled`, `hosts-name-taken`, `hosts-block-torn`, `file-masked`,
/// `swap-policy-unknown`.
pub fn plan(spec: &ClusterSpec, hosts: &[HostToPrepare]) -> Result<Plan, Refusal> {
    let mut stages_by_host = Vec::new();
    for host in hosts {
        let stages = vec![
            modules(host),
            settings(host)?,
            swap(host)?,
            Vec::from_iter(names(spec, host)?),
        ];
        ensure_not_masked(host, &stages)?;
        stages_by_host.push((&host.checked.name, stages));
    }
    let steps = interleave(stages_by_host);
    Ok(Plan {
        command: COMMAND.into(),
        headline: format!("prepare {} for Kubernetes", counted(hosts.len(), "host")),
        steps,
        checked: Vec::new(),
        notes: hosts
            .iter()
            .flat_map(|host| name_notes(spec, host).into_iter().chain(swap_note(host)))
            .collect(),
        ..Plan::default()
    })
}

fn ensure_not_masked(host: &HostToPrepare, stages: &[Vec<Action>]) -> Result<(), Refusal> {
    let is_written = |path: &&&str| {
        let mut actions = stages.iter().flatten();
        actions.any(|it| matches!(it, Action::WriteFile(file) if file.path == Path::new(path)))
    };
    let Some(path) = host.masked.iter().find(is_written) else {
        return Ok(());
    };
    let what = format!(
        "{}: {path} is masked: it links to a device",
        host.checked.name
    );
    let fix = "remove that link, or make these changes in a file of your own";
    Err(Refusal::new(RefusalId::FileMasked, what, fix))
}

/// The steps of hosts that don't depend on each other, listed stage by stage.
pub(crate) fn interleave(stages_by_host: Vec<(&NodeName, Vec<Vec<Action>>)>) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, stages) in stages_by_host {
        for (stage, actions) in stages.into_iter().enumerate() {
            for (index, action) in actions.into_iter().enumerate() {
                steps.push(((stage, index), Step::new(name, action).independent()));
            }
        }
    }
    steps.sort_by_key(|(position, _)| *position);
    steps.into_iter().map(|(_, step)| step).collect()
}

fn write(
    host: &HostToPrepare,
    what: &str,
    path: &str,
    found: Option<&[u8]>,
    contents: String,
) -> Action {
    Action::WriteFile(WriteFile {
        what: what.to_owned(),
        path: PathBuf::from(path),
        mode: host.modes.get(path).copied().unwrap_or(0o644),
        contents,
        expect: found.map_or(FileExpectation::Absent, FileExpectation::of),
        starts: None,
    })
}
