//! Reads what a host of an external etcd still has. Read-only.

use etcdha_formats::datadir::DATABASE;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{stat, systemd};
use etcdha_inventory::EtcdSetup;
use etcdha_model::MemberSpec;

use crate::Cluster;
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::{etcd_service, identity};

pub(crate) struct Member {
    pub(super) spec: MemberSpec,
    pub(super) node: Node,
    /// It is `None` if its manifest, or a file of its service, is lost.
    pub(super) setup: Option<EtcdSetup>,
    pub(crate) has_database: bool,
    /// True if an unfinished run has begun to repair it.
    pub(super) is_continued: bool,
}

/// Returns `None` for a host that can't be reached, or on which etcdha may not start etcd.
pub(crate) fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    is_continued: bool,
) -> Result<Option<Member>, FileError> {
    let node = spec.node(member);
    let is_usable = node.host.can_run()
        && identity::ensure(spec, [member]).is_ok()
        && (spec.is_static_pod(member) || spec.etcd.service.manage)
        && systemd::is_controllable(&node.host)?;
    if !is_usable {
        return Ok(None);
    }
    let mut setup = read_setup(spec, member, &node)?.filter(|it| !it.lacks_config_file());
    if setup.as_ref().is_some_and(|it| it.unit.is_some())
        && let Some(found) = etcd_service::find(&node, &spec.etcd.service.unit)?
        && !found.missing_files.is_empty()
    {
        setup = None;
    }
    let database = match &setup {
        Some(setup) => setup.database(spec, &member.name),
        None => spec.data_dir(&member.name).join(DATABASE),
    };
    Ok(Some(Member {
        spec: member.clone(),
        has_database: stat::has_content(node.path(database))?,
        node,
        setup,
        is_continued,
    }))
}
