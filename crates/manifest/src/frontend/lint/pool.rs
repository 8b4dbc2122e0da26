//! A common model of all load balancers: a pool of servers, each with its health check.
//!
//! haproxy's backends, keepalived's virtual servers and nginx's upstreams are converted to it, so
//! that their rules are implemented once.

use std::collections::HashSet;
use std::net::SocketAddr;

use super::Sink;
use super::rule::Rule;
use super::sink::{Location, Setting};

/// A check is slow if it takes longer than this to take a dead server out.
const MAX_DETECTION_SECONDS: f64 = 10.0;
/// Lower ports belong to system services.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Servers that share the connections.
pub(super) struct Pool {
    pub(super) at: Location,
    /// Such as `backend masters`.
    pub(super) name: String,
    pub(super) members: Vec<Member>,
}

/// One server.
pub(super) struct Member {
    pub(super) at: Location,
    /// Such as `server m1`.
    pub(super) label: String,
    /// Including the port, if known.
    pub(super) address: String,
    /// How many servers this line stands for.
    pub(super) slots: usize,
    /// False if it gets no connections.
    pub(super) in_use: bool,
    pub(super) check: Check,
}

/// How a server's health is checked.
pub(super) enum Check {
    /// It is not checked.
    None,
    /// By a mechanism that is not analysed.
    Unanalysed,
    /// By the load balancer itself.
    Active(ActiveCheck),
}

/// A load balancer's active health check.
pub(super) struct ActiveCheck {
    pub(super) method: CheckMethod,
    /// The port that it checks, if that is not the server's.
    pub(super) port: Option<u16>,
    /// False if certificate verification is configurable and turned off.
    pub(super) verifies: bool,
    /// Worst-case seconds from a server's death until it is taken out.
    pub(super) seconds: f64,
}

/// What a health check does.
pub(super) enum CheckMethod {
    /// It opens a connection.
    Connect,
    /// It starts a TLS handshake.
    Handshake,
    /// It requests this path.
    Request { path: Setting, tls: bool },
    /// It expects a response without sending a request.
    ExpectOnly,
}

/// True for the path at which an apiserver reports its readiness.
pub(super) fn is_ready_path(path: &str) -> bool {
    path.split('?').next() == Some("/readyz")
}

impl Pool {
    /// True if any check requests a path that is specific to apiservers.
    pub(super) fn has_apiserver_checks(&self) -> bool {
        self.members.iter().any(|member| match &member.check {
            Check::Active(ActiveCheck {
                method: CheckMethod::Request { path, tls },
                ..
            }) => {
                // Other servers have /healthz too, but rarely behind TLS passthrough.
                let is_old = *tls && path.text.starts_with("/healthz");
                is_old || is_ready_path(&path.text) || path.text.starts_with("/livez")
            }
            _ => false,
        })
    }

    /// Reports problems with the servers and their health checks.
    pub(super) fn lint(&self, sink: &mut Sink<'_>) {
        self.check_count(sink);
        self.compare(sink);
        for member in &self.members {
            sink.count_server(member.at);
            member.lint(sink);
        }
    }

    /// Checks how many distinct apiservers can get a connection.
    fn check_count(&self, sink: &mut Sink<'_>) {
        let name = &self.name;
        let mut addresses = HashSet::new();
        let mut slots = 0;
        let mut lines = 0;
        for member in self.members.iter().filter(|it| it.in_use) {
            slots += member.slots - 1;
            lines += 1;
            if !addresses.insert(&member.address) {
                let what = format!("{} is {} again", member.label, member.address);
                sink.report(Rule::SameAddress, member.at, what);
            }
        }
        // If the cluster has only one apiserver, the file is not at fault.
        let is_alone = sink.expected.is_some_and(|it| it.apiservers.len() == 1);
        let what = match (addresses.len() + slots, lines) {
            (0, _) => {
                let what = format!("{name} has no server that gets connections");
                return sink.report(Rule::NoServerInUse, self.at, what);
            }
            (1, 1) if self.members.len() > 1 => format!("{name} has one server in use"),
            (1, 1) => format!("{name} has one server"),
            (1, lines) => format!("{name} has {lines} servers, but one address"),
            _ => return,
        };
        if !is_alone {
            sink.report(Rule::OneApiserver, self.at, what);
        }
    }

