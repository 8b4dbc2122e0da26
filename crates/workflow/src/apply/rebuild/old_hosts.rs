//! Makes sure that no master or member of the lost cluster still serves.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_host::tcp::{TcpProbeResult, probe};
use etcdha_model::{Host, MemberSpec, PeerUrl, RefusalId, some_of};
use futures_util::future::join_all;

use crate::Refusal;
use crate::apply::ApplyRequest;

/// Tries the ports of every former host that the rebuild does not use. Returns a warning if some
/// can't be reached at all, because those may only be cut off.
///
/// # Errors
/// One of them accepts a connection.
pub(super) async fn ensure_silent(
    request: &ApplyRequest,
    former: &[MemberSpec],
    record: Option<&SnapshotRecord>,
) -> Result<Option<String>, Refusal> {
    let spec = &request.spec;
    let mut hosts: BTreeMap<IpAddr, String> = BTreeMap::new();
    for member in record.iter().flat_map(|record| &record.cluster.members) {
        for url in member
            .peer_urls
            .iter()
            .filter_map(|url| url.parse::<PeerUrl>().ok())
        {
            if let Host::Ip(address) = url.0.host {
                hosts.insert(address, member.name.clone());
            }
        }
    }
    let absent = spec.absent.iter().filter(|member| !member.is_worker());
    hosts.extend(
        absent
            .chain(former)
            .map(|it| (it.address, it.name.to_string())),
    );
    let is_used = |address| {
        spec.members
            .iter()
            .flat_map(MemberSpec::addresses)
            .any(|it| it == address)
    };
    hosts.retain(|address, _| !address.is_loopback() && !is_used(*address));
    let any_host = || Host::Ip([0, 0, 0, 0].into());
    let ports = [
        (spec.apiserver.port, "an apiserver"),
        (spec.etcd.client_url(any_host()).0.port, "etcd"),
        (spec.etcd.peer_url(any_host()).0.port, "etcd"),
    ];
    let tries = hosts.iter().flat_map(|host| ports.map(|port| (host, port)));
    let answers = tries.map(|((address, name), (port, program))| async move {
        let answer = probe(&spec.hosts, *address, port, request.access.timeout).await;
        (
            name.as_str(),
            format!("{program} answers at port {port} of {name} ({address})"),
            answer,
        )
    });
    let mut unreachable = Vec::new();
    for (name, what, answer) in join_all(answers).await {
        if answer == TcpProbeResult::Open {
            let fix = format!(
                "if {name} is to go, switch it off; otherwise keep it in the cluster file, and run \
                 etcdha recover, which may lose nothing"
            );
            return Err(Refusal::new(RefusalId::OldMasterServes, what, fix));
        }
        if answer != TcpProbeResult::Refused && !unreachable.contains(&name) {
            unreachable.push(name);
        }
    }
    Ok((!unreachable.is_empty()).then(|| {
        format!(
            "These old hosts can't be reached: {}. Make sure that they stay off, because they \
             would serve the old data.",
            some_of(unreachable)
        )
    }))
}
