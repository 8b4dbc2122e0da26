//! The rules of `doctor` for the services and processes of a node, its disks, and its way to the API.

use std::collections::BTreeMap;

use etcdha_inventory::Inventory;
use etcdha_inventory::matching::{endpoint_owner, is_listed_as};
use etcdha_inventory::programs::{RequestFailure, Service, ServiceRole, ServiceState};
use etcdha_model::{ClusterSpec, Endpoint, Role, bytes, some_of};

use super::Examination;
use crate::Request;
use crate::damage::TriedNode;
use crate::damage::programs::{ensure_harmless_start, stuck_components, unless_written};
use crate::examine::diagnose::SEGMENT_BYTES;
use crate::findings::{Danger, Finding, FindingId, Fix, Layer};
use crate::request::{AddRequest, FrontEndRequest, Query, RemoveRequest, WorkflowRequest};

impl Examination {
    pub(super) fn add_programs(&mut self, inventory: &Inventory, spec: &ClusterSpec) {
        for node in TriedNode::all(inventory) {
            let services = node.health.services.iter();
            let mut found =
                Vec::from_iter(services.filter_map(|it| of_service(inventory, node, it)));
            found.extend(frozen(node));
            found.extend(full_disk(node));
            found.extend(not_set_up(inventory, spec, node));
            for (program, _, why) in stuck_components(inventory, node) {
                let message = format!("{}: {program} runs, but does not work: {why}", node.name());
                let finding = Finding::new(FindingId::ComponentStuck, message).about(program);
                found.push(finding.with_request(Request::repair_of(node.name())));
            }
            self.findings
                .extend(found.into_iter().map(|it| it.on(node.name().as_str())));
        }
        self.findings.extend(failed_requests(inventory, spec));
        self.findings.extend(never_started(inventory, spec));
    }
}

fn of_service(inventory: &Inventory, node: TriedNode<'_>, service: &Service) -> Option<Finding> {
    let (name, unit) = (node.name(), &service.name);
    let repair = Fix::request(Request::repair_of(name));
    let finding = match &service.state {
        // The diagnosis of a member knows more than systemd does, such as whether its data is sound.
        ServiceState::Stopped | ServiceState::Exits { .. } if service.role == ServiceRole::Etcd => {
            return None;
        }
        ServiceState::Stopped => {
            let (obstacle, fix) = match ensure_harmless_start(inventory, node, service) {
                Ok(()) => (String::new(), repair),
                Err(refusal) => (
                    format!(", and must not start yet: {}", refusal.what),
                    refusal.advice(),
                ),
            };
            Finding::new(
                FindingId::ServiceStopped,
                format!("{name}: {unit} is stopped{obstacle}"),
            )
            .with_fix(fix)
        }
        ServiceState::Frozen => Finding::new(
            FindingId::ProgramFrozen,
            format!("{name}: systemd has frozen {unit}"),
        )
        .with_fix(repair),
        ServiceState::Exits { message, culprit } => {
            let action = match culprit {
                Some(file) => format!("on {name}, correct that in {}", file.display()),
                None => format!("on {name}, correct that; more is in journalctl -u {unit}"),
            };
            Finding::new(
                FindingId::ServiceExits,
                format!("{name}: {unit} exits with: {message}"),
            )
            .with_fix(repair.after(action))
        }
        ServiceState::Runs if !service.starts_at_boot => {
            let message =
                format!("{name}: {unit} is not enabled, so it would not start after a reboot");
            return Some(Finding::new(FindingId::ServiceDisabled, message).with_fix(repair));
        }
        ServiceState::Runs => return None,
    };
    let layer = if service.role == ServiceRole::Etcd {
        Layer::Etcd
    } else {
        Layer::of_program(unit)
    };
    Some(finding.in_layer(layer))
}

fn frozen(node: TriedNode<'_>) -> Vec<Finding> {
    let mut by_program: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for process in &node.health.frozen {
        by_program
            .entry(&process.program)
            .or_default()
            .push(process.pid.to_string());
    }
    let findings = by_program.into_iter().map(|(program, ids)| {
        let message = format!(
            "{}: {program} is frozen, because a signal has stopped its process {}",
            node.name(),
            ids.join(" and ")
        );
        let finding =
            Finding::new(FindingId::ProgramFrozen, message).in_layer(Layer::of_program(program));
        finding.with_request(Request::repair_of(node.name()))
    });
    findings.collect()
}

fn full_disk(node: TriedNode<'_>) -> Option<Finding> {
    let data = node.host.data.known().filter(|data| data.has_log);
    let of_data =
        data.and_then(|data| Some((data.path.display().to_string(), *data.free_bytes.known()?)));
    let of_kubelet = node
        .health
        .free_bytes
        .map(|free| ("/var/lib/kubelet".to_owned(), free));
    let (path, free) = of_data
        .into_iter()
        .chain(of_kubelet)
        .find(|(_, free)| *free < SEGMENT_BYTES)?;
    let name = node.name();
    let finding = Finding::new(
        FindingId::DiskFull,
        format!("{name}: the disk of {path} is full ({} free)", bytes(free)),
    );
    Some(
        finding
            .with_fix(format!("free up space on {name}"))
            .with_request(Request::repair_of(name)),
    )
}

