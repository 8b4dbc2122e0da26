//! Probes a virtual address as a client on this node would, and finds out which server got the
//! request.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use etcdha_host::files;
use etcdha_host::http::keep_alive::{RequestError, RequestErrorKind, TlsTrust};
use etcdha_host::http::once::get_once;
use etcdha_model::{ServiceKey, counted};

use super::ipvs::read_connections;
use super::nft::Nft;

/// Where IPVS lists its connections.
pub(super) const IPVS_CONNECTIONS: &str = "/proc/net/ip_vs_conn";

/// A hint at what may intercept connections, and how to check.
const RULES_HINT: &str = "a rule of another program may come first, as for a published port (iptables -t nat -S; nft list ruleset)";

/// The result of probing a virtual address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VipProbeResult {
    /// The status code of the response, or why there is none.
    pub response: Result<u16, RequestError>,
    /// The server that got the connection, if the kernel still knows. It forgets refused
    /// connections immediately.
    pub server: Option<SocketAddr>,
}

/// A fault on the path through a virtual address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureCause {
    /// The server that got the connection, if known.
    pub server: Option<SocketAddr>,
    /// What is wrong and what to look at.
    pub text: String,
}

impl VipProbeResult {
    /// Diagnoses faults of the path, as opposed to faults of the servers themselves. `known` are
    /// all servers of the virtual address, and `ready` those that pass a direct health check.
    pub fn failure_cause(
        &self,
        known: &BTreeSet<SocketAddr>,
        ready: &BTreeSet<SocketAddr>,
    ) -> Option<FailureCause> {
        let failure_cause = |text| {
            let server = self.server;
            Some(FailureCause { server, text })
        };
        if let Some(foreign) = self.server.filter(|it| !known.contains(it)) {
            return failure_cause(format!(
                "connections get to {foreign}, which is not one of its servers: {RULES_HINT}"
            ));
        }
        // An error status is the server's fault; a TLS error is not specific to this path either.
        let failure = self.response.as_ref().err();
        let failure = failure.filter(|it| it.kind != RequestErrorKind::Tls)?;
        match self.server {
            Some(server) if ready.contains(&server) => failure_cause(format!(
                "{server} answers when it is asked directly, and not through the virtual address ({failure}): check the packet filters \
                 of both hosts and the return route"
            )),
            None if !ready.is_empty() => failure_cause(format!(
                "{failure}, though {} would answer: {RULES_HINT}",
                counted(ready.len(), "server")
            )),
            _ => None,
        }
    }
}

/// Requests `path` from a virtual address, over a new connection.
pub async fn probe_vip(
    service: ServiceKey,
    trust: &TlsTrust,
    path: &str,
    timeout: Duration,
) -> VipProbeResult {
    let address = SocketAddr::new(service.vip, service.port);
    let outcome = get_once(address, trust, path, timeout).await;
    // IPVS's connection list may be long, so skip it if there was a response.
    let has_response = outcome.response.is_ok();
    let server = outcome
        .local_addr
        .and_then(|client| server_of(client, service, !has_response));
    VipProbeResult {
        response: outcome.response,
        server,
    }
}

/// Finds the server that got a client's connection. Conntrack shows every translation, including
/// those of other programs, except IPVS's: by default IPVS hides them and lists them itself.
fn server_of(client: SocketAddr, service: ServiceKey, by_ipvs: bool) -> Option<SocketAddr> {
    let tracked = Nft::open()
        .ok()
        .and_then(|mut nft| nft.server_of(client, service));
    // Without translation, the reply source is the virtual address itself.
    let translated = tracked.filter(|server| server.ip() != service.vip);
    if translated.is_some() || !by_ipvs {
        return translated;
    }
    let listed = files::read_optional(Path::new(IPVS_CONNECTIONS)).ok()??;
    let text = String::from_utf8_lossy(&listed);
    let mut found = read_connections(&text);
    let found = found.find(|it| it.client == client && it.service == service);
    found.map(|it| it.server)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_faults_of_the_path_are_reported() {
        let server = |number: u8| SocketAddr::from(([10, 0, 0, number], 6443));
        let known = BTreeSet::from([server(1), server(2)]);
        let ready = BTreeSet::from([server(1)]);
        let failure = |kind| Err(RequestError::new(kind, "no answer within 1s"));
        let late = || failure(RequestErrorKind::Timeout);
        let untrusted = || failure(RequestErrorKind::Tls);
        for (response, server_number, expected) in [
            (Ok(200), Some(1), None),
            // Neither an error status nor a server that is down is a fault of the path.
            (Ok(500), Some(1), None),
            (late(), Some(2), None),
            (untrusted(), Some(1), None),
            (untrusted(), None, None),
            (late(), Some(1), Some("10.0.0.1:6443 answers when")),
            (late(), None, Some("though 1 server would answer")),
            (Ok(200), Some(9), Some("connections get to 10.0.0.9:6443")),
        ] {
            let result = VipProbeResult {
                response,
                server: server_number.map(server),
            };
            let cause = result.failure_cause(&known, &ready);
            assert_eq!(cause.is_some(), expected.is_some(), "{result:?}: {cause:?}");
            if let (Some(cause), Some(expected)) = (cause, expected) {
                assert!(cause.text.contains(expected), "{}", cause.text);
                assert_eq!(cause.server, result.server);
            }
        }
        let nobody = VipProbeResult {
            response: late(),
            server: None,
        };
        assert_eq!(nobody.failure_cause(&known, &BTreeSet::new()), None);
    }
}
