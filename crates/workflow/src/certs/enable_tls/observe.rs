//! Collects the facts for `certs enable-tls`. Read-only.

use etcdha_clients::etcd::{ClusterAccess, MemberView};
use etcdha_host::node::{Account, service_file};
use etcdha_host::tls_probe;
use etcdha_inventory::EtcdSetup;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{EtcdUrl, EtcdVersion, MemberSpec, NodeName, Scheme};
use etcdha_planner::guards::releases::releases;
use etcdha_planner::rolling::{Member, RollingCluster};

use super::EnableTlsRequest;
use crate::apiserver::nodes::{FoundManifest, find_manifest};
use crate::config::writable::ensure_writable;
use crate::node::files::operator_node;
use crate::{Cluster, ObserveError, Refusal, maintenance, node};

/// The input of the planner.
#[derive(Debug)]
pub struct Observed {
    /// The nodes that need certificates: members, and those with an apiserver.
    pub nodes: Vec<NodeName>,
    pub(super) cluster: RollingCluster,
    pub(super) members: Vec<ObservedMember>,
    /// The nodes whose apiservers reach etcd without TLS.
    pub(super) plain_apiservers: Vec<NodeName>,
    pub(super) cluster_file: ServiceFile,
    /// The refusal to edit the cluster file, if this user can't.
    pub(super) may_edit: Result<(), Refusal>,
}

impl Observed {
    /// Whether clients can use TLS before the last round. If etcd 3.4.23 is to serve both ways on one
    /// port, some of its starts leave the plain side broken. 3.5.16 is the oldest release that was seen
    /// to work.
    pub fn can_serve_both(&self) -> bool {
        let is_recent = releases(&self.cluster.view)
            .first()
            .is_some_and(|it| *it >= EtcdVersion::new(3, 5, 16));
        is_recent || self.members.iter().all(|it| it.has_client_tls)
    }
}

#[derive(Clone, Debug)]
pub(super) struct ObservedMember {
    pub(super) spec: MemberSpec,
    pub(super) listed: MemberView,
    pub(super) setup: EtcdSetup,
    /// Its manifest or unit.
    pub(super) file: ServiceFile,
    /// The user of its service.
    pub(super) account: Option<Account>,
    pub(super) has_client_tls: bool,
    pub(super) has_peer_tls: bool,
}

/// Observes the cluster, each member's files, and which of its ports speak TLS.
pub async fn observe(
    request: &EnableTlsRequest,
    access: &ClusterAccess,
) -> Result<Observed, ObserveError> {
    let spec = &request.rolling.spec;
    let cluster = maintenance::observe(&request.rolling, access).await?;
    let mut members = Vec::new();
    for listed in &cluster.members {
        members.push(member(spec, listed, access).await?);
    }
    let mut nodes: Vec<_> = members.iter().map(|it| it.spec.name.clone()).collect();
    let mut plain_apiservers = Vec::new();
    node::identity::ensure(spec, spec.control_planes())?;
    for master in spec.control_planes() {
        if let FoundManifest::One(manifest) = find_manifest(&spec.node(master), master, spec)? {
            nodes.push(master.name.clone());
            let is_plain = manifest
                .settings
                .etcd
                .dial
                .iter()
                .any(|it| it.0.scheme == Scheme::Http);
            plain_apiservers.extend(is_plain.then(|| master.name.clone()));
        }
    }
    let cluster_file = service_file(&operator_node(), &request.file)?.unwrap_or_default();
    Ok(Observed {
        nodes,
        cluster,
        members,
        plain_apiservers,
        cluster_file,
        may_edit: ensure_writable(&request.file),
    })
}

async fn member(
    spec: &Cluster,
    found: &Member,
    access: &ClusterAccess,
) -> Result<ObservedMember, ObserveError> {
    let member = &found.spec;
    let host = found.host()?.clone();
    let node = spec.node(member);
    let setup = host.setup;
    let has_tls = async |url: EtcdUrl| {
        tls_probe::probe(&spec.hosts, &url.host, url.port, access.timeout)
            .await
            .is_ok()
    };
    let user = setup
        .service
        .as_ref()
        .and_then(|it| it.service.user.as_ref());
    Ok(ObservedMember {
        spec: member.clone(),
        listed: found.listed.clone(),
        file: host.file,
        account: user.map(|it| node.account(it)).transpose()?.flatten(),
        has_client_tls: has_tls(spec.client_url(member).0).await,
        has_peer_tls: has_tls(spec.peer_url(member).0).await,
        setup,
    })
}