/// The cluster file may be ahead of the cluster, so only a Node or a manifest shows that a host was set up once.
fn not_set_up(inventory: &Inventory, spec: &ClusterSpec, node: TriedNode<'_>) -> Option<Finding> {
    let name = node.name();
    let is_registered = node
        .is_registered(inventory)
        .filter(|_| !inventory.has_unfinished_run())?;
    let has_apiserver = node.has_control_plane();
    // The label is the last step of a join.
    let is_unlabelled = inventory
        .control_plane
        .known()?
        .unlabelled_masters
        .contains(name);
    if !is_registered || is_unlabelled {
        let message = format!(
            "{name} has the manifests of a master, but is not set up, as after a kubeadm join that has failed"
        );
        let finding =
            Finding::new(FindingId::NodeNotSetUp, message).with_request(WorkflowRequest::Apply);
        let mut voters = inventory.etcd.known()?.voters();
        let lacks_vote = node.member.roles.contains(&Role::Etcd)
            && !voters.any(|it| is_listed_as(spec, node.member, it));
        let is_half_joined = has_apiserver && (!node.health.has_joined || lacks_vote);
        return (is_half_joined && node.health.has_systemd).then_some(finding);
    }
    let has_kubelet = node
        .health
        .services
        .iter()
        .any(|it| it.role == ServiceRole::Kubelet);
    if !node.health.has_joined && node.health.has_systemd && !has_kubelet {
        let message = format!(
            "{name} has a Node, but its host is not set up, as after kubeadm reset or a new installation"
        );
        return Some(
            Finding::new(FindingId::NodeNotSetUp, message)
                .with_fix(set_up_again(inventory, spec, node)),
        );
    }
    let view = inventory.etcd.known().filter(|view| view.has_quorum)?;
    let is_listed = view
        .members
        .iter()
        .any(|it| is_listed_as(spec, node.member, it))
        || view.foreign().next().is_some();

    (node.member.roles.contains(&Role::Etcd) && has_apiserver && !is_listed).then(|| {
        let message = format!("{name} is a master, but etcd does not list its member");
        let add = Request::Add(AddRequest::new(vec![name.clone()]));
        Finding::new(FindingId::MemberRemoved, message).with_fix(clean_up(node).followed_by(add))
    })
}

/// The removal stops what is left of a member that has left, and sets its data aside.
fn clean_up(node: TriedNode<'_>) -> Fix {
    Fix::request(Request::Remove(RemoveRequest {
        keep_apiservers: true,
        ..RemoveRequest::new(node.name())
    }))
}

/// `kubeadm reset` removes the member while the kubelet still runs, so etcd may have filled its directory again.
fn set_up_again(inventory: &Inventory, spec: &ClusterSpec, node: TriedNode<'_>) -> Fix {
    let view = inventory.etcd.known().filter(|view| view.has_quorum);
    let has_left = view.is_some_and(|view| {
        !view
            .members
            .iter()
            .any(|it| is_listed_as(spec, node.member, it))
    });
    let data = node
        .host
        .data
        .known()
        .filter(|data| has_left && (data.has_log || data.has_remains));
    let Some(data) = data else {
        return Fix::request(WorkflowRequest::Apply);
    };
    let fix = clean_up(node).followed_by(WorkflowRequest::Apply);
    if data.has_log {
        unless_written(node.host, fix)
    } else {
        fix
    }
}

/// An entry that has never started has no data, so its removal loses nothing.
fn never_started(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let view = inventory
        .etcd
        .known()
        .filter(|view| view.has_quorum && !inventory.has_unfinished_run());
    let listed = view.iter().flat_map(|view| &view.members);
    let unstarted =
        listed.filter(|it| it.info.name.is_empty() && it.status.is_err() && !it.is_leftover());
    let undeclared = unstarted.filter(|it| {
        spec.members
            .iter()
            .all(|member| !is_listed_as(spec, member, it))
    });
    let findings = undeclared.map(|entry| {
        let (id, urls) = (
            entry.info.id,
            Vec::from_iter(entry.info.peer_urls.iter().map(ToString::to_string)),
        );
        let message = format!(
            "somebody has added the member {id} at {}, and it has never started",
            urls.join(", ")
        );
        Finding::new(FindingId::MemberNeverStarted, message)
            .with_request(Request::Remove(RemoveRequest::new(&id)))
    });
    findings.collect()
}

fn failed_requests(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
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
        let host = &server.host;
        let is_rejected = matches!(why, RequestFailure::Rejected(_));
        let (why, action) = match why {
            RequestFailure::Unresolved => (
                format!("{host} does not resolve there"),
                format!("on {names}, give {host} its address again, in DNS or in /etc/hosts"),
            ),
            // The way is open, so neither a balancer nor a firewall is to blame.
            RequestFailure::Rejected(why) => (
                why.clone(),
                format!(
                    "the apiserver rejects their certificates. It takes a minute to read a CA file that was put back; if this lasts, see {}",
                    Query::CheckCertificates
                ),
            ),
            RequestFailure::Failed(why) if owner.is_some() || working.is_some() => (
                why.clone(),
                format!("let {names} reach {server}: check firewalls and routes"),
            ),
            RequestFailure::Failed(why) => (
                why.clone(),
                format!(
                    "bring back the load balancer or the virtual address at {server}, and let {names} reach it"
                ),
            ),
        };
        let proof = working.map_or_else(
            || "an apiserver is ready".to_owned(),
            |others| format!("{others} can"),
        );
        let message = format!("{names} can't use the API at {server}, although {proof}: {why}");
        let mut finding = Finding::new(FindingId::EndpointFails, message);
        let is_front_end =
            spec.frontend.vip.is_some() && spec.control_plane_endpoint().as_ref() == Some(server);
        finding.fix = Some(if is_front_end && !is_rejected {
            Fix::request(FrontEndRequest::INSTALL)
        } else {
            Fix::action(action)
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
