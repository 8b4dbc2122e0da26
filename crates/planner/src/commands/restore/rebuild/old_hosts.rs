//! Makes sure that no master or member of the lost cluster still serves.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_inventory::rebuilding::{FormerPort, TcpProbeResult};
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{Host, MemberSpec, PeerUrl, Refusal, RefusalId, advice, some_of};

use super::RebuildRequest;
use super::cluster_file::former_members;

/// Returns the ports of every former host that the rebuild does not use.
pub fn former_ports(request: &RebuildRequest) -> Vec<FormerPort> {
    let spec = &request.spec;
    let record = request.details.record.as_ref();
    let former = &former_members(&request.backup, spec.topology);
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
    let of_host = |(address, name): (IpAddr, String)| {
        ports.map(|(port, program)| FormerPort {
            host: name.clone(),
            address,
            port,
            program,
        })
    };
    hosts.into_iter().flat_map(of_host).collect()
}

/// Returns a warning if some of those hosts can't be reached at all, because they may only be cut off.
///
/// # Errors
/// One of them accepts a connection.
pub fn ensure_silent(answers: &[(FormerPort, TcpProbeResult)]) -> Result<Option<String>, Refusal> {
    let mut unreachable = Vec::new();
    for (
        FormerPort {
            host,
            address,
            port,
            program,
        },
        answer,
    ) in answers
    {
        if *answer == TcpProbeResult::Open {
            let what = format!("{program} answers at port {port} of {host} ({address})");
            let fix = advice!(
                "if {host} is to go, switch it off; otherwise keep it in the cluster file, and \
                 run {}, which may lose nothing",
                WorkflowRequest::recover()
            );
            return Err(Refusal::new(RefusalId::OldMasterServes, what, fix));
        }
        if *answer != TcpProbeResult::Refused && !unreachable.contains(&host.as_str()) {
            unreachable.push(host.as_str());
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
