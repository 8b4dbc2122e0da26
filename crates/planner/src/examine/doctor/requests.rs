//! The rule of `doctor` for the request that each node has sent to the API, by the way that it uses.

use std::collections::BTreeMap;

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::endpoint_owner;
use etcdha_inventory::programs::{RequestFailure, ServiceRole};
use etcdha_model::{ClusterSpec, Endpoint, some_of};

use crate::damage::TriedNode;
use crate::examine::connection_error::{ConnectionError, add_to_certificates};
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::request::{FrontEndRequest, Query};

pub(super) fn failed_requests(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let mut by_server: BTreeMap<&Endpoint, Vec<_>> = BTreeMap::new();
    let rows = inventory.apiserver_rows();
    // With a front end, the endpoint's name leads a master to its own apiserver.
    let uses_unready_apiserver = |node: &TriedNode<'_>| {
        spec.frontend.vip.is_some()
            && rows.iter().any(|row| {
                row.node == node.name().as_str() && !row.pod.is_absent() && row.ready.is_err()
            })
    };
    for node in TriedNode::all(inventory).filter(|node| !uses_unready_apiserver(node)) {
        for request in &node.health.requests {
            by_server
                .entry(&request.server)
                .or_default()
                .push((node, request.result.as_ref().err()));
        }
    }
    let mut findings = Vec::new();
    for (server, results) in by_server {
        // An apiserver that is not ready has a finding of its own.
        let owner = endpoint_owner(spec, server);
        let mut behind = rows
            .iter()
            .filter(|row| owner.is_none_or(|it| it.name.as_str() == row.node));
        let failed = Vec::from_iter(
            results
                .iter()
                .filter_map(|(node, why)| Some((node, (*why)?))),
        );
        let Some((first, why)) = failed
            .first()
            .filter(|_| behind.any(|row| row.ready.is_ok()))
        else {
            continue;
        };
        let names = some_of(failed.iter().map(|(node, _)| node.name().as_str()));
        let working = working_nodes(&results).filter(|_| owner.is_none());
        let is_reached = match why {
            RequestFailure::Unresolved => false,
            RequestFailure::Rejected(_) | RequestFailure::Unready(_) => true,
            RequestFailure::Failed(why) => ConnectionError::of(why) == ConnectionError::OtherName,
        };
        let (why, action) = explain(why, &names, server, owner.is_some() || working.is_some());
        let proof = working.map_or_else(
            || "an apiserver is ready".to_owned(),
            |others| format!("{others} can"),
        );
        let message = format!("{names} can't use the API at {server}, although {proof}: {why}");
        let mut finding = Finding::new(FindingId::EndpointFails, message);
        let is_front_end =
            spec.frontend.vip.is_some() && spec.control_plane_endpoint().as_ref() == Some(server);
        finding.fix = Some(if is_front_end && !is_reached {
            Fix::request(FrontEndRequest::INSTALL)
        } else {
            action
        });
        if failed.len() == results.len() && owner.is_none() {
            finding.danger = Danger::Critical;
        } else if failed.len() == 1 {
            finding = finding.on(first.name().as_str());
        }
        findings.push(finding);
    }
    findings
}

/// Names the nodes whose requests have succeeded. Those that run a balancer come first, because a
/// firewall there lets only themselves through.
fn working_nodes(results: &[(TriedNode<'_>, Option<&RequestFailure>)]) -> Option<String> {
    let mut nodes = Vec::from_iter(
        results
            .iter()
            .filter(|(_, why)| why.is_none())
            .map(|(node, _)| node),
    );
    nodes.sort_by_key(|node| {
        node.health
            .services
            .iter()
            .all(|it| it.role != ServiceRole::Balancer)
    });
    (!nodes.is_empty()).then(|| some_of(nodes.iter().map(|node| node.name().as_str())))
}

/// Returns the reason and the advice. `is_served` is true if the server is known to answer others.
fn explain(why: &RequestFailure, names: &str, server: &Endpoint, is_served: bool) -> (String, Fix) {
    let host = &server.host;
    let why = match why {
        RequestFailure::Unresolved => {
            let action =
                format!("on {names}, give {host} its address again, in DNS or in /etc/hosts");
            return (format!("{host} does not resolve there"), action.into());
        }
        // The way is open, so neither a balancer nor a firewall is to blame.
        RequestFailure::Rejected(why) => {
            let action = format!(
                "the apiserver rejects their certificates. It takes a minute to read a CA file that was put back; if this lasts, see {}",
                Query::CheckCertificates
            );
            return (why.clone(), action.into());
        }
        RequestFailure::Unready(why) => {
            let action = "the request has reached an apiserver that was not ready. Check again; if \
                          this lasts, have the load balancer check /readyz";
            return (why.clone(), Fix::action(action));
        }
        RequestFailure::Failed(why) => why,
    };
    let fix = match ConnectionError::of(why) {
        ConnectionError::OtherName => add_to_certificates(host),
        ConnectionError::Untrusted => Fix::action(format!(
            "on {names}, see that {host} leads to this cluster's apiservers, and through no proxy \
             that has its own certificate"
        )),
        _ if is_served => format!("let {names} reach {server}: check firewalls and routes").into(),
        _ => Fix::action(format!(
            "bring back the load balancer or the virtual address at {server}, and let {names} reach it"
        )),
    };
    (why.clone(), fix)
}
