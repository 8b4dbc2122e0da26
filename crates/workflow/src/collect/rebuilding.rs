//! Reads the hosts on which a lost cluster is rebuilt.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::tcp::probe;
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::backup_files::{is_foreign_manifest, signer_in};
use etcdha_inventory::rebuilding::{FormerPort, KeptMaster, MemberDirectories, Rebuilding};
use etcdha_inventory::restoring::MemberTarget;
use etcdha_inventory::{Fact, Inventory, MANIFEST_DIR};
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{EtcdUrl, FileText, Host, NodeName, file_text};
use etcdha_planner::commands::restore::rebuild::{
    PathsToExamine, RebuildRequest, former_ports, member_restore, restored_members,
};
use etcdha_steps::OwnerIds;
use futures_util::future::join_all;

use crate::Cluster;
use crate::hosts::files::operator_node;
use crate::hosts::host_files::{examine, examine_with_processes};
use crate::snapshot::files::{needed_by, of_master};
use crate::snapshot::restore::{observe_dir, owner, reserve_space, writer_on};

/// Tries the ports at which the lost cluster used to serve.
pub(crate) async fn former_hosts(
    spec: &Cluster,
    request: &RebuildRequest,
    timeout: Duration,
) -> Vec<(FormerPort, TcpProbeResult)> {
    let tries = former_ports(request).into_iter().map(async |former| {
        let answer = probe(&spec.hosts, former.address, former.port, timeout).await;
        (former, answer)
    });
    join_all(tries).await
}

/// Examines these paths as they are now.
pub(crate) fn files(
    spec: &Cluster,
    inventory: &mut Inventory,
    paths: &PathsToExamine,
) -> Result<(), FileError> {
    inventory.operator.files = Fact::Known(examine(&operator_node(), &paths.on_operator)?);
    let hosts = paths
        .on_hosts
        .iter()
        .filter_map(|(name, paths)| Some((spec.member(name)?, paths)));
    let examined = parallel_map(hosts, |(member, paths)| {
        (
            &member.name,
            examine_with_processes(&spec.node(member), paths),
        )
    });
    for (name, files) in examined {
        if let Some(host) = inventory.host_mut(name) {
            host.files = Fact::Known(files?);
        }
    }
    Ok(())
}

/// Returns the texts of the manifests that are neither kubeadm's nor etcdha's.
pub(crate) fn foreign_manifests(node: &Node) -> Result<Vec<String>, FileError> {
    let directory = Path::new(MANIFEST_DIR);
    let mut texts = Vec::new();
    for name in node
        .manifests(directory)?
        .iter()
        .filter(|name| is_foreign_manifest(name))
    {
        texts.extend(
            node.read(&directory.join(name))?
                .map(|bytes| file_text(&bytes)),
        );
    }
    Ok(texts)
}

/// Reads the directories of the members that get the snapshot.
pub(crate) fn members(
    spec: &Cluster,
    request: &RebuildRequest,
    facts: &Rebuilding,
) -> Result<BTreeMap<NodeName, MemberDirectories>, FileError> {
    let mut members = BTreeMap::new();
    for member in restored_members(&request.spec) {
        let node = spec.node(member);
        let wanted = member_restore(request, member);
        let snapshot = Ok(facts.snapshot.clone());
        let mut data_dir = observe_dir(&node, &wanted.data_dir)?;
        reserve_space(&mut data_dir, &node.host, &snapshot);
        let wal_dir = wanted.wal_dir.as_deref();
        let target = MemberTarget {
            snapshot,
            owner: match facts.account_on(&member.name) {
                Some(account) => Ok(OwnerIds {
                    uid: account.uid,
                    gid: account.gid,
                }),
                None => owner(&node, &wanted.owner, &data_dir)?,
            },
            wal_dir: wal_dir.map(|path| observe_dir(&node, path)).transpose()?,
            data_dir,
            writer: writer_on(&node.host),
        };
        let log = wal_dir.map_or_else(|| wanted.data_dir.join("member/wal"), Path::to_owned);
        let mut cluster = None;
        if stat::exists(node.path(wanted.data_dir.join("member")))? {
            cluster = node.log_identity(&log)?.map(|(_, cluster)| cluster);
        }
        members.insert(member.name.clone(), MemberDirectories { target, cluster });
    }
    Ok(members)
}

/// Reads a master that stays, and tries those of its etcd servers that are not being rebuilt.
pub(crate) async fn kept_master(
    spec: &Cluster,
    node: &Node,
    apiserver: ComponentPod,
    manifest: FileText,
    timeout: Duration,
) -> Result<KeptMaster, FileError> {
    let mut other_servers = Vec::new();
    let servers = apiserver
        .flag("etcd-servers")
        .unwrap_or_default()
        .split(',');
    for url in servers.filter_map(|text| text.parse::<EtcdUrl>().ok()) {
        if let Host::Ip(address) = url.host
            && spec
                .etcd_members()
                .all(|member| spec.client_url(member).0 != url)
            && probe(&spec.hosts, address, url.port, timeout).await == TcpProbeResult::Open
        {
            other_servers.push(url);
        }
    }
    let etcd_ca = apiserver
        .flag("etcd-cafile")
        .map(|path| node.read(Path::new(path)));
    Ok(KeptMaster {
        etcd_signer: signer_in(etcd_ca.transpose()?.flatten().as_deref()),
        listed: of_master(node, &needed_by(node, None)?, None)?,
        apiserver,
        manifest,
        other_servers,
    })
}