    /// Compares the servers with the cluster file.
    fn compare(&self, sink: &mut Sink<'_>) {
        let Some(expected) = sink.expected.filter(|it| !it.apiservers.is_empty()) else {
            return;
        };
        let parsed = |member: &Member| member.address.parse::<SocketAddr>().ok();
        let mut listed = HashSet::new();
        let mut has_names = false;
        for member in &self.members {
            // A name could resolve to any host.
            let Some(address) = parsed(member) else {
                has_names = true;
                continue;
            };
            listed.insert(address);
            if !sink.apiserver_addresses.contains(&address) {
                let message = format!("{} is not an apiserver of the cluster file", member.address);
                sink.report(Rule::ApiserverUnknown, member.at, message);
            }
        }
        if has_names {
            return;
        }
        for (name, addresses) in &expected.apiservers {
            if !addresses.iter().any(|address| listed.contains(address)) {
                let message = format!("{} lacks {name}", self.name);
                sink.report(Rule::ApiserverMissing, self.at, message);
            }
        }
    }
}

impl Member {
    fn lint(&self, sink: &mut Sink<'_>) {
        let label = &self.label;
        let active = match &self.check {
            Check::None => {
                return sink.report(Rule::CheckMissing, self.at, format!("{label} has no check"));
            }
            Check::Unanalysed => return,
            Check::Active(active) => active,
        };
        if let Some(port) = active.port
            && !active.targets_sidecar(port)
        {
            let what = format!("{label} is {}, but port {port} is checked", self.address);
            sink.report(Rule::CheckElsewhere, self.at, what);
        }
        self.lint_method(active, sink);
        if active.seconds > MAX_DETECTION_SECONDS {
            let what = format!("{label} is out {:.0} s after it hangs", active.seconds);
            sink.report(Rule::CheckSlow, self.at, what);
        }
    }

    fn lint_method(&self, active: &ActiveCheck, sink: &mut Sink<'_>) {
        let label = &self.label;
        match &active.method {
            CheckMethod::Connect => {
                let what = format!("{label} is only checked for accepting connections");
                sink.report(Rule::TcpCheckOnly, self.at, what);
            }
            CheckMethod::Handshake => {
                let what = format!("{label} is only checked for a TLS handshake");
                sink.report(Rule::TcpCheckOnly, self.at, what);
            }
            CheckMethod::ExpectOnly => {
                let what = format!("{label} is expected to respond, but no request is sent");
                sink.report(Rule::CheckNeverPasses, self.at, what);
            }
            CheckMethod::Request { path, tls } => {
                if !tls && active.port.is_none() {
                    let what = format!("{label} is checked on {} without TLS", path.text);
                    sink.report(Rule::CheckNeverPasses, self.at, what);
                }
                if !is_ready_path(&path.text) {
                    let what = format!("the check requests {}", path.text);
                    sink.report(Rule::CheckNotReadyz, path.at, what);
                }
                if *tls && !active.verifies {
                    sink.report(
                        Rule::CheckVerifyNone,
                        self.at,
                        format!("{label}: verify none"),
                    );
                }
            }
        }
    }
}

impl ActiveCheck {
    /// True if the port may belong to a sidecar that answers for the apiserver. It would use plain
    /// text, being on the same host, and not a system port.
    fn targets_sidecar(&self, port: u16) -> bool {
        matches!(&self.method, CheckMethod::Request { tls: false, .. })
            && port >= FIRST_UNPRIVILEGED_PORT
    }
}
