//! What `doctor` reads on a host besides the other commands' facts.

use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_model::MetricValues;
use etcdha_pki::inspect::first_certificate;
use etcdha_plan::{REMOVED, SetDrained};
use jiff::Timestamp;

use super::JobRun;
use crate::Cluster;
use crate::node::etcd_setup::EtcdSetup;
use crate::node::files::if_readable;
use crate::snapshot::drill::last_drill;

/// etcd's own default.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// The kubelet makes this pair of files once, for a year, and never renews it.
pub(super) const KUBELET_SERVING: &str = "/var/lib/kubelet/pki/kubelet";

/// With `serverTLSBootstrap`, the kubelet serves this file instead, and rotates it.
const KUBELET_ROTATED_SERVING: &str = "/var/lib/kubelet/pki/kubelet-server-current.pem";

#[derive(Debug, Default)]
pub(super) struct HostFacts {
    pub(super) drill: Option<JobRun>,
    /// Its member's name and quota.
    pub(super) quota: Option<(String, u64)>,
    /// The data of removed members.
    pub(super) old_data: Vec<String>,
    /// The apiservers that a run has drained there.
    pub(super) drained: Vec<String>,
    /// When the self-signed certificate that its kubelet serves expires.
    pub(super) kubelet_serving_end: Option<Timestamp>,
}

pub(super) fn observe(
    spec: &Cluster,
    node: &Node,
    drill_metrics: &Path,
) -> Result<HostFacts, FileError> {
    let metrics = if_readable(node.read(drill_metrics))?
        .flatten()
        .unwrap_or_default();
    let drill = last_drill(&MetricValues::parse(&String::from_utf8_lossy(&metrics)))
        .map(|(at, succeeded)| JobRun { at, succeeded });
    let Some(member) = spec.member(&node.name) else {
        return Ok(HostFacts {
            drill,
            ..HostFacts::default()
        });
    };
    let setup = EtcdSetup::read(spec, member, node)?.filter(|it| !it.settings.is_empty());
    let data_dir = setup
        .as_ref()
        .and_then(|it| it.file("data-dir"))
        .unwrap_or(&spec.etcd.data_dir);
    let old = files::list(node.path(data_dir))?
        .into_iter()
        .filter(|it| it.starts_with(REMOVED));
    let quota = setup.as_ref().and_then(|it| {
        match it.settings.get("quota-backend-bytes").map(String::as_str) {
            None | Some("0") => Some(DEFAULT_QUOTA),
            Some(text) => text.parse().ok(),
        }
    });
    Ok(HostFacts {
        drill,
        quota: quota.map(|it| (member.etcd_name().to_owned(), it)),
        old_data: old
            .map(|it| data_dir.join(it).display().to_string())
            .collect(),
        drained: files::list(node.path(SetDrained::MARKS))?,
        kubelet_serving_end: kubelet_serving_end(node)?,
    })
}

fn kubelet_serving_end(node: &Node) -> Result<Option<Timestamp>, FileError> {
    let path = format!("{KUBELET_SERVING}.crt");
    let Some(pem) = if_readable(node.read(Path::new(&path)))?.flatten() else {
        return Ok(None);
    };
    if stat::is_file(node.path(KUBELET_ROTATED_SERVING))? {
        return Ok(None);
    }
    Ok(first_certificate(&pem).ok().map(|facts| facts.not_after))
}
