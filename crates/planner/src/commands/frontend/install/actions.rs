//! The edits of files and of the unit that installing and removing have in common.

use std::path::Path;

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_manifest::frontend::hosts;
use etcdha_manifest::frontend_job;
use etcdha_model::{Frontend, Refusal, RefusalId, file_text};
use etcdha_steps::{Action, SetService, StopService};

use crate::frontend_files::{CONFIG_DIR, CONFIG_FILE, HOSTS, NodeFile, UNIT, is_hosts_file};

/// The edit of `/etc/hosts`, for that file or for its template.
pub(super) fn at_path(file: NodeFile, path: &Path) -> NodeFile {
    NodeFile {
        what: file.what.replacen(HOSTS, &path.to_string_lossy(), 1),
        path: path.to_owned(),
        ..file
    }
}

/// True for a file that etcdha wrote, or that can be replaced without losing anyone's edits.
pub(super) fn is_ours(path: &Path, bytes: &[u8]) -> bool {
    let config = Path::new(CONFIG_DIR);
    if is_hosts_file(path) || path == config.join("ca.crt") {
        return true;
    }
    if path == config.join(CONFIG_FILE) {
        return Frontend::is_frontend_file(&file_text(bytes));
    }
    frontend_job::is_ours(bytes)
}

/// Starts and enables the unit, or stops and disables it.
pub(super) fn set_unit(runs: bool) -> Action {
    Action::SetService(SetService {
        unit: UNIT.to_owned(),
        runs,
        at_boot: true,
        release: None,
    })
}

/// Stops the unit. The operator may do so after its file is gone, when `systemctl disable` no
/// longer works.
pub(super) fn stop_unit(node: &FrontEndHost) -> Action {
    if node.unit.is_some() {
        return set_unit(false);
    }
    let commands = [
        "systemctl stop etcdha-frontend",
        "rm -f /etc/systemd/system/multi-user.target.wants/etcdha-frontend.service",
        "systemctl daemon-reload",
    ];
    Action::StopService(StopService {
        commands: commands.map(str::to_owned).into(),
    })
}

pub(super) fn hosts_unusable(node: &FrontEndHost, error: &hosts::HostsError) -> Refusal {
    let what = format!("{}: {HOSTS}: {error}", node.name);
    Refusal::new(RefusalId::HostsBlockTorn, what, "repair that line")
}
