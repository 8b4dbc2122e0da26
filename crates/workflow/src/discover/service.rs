//! Finds an etcd that systemd starts, whatever its unit is called.

use std::path::{Path, PathBuf};

use etcdha_host::Host;
use etcdha_host::node::{Node, services_named};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::request::SetupRequest;
use etcdha_model::{EtcdVersion, ServiceSpec};

use super::error::InitError;
use crate::hosts::etcd_service::{self, FoundEtcdService};
use crate::hosts::files::operator_node;

const USUAL_NAME: &str = "etcd.service";

/// A service, as a cluster file describes it.
pub(super) struct ServiceFacts {
    pub(super) spec: ServiceSpec,
    /// The files that were read.
    pub(super) files: Vec<PathBuf>,
    /// An equivalent static pod.
    pub(super) pod: StaticPod,
    /// The release of its program, if that can be run.
    pub(super) version: Option<EtcdVersion>,
    /// The host's other etcd services.
    pub(super) others: Vec<String>,
}

/// Prefers `etcd.service` among several, as beside kubespray's `etcd-events.service`.
pub(super) fn find(host: &Host) -> Result<Option<ServiceFacts>, InitError> {
    let node = Node {
        host: host.clone(),
        ..operator_node()
    };
    let mut names = Vec::from_iter(services_named(&node, "etcd")?);
    names.retain(|name| !name.starts_with("etcdha"));
    names.sort_by_key(|name| name != USUAL_NAME);
    let mut all = Vec::new();
    for name in names {
        let found = etcd_service::find(&node, Path::new(&name))?;
        let is_etcd = |it: &FoundEtcdService| {
            it.is_configured() || name == USUAL_NAME && it.etcd.settings().is_err()
        };
        all.extend(found.filter(is_etcd).map(|found| (name, found)));
    }
    let Some(((name, found), others)) = all.split_first() else {
        return Ok(None);
    };
    let pod = found.etcd.as_pod().map_err(|what| InitError::Unsupported {
        path: host.path(&found.path).shown(),
        what,
        fixes: vec![format!(
            "describe the cluster by flags: {}",
            SetupRequest::InitExternal
        )],
    })?;
    let (service, defaults) = (&found.etcd.service, ServiceSpec::default());
    let command = service.command().join(" ");
    let paths = command
        .split(' ')
        .filter(|it| it.starts_with('/'))
        .map(Path::new);
    // It may be behind a shell.
    let binary = paths
        .chain(found.program_behind_script.as_deref())
        .min_by_key(|path| !path.ends_with("etcd"))
        .map_or(defaults.binary, Path::to_owned);
    Ok(Some(ServiceFacts {
        version: etcd_service::release(&node, &binary),
        spec: ServiceSpec {
            unit: found.path.with_file_name(name),
            environment_file: service
                .files
                .last()
                .map_or(defaults.environment_file, |it| it.path.clone()),
            binary,
            user: service.user.clone().unwrap_or_else(|| "root".to_owned()),
            manage: true,
        },
        files: found.etcd.files().map(|file| file.path.clone()).collect(),
        others: others.iter().map(|(name, _)| name.clone()).collect(),
        pod,
    }))
}
