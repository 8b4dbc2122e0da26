//! `node prepare`: the host setup that installation guides do by hand before Kubernetes can run.
//! Sets kernel modules, sysctls, swap and host names, both now and for every boot.

mod kernel;
mod names;
pub mod packages;
mod swap;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::HostToPrepare;
use etcdha_model::{ClusterSpec, FileText, NodeName, Refusal, RefusalId, counted};
use etcdha_steps::{Action, FileExpectation, Plan, Step, WriteFile};

use self::kernel::{modules, settings};
use self::names::{name_notes, names};
use self::swap::{swap, swap_note};

/// The command name in plans and receipts.
pub const COMMAND: &str = "node prepare";

/// The first line of the files that etcdha owns.
pub const FILE_HEADER: &str = "# Written by etcdha node prepare.\n";

/// The prefix of an fstab line that etcdha has commented out.
pub const DISABLED_PREFIX: &str = "# switched off by etcdha: ";

/// Plans what is missing.
///
/// # Errors
/// A [`Refusal`]: `setting-overruled`, `hosts-name-taken`, `hosts-block-torn`, `file-masked`,
/// `swap-policy-unknown`.
pub fn plan(spec: &ClusterSpec, hosts: &[HostToPrepare]) -> Result<Plan, Refusal> {
    let mut stages_by_host = Vec::new();
    for host in hosts {
        let stages = vec![
            modules(host)?,
            settings(host)?,
            swap(host)?,
            Vec::from_iter(names(spec, host)?),
        ];
        tracing::info!(
            host = %host.name,
            modules = stages[0].len(),
            settings = stages[1].len(),
            swap = stages[2].len(),
            names = stages[3].len(),
            "counted the changes that the host needs"
        );
        ensure_not_masked(host, &stages)?;
        stages_by_host.push((&host.name, stages));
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
    let what = format!("{}: {path} is masked: it links to a device", host.name);
    let fix = "remove that link, or make these changes in a file of your own";
    Err(Refusal::new(RefusalId::FileMasked, what, fix))
}

/// The steps of hosts that don't depend on each other, listed stage by stage.
pub fn interleave(stages_by_host: Vec<(&NodeName, Vec<Vec<Action>>)>) -> Vec<Step> {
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
    contents: impl Into<FileText>,
) -> Action {
    Action::WriteFile(WriteFile {
        what: what.to_owned(),
        path: PathBuf::from(path),
        mode: host.modes.get(path).copied().unwrap_or(0o644),
        contents: contents.into(),
        expect: found.map_or(FileExpectation::Absent, FileExpectation::of),
        starts: None,
    })
}
