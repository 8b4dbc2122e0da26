//! Sends requests from a node: to the API by the way that the node uses, and to its own components.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use etcdha_clients::apiserver::{ApiAccess, NotReady, component_health, readiness};
use etcdha_engine::load_credentials;
use etcdha_host::Hosts;
use etcdha_host::files::FileError;
use etcdha_host::probe::{self, ProbeRequest};
use etcdha_inventory::control_plane::ELECTED;
use etcdha_inventory::matching::endpoint_owner;
use etcdha_inventory::programs::{ApiRequest, FrozenProcess, RequestFailure, RunningComponent};
use etcdha_manifest::kubeadm::server_of;
use etcdha_model::{Endpoint, Host, file_text};
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::{CredentialFiles, KUBELET_CONF};
use futures_util::future::join_all;
use zeroize::Zeroizing;

use super::Subject;
use crate::hosts::kubelet;

/// A component answers its health checks within this many seconds of its start.
const START_SECONDS: u64 = 15;

/// A request that fails faster than this is sent again, because a balancer may just have lost a server.
const QUICK_FAILURE: Duration = Duration::from_secs(1);

type Components = BTreeMap<String, RunningComponent>;

pub(super) async fn send_all(
    subject: &Subject<'_>,
    frozen: &[FrozenProcess],
    timeout: Duration,
) -> Result<(Vec<ApiRequest>, Components), FileError> {
    let node = &subject.node;
    let Some(hosts) = Hosts::as_seen_from(&node.host) else {
        return Ok(Default::default());
    };
    // These calls block, so they come before any request with a timeout.
    let ways = ways_to_api(subject, &hosts, timeout)?;
    let mut running = Vec::new();
    for component in ELECTED.iter().filter(|_| !subject.member.is_worker()) {
        let process = node.processes(component.name)?.pop();
        let process = process.filter(|it| it.age_seconds >= Some(START_SECONDS));
        let process = process.filter(|it| frozen.iter().all(|frozen| frozen.pid != it.pid));
        running.extend(process.map(|process| (component, process)));
    }
    let components = running.iter().map(async |(component, process)| {
        let health = component_health(&hosts, &process.argv, component.port, timeout).await;
        let (pid, started) = (process.pid, process.started);
        (
            component.name.to_owned(),
            RunningComponent {
                pid,
                started,
                health,
            },
        )
    });
    let answers = ways.iter().map(|(_, access)| ask(access));
    let (answers, components) = tokio::join!(join_all(answers), join_all(components));

    let mut requests = Vec::new();
    for ((server, _), answer) in ways.into_iter().zip(answers) {
        let result = match answer {
            Ok(()) => Ok(()),
            // Its kubelet may take another way than this request has.
            Err(_) if !kubelet::observe(node)?.proxy_variables.is_empty() => continue,
            Err(why) => Err(classify(subject, &server, why)?),
        };
        requests.push(ApiRequest { server, result });
    }
    Ok((requests, components.into_iter().collect()))
}

/// A master's kubelet may use its own apiserver, while kube-proxy and kubectl use the endpoint.
fn ways_to_api(
    subject: &Subject<'_>,
    hosts: &Hosts,
    timeout: Duration,
) -> Result<Vec<(Endpoint, ApiAccess)>, FileError> {
    let Subject { spec, node, .. } = subject;
    let mut ways: Vec<(Endpoint, ApiAccess)> = Vec::new();
    for path in [KUBELET_CONF, ADMIN_CONF] {
        let bytes = Zeroizing::new(node.read(Path::new(path))?.unwrap_or_default());
        let text = Zeroizing::new(file_text(&bytes));
        let is_special = ["tls-server-name", "proxy-url"]
            .iter()
            .any(|field| text.contains(field));
        let Some(server) = server_of(&bytes).ok().filter(|_| !is_special) else {
            continue;
        };
        // A host that is down has cost one timeout already, and has a finding of its own.
        let is_down = endpoint_owner(spec, &server)
            .is_some_and(|owner| spec.host(owner).login_error().is_some());
        let files = CredentialFiles::Kubeconfig {
            on: node.name.to_string(),
            path: path.into(),
        };
        if let Ok(credentials) = load_credentials(&files, std::slice::from_ref(node))
            && !is_down
            && ways.iter().all(|(known, _)| *known != server)
        {
            let access = ApiAccess {
                url: (&server).into(),
                hosts: hosts.clone(),
                credentials,
                timeout,
            };
            ways.push((server, access));
        }
    }
    Ok(ways)
}

async fn ask(access: &ApiAccess) -> Result<(), NotReady> {
    let begin = Instant::now();
    match readiness(access).await {
        Err(_) if begin.elapsed() < QUICK_FAILURE => {
            tokio::time::sleep(QUICK_FAILURE / 2).await;
            readiness(access).await
        }
        answer => answer,
    }
}

fn classify(
    subject: &Subject<'_>,
    server: &Endpoint,
    NotReady { status, why }: NotReady,
) -> Result<RequestFailure, FileError> {
    match status {
        Some(401) => return Ok(RequestFailure::Rejected(why)),
        Some(500..) => return Ok(RequestFailure::Unready(why)),
        _ => {}
    }
    if let Host::Dns(name) = &server.host {
        let request = ProbeRequest {
            names: vec![name.clone()],
            name_timeout: Some(QUICK_FAILURE),
            ..ProbeRequest::default()
        };
        if probe::run(&subject.node.host, &request)?
            .names
            .iter()
            .all(Vec::is_empty)
        {
            return Ok(RequestFailure::Unresolved);
        }
    }
    Ok(RequestFailure::Failed(why))
}
