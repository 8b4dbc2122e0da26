//! Probes a virtual address the way clients on this node use it, often enough to reach every
//! server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use etcdha_balancer::dataplane::{VipProbeResult, probe_vip};
use etcdha_host::http::keep_alive::{RequestErrorKind, TlsTrust};
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{Frontend, ServiceKey, Severity};
use tokio::task::JoinSet;

use super::check::Finding;
use super::rule::Rule;

/// Requests per server of a virtual address; more than one, because other clients take turns too.
const REQUESTS_PER_SERVER: usize = 2;
/// The maximum number of requests per virtual address.
const MAX_REQUESTS: usize = 16;

/// Sends requests through all virtual addresses, and returns the results.
pub(super) async fn probe_repeatedly(
    frontend: &Frontend,
    trust: &TlsTrust,
    timeout: Duration,
) -> Vec<(ServiceKey, VipProbeResult)> {
    let mut requests = JoinSet::new();
    for service in frontend.services.values() {
        let count = (service.servers.len() * REQUESTS_PER_SERVER).clamp(1, MAX_REQUESTS);
        for _ in 0..count {
            let (key, trust, path) = (service.key, trust.clone(), frontend.probe.path.clone());
            requests.spawn(async move {
                let result = probe_vip(key, &trust, &path, timeout).await;
                (key, result)
            });
        }
    }
    requests.join_all().await
}

/// Turns the probe results into findings, one per cause. `ready` holds the servers that are healthy
/// when probed directly.
pub(super) fn findings(
    frontend: &Frontend,
    results: &[(ServiceKey, VipProbeResult)],
    ready: &BTreeSet<SocketAddr>,
) -> Vec<Finding> {
    let mut found = BTreeMap::new();
    for (key, result) in results {
        let Some(service) = frontend.services.get(key) else {
            continue;
        };
        let known: BTreeSet<_> = service.servers.keys().copied().collect();
        let own_ready = ready.intersection(&known).copied().collect();
        let (blamed, finding) = match (result.failure_cause(&known, &own_ready), &result.response) {
            (Some(blame), _) => {
                let text = format!("virtual address {key}: {}", blame.text);
                (blame.server, error(Rule::VipUnreachable, text, &remedy()))
            }
            // A server that gives a bad response gets its own finding.
            (None, Ok(_)) => continue,
            (None, Err(failure)) => {
                let finding = match failure.kind {
                    RequestErrorKind::Tls => tls_finding(frontend, *key, &failure.text),
                    RequestErrorKind::Unresponsive | RequestErrorKind::Broken => error(
                        Rule::VipSilent,
                        format!(
                            "virtual address {key} gives no answer to {}: {failure}",
                            frontend.probe.path
                        ),
                        "check the apiservers",
                    ),
                    _ => error(
                        Rule::VipUnreachable,
                        format!("virtual address {key}: {failure}"),
                        &format!("{} shows what the kernel holds", FrontEndRequest::Status),
                    ),
                };
                (None, finding)
            }
        };
        found.entry((*key, blamed, finding.rule)).or_insert(finding);
    }
    found.into_values().collect()
}

fn remedy() -> String {
    format!(
        "correct what is named; {} shows what the kernel holds",
        FrontEndRequest::Status
    )
}

fn error(rule: Rule, message: String, fix: &str) -> Finding {
    Finding {
        rule,
        severity: Severity::Error,
        location: (),
        message,
        fix: fix.to_owned(),
    }
}

/// Reports apiservers whose certificate is for a different name. Without a configured server name,
/// the virtual address itself is expected.
fn tls_finding(frontend: &Frontend, key: ServiceKey, why: &str) -> Finding {
    if frontend.probe.trust.server_name.is_some() {
        let message = format!(
            "virtual address {key} gives no answer to {}: {why}",
            frontend.probe.path
        );
        let fix =
            "check the apiserver, and whether its certificate covers the name that clients use";
        return error(Rule::VipSilent, message, fix);
    }
    Finding {
        rule: Rule::VipNotCertified,
        severity: Severity::Warning, location: (),
        message: format!("apiservers behind {key} have no valid certificate for that address: {why}"),
        fix: "clients that use the address itself need it in the apiservers' certificates; for those that use a name, set \
              probe.serverName to it"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use etcdha_host::http::keep_alive::RequestError;
    use etcdha_model::{RealServer, Settings, VirtualService};

    use super::*;

    #[test]
    fn each_cause_is_reported_once() {
        let key = ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port: 6443,
        };
        let server = |number: u8| SocketAddr::from(([10, 0, 0, number], 6443));
        let real = RealServer {
            weight: 1,
            forward: Default::default(),
        };
        let service = VirtualService {
            key,
            settings: Settings::default(),
            servers: [1, 2].map(|number| (server(number), real)).into(),
        };
        let frontend = Frontend {
            services: [(key, service)].into(),
            ..Frontend::default()
        };
        let late = || {
            Err(RequestError::new(
                RequestErrorKind::Timeout,
                "no answer within 1s",
            ))
        };
        let results = [
            (Ok(200), Some(server(1))),
            (late(), Some(server(2))),
            (late(), Some(server(2))),
            (Ok(404), Some(server(9))),
            (Ok(500), Some(server(1))),
        ];
        let results = results.map(|(answer, server)| {
            (
                key,
                VipProbeResult {
                    response: answer,
                    server,
                },
            )
        });
        let messages = |ready: &[u8]| {
            let ready = ready.iter().map(|it| server(*it)).collect();
            let found = findings(&frontend, &results, &ready);
            found.into_iter().map(|it| it.message).collect::<Vec<_>>()
        };
        let [late, foreign] = &messages(&[1, 2])[..] else {
            panic!("{:?}", messages(&[1, 2]))
        };
        assert!(
            late.contains("10.0.0.2:6443 answers when it is asked directly"),
            "{late}"
        );
        assert!(
            foreign.contains("10.0.0.9:6443, which is not one of its servers"),
            "{foreign}"
        );
        // A server that is down anyway is not blamed on the virtual address.
        assert!(
            !messages(&[1])
                .iter()
                .any(|it| it.contains("asked directly"))
        );
    }
}
