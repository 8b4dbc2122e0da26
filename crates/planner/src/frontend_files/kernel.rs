//! Files that load modules and set sysctls at boot, for a pod that lacks the privileges to do so.

use std::collections::BTreeSet;

use etcdha_manifest::frontend_job::{render_modules, render_sysctls};
use etcdha_model::host::front_end_sysctls;
use etcdha_model::{Frontend, PlaneChoice};

use super::NodeFile;

/// The modules, which are loaded before the sysctls are set.
pub(super) const MODULES: &str = "/etc/modules-load.d/etcdha-frontend.conf";
/// The sysctls. The name sorts late, so that no other file overrides them.
pub(super) const SYSCTLS: &str = "/etc/sysctl.d/90-etcdha-frontend.conf";

/// Returns the files; empty if the kernel needs nothing.
pub(super) fn files(frontend: &Frontend, by_ipvs: bool) -> Vec<NodeFile> {
    let plane = if by_ipvs {
        PlaneChoice::Ipvs
    } else {
        PlaneChoice::Nft
    };
    let settings = front_end_sysctls(frontend, plane, false);
    let mut files = Vec::new();
    if by_ipvs {
        let schedulers = frontend.services.values();
        let schedulers: BTreeSet<_> = schedulers
            .map(|service| format!("ip_vs_{}", service.settings.scheduler.as_str()))
            .collect();
        let modules = std::iter::once("ip_vs").chain(schedulers.iter().map(String::as_str));
        let text = render_modules(modules);
        let what = "modules to load at boot";
        files.push(NodeFile::new(MODULES, 0o644, text, what));
    }
    if !settings.is_empty() {
        let text = render_sysctls(&settings);
        let what = "kernel settings at boot";
        files.push(NodeFile::new(SYSCTLS, 0o644, text, what));
    }
    files
}
