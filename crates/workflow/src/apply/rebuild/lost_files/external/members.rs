//! A host of an external etcd, with the way to its files.

use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_model::MemberSpec;
use etcdha_planner::loss::lost_files::ExternalMember;

use crate::Cluster;

pub(super) struct Member {
    pub(super) spec: MemberSpec,
    pub(super) node: Node,
    /// It is `None` if its manifest, or a file of its service, is lost.
    pub(super) setup: Option<EtcdSetup>,
    pub(super) has_database: bool,
    /// True if an unfinished run has begun to repair it.
    pub(super) is_continued: bool,
}

impl Member {
    pub(super) fn new(spec: &Cluster, found: &ExternalMember) -> Self {
        Self {
            spec: found.member.clone(),
            node: spec.node(&found.member),
            setup: found.setup.clone(),
            has_database: found.has_data,
            is_continued: found.is_continued,
        }
    }
}
