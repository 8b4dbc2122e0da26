//! Reads what a member is set up to run, from its static pod or its service, and what does run.
//!
//! [`read_setup`] is the one reader of etcd's settings. `manifests.rs` finds the static pods, and
//! `pod.rs` and `unit.rs` add what a command must know before it stops and starts a member.
//!
//! There is no list of installers. A service is turned into an equivalent pod, so that one parser
//! reads the flags of both. A value that the files leave open is unknown, and the others still count.
//!
//! Behind a script, the flags come from the running process. They are unknown while the member is
//! down, and a data directory that is only declared must then hold the member's log.
//!
//! Where etcd runs and what starts it are separate questions. The topology says whether kubeadm
//! counts it as its own, and `ClusterSpec::is_static_pod` chooses between a manifest and a unit.

mod manifests;
pub(crate) mod pod;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod unit;

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::processes::Process;
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::{EtcdService, EtcdSettings, settings_of_process};
use etcdha_model::{ClusterSpec, MemberSpec};
use manifests::EtcdManifests;

use super::etcd_service;
use super::files::environment_of;

/// The flags that name a file without which etcd does not start.
const REQUIRED_FILE_FLAGS: [&str; 6] = [
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
];

/// Reads what a member is set up to run. It looks first for what the cluster file declares: a pod or a service.
pub(crate) fn read_setup(
    spec: &ClusterSpec,
    member: &MemberSpec,
    node: &Node,
) -> Result<Option<EtcdSetup>, FileError> {
    let of_pod = || EtcdManifests::read(node, Path::new(MANIFEST_DIR))?.of_member(member, node);
    let of_service = || read_service(node, &spec.etcd.service.unit);
    let found = |setup| Ok(Some(setup));
    if spec.is_static_pod(member) {
        of_pod()?.map_or_else(of_service, found)
    } else {
        of_service()?.map_or_else(of_pod, found)
    }
}

fn read_service(node: &Node, unit: &Path) -> Result<Option<EtcdSetup>, FileError> {
    let found = etcd_service::find(node, unit)?;
    let found = found.filter(|unit| unit.is_configured() || unit.etcd.settings().is_err());
    Ok(found.map(|unit| EtcdSetup::of_service(unit.path, unit.etcd)))
}

/// Finds the member's process and the settings that it was started with. A host may run several
/// etcds, so it must have the member's name, data or configuration file.
pub(crate) fn find_process(
    setup: &EtcdSetup,
    node: &Node,
) -> Result<Option<(Process, EtcdSettings)>, FileError> {
    let config = setup.service.as_ref().and_then(EtcdService::config_path);
    for process in node.processes("etcd")? {
        let Some(variables) = environment_of(node, &process)? else {
            continue;
        };
        let arguments = process.argv.get(1..).unwrap_or_default();
        let started = settings_of_process(arguments, &variables).unwrap_or_default();
        let shares = |flag| {
            started
                .get(flag)
                .is_some_and(|it| setup.settings.get(flag) == Some(it))
        };
        let is_own = match started.get("config-file") {
            Some(file) => config.as_ref().is_some_and(|own| own.ends_with(file)),
            None => shares("name") || shares("data-dir"),
        };
        if is_own {
            return Ok(Some((process, started)));
        }
    }
    Ok(None)
}
