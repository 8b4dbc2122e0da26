//! Finds known pitfalls in configurations of haproxy, keepalived, nginx and kube-proxy in front of
//! apiservers.
//!
//! Each file is parsed as its program parses it, and the rules apply to the effective settings.
//!
//! Invariant: pure and lenient. No input causes a panic, and what is not understood is not
//! reported. The report lists what was checked, so that a file without findings is known to be
//! fine.

mod blocks;
mod check_script;
mod haproxy;
mod include;
mod keepalived;
mod kind;
mod kube_proxy;
mod lexer;
mod nginx;
mod pool;
mod proxies;
mod rule;
mod sink;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};

pub use etcdha_model::Severity;
use etcdha_model::{ClusterSpec, MemberSpec, Role};
pub use keepalived::called;
pub use rule::Rule;

use self::blocks::parse_nginx;
use self::include::Fragments;
use self::kind::{Kind, is_apiserver_command};
use self::proxies::Proxies;
use self::sink::{Location, Sink};

use crate::flags::{Flags, Program};
use crate::pod::StaticPod;

/// kubeadm's default port for kube-apiserver.
const APISERVER_PORT: u16 = 6443;
/// A shorter timeout cuts idle watches; those of client-go last up to ten minutes.
const MIN_IDLE_TIMEOUT_SECONDS: f64 = 600.0;
/// The reason for skipping a file that can't be checked without the cluster's addresses.
pub const NEEDS_CLUSTER: &str = "what it must hold is in the cluster file: --config etcdha.yaml";
/// A longer connect timeout keeps clients waiting for a dead host.
const MAX_CONNECT_TIMEOUT_SECONDS: f64 = 3.0;

/// A file to lint.
#[derive(Clone, Debug)]
pub struct LintFile {
    /// Its name as it was given.
    pub name: String,
    /// Its contents.
    pub text: String,
}

/// A rule violation at one location.
pub type Finding = etcdha_model::Finding<Rule, FileLine>;

/// A line in one of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLine {
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
}

fn finding(rule: Rule, file: &str, line: usize, message: String) -> Finding {
    Finding {
        rule,
        severity: rule.severity(),
        location: FileLine {
            file: file.to_owned(),
            line,
        },
        message,
        fix: rule.fix().to_owned(),
    }
}

/// The parts of the cluster file that the linted files are compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The apiservers, each with all addresses of its host.
    pub apiservers: Vec<(String, Vec<SocketAddr>)>,
    /// The virtual addresses.
    pub vips: Vec<IpAddr>,
    /// The host of the control plane's endpoint, if it is a name.
    pub endpoint: Option<String>,
    /// True if no proxy shares a host with an apiserver.
    pub proxies_on_separate_hosts: bool,
    /// True if only one host has a proxy.
    pub is_one_proxy: bool,
    /// The port that clients connect to.
    pub proxy_port: Option<u16>,
}

/// A file in which something was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// Its name as it was given.
    pub file: String,
    /// The program that reads it.
    pub kind: &'static str,
    /// Number of apiserver backends in it.
    pub servers: usize,
    /// Number of VRRP instances in it.
    pub instances: usize,
}

/// A file in which nothing could be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unchecked {
    /// Its name as it was given.
    pub file: String,
    pub reason: &'static str,
}

/// The result of linting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LintReport {
    /// The findings, ordered by file and line.
    pub findings: Vec<Finding>,
    /// Files in which something was checked.
    pub checked: Vec<Checked>,
    /// Files in which nothing was checked.
    pub unchecked: Vec<Unchecked>,
}

impl Expected {
    /// Derives the expectations from the cluster file.
    pub fn of(spec: &ClusterSpec) -> Self {
        let port = spec.apiserver.port;
        let apiservers = spec.control_planes().map(|member| {
            let addresses = member.addresses().map(|ip| SocketAddr::new(ip, port));
            (member.name.to_string(), addresses.collect())
        });
        let frontend = &spec.frontend;
        let proxies = spec.proxy_nodes();
        let is_shared = |node: &&MemberSpec| node.roles.contains(&Role::ControlPlane);
        Self {
            endpoint: spec
                .apiserver
                .control_plane_endpoint
                .as_ref()
                .map(|endpoint| endpoint.host.to_string()),
            proxies_on_separate_hosts: !proxies.iter().any(is_shared),
            is_one_proxy: proxies.len() == 1,
            proxy_port: Some(frontend.port.unwrap_or(port)),
            apiservers: apiservers.collect(),
            vips: frontend
                .vip
                .into_iter()
                .chain(frontend.second_vip)
                .collect(),
        }
    }

    fn port(&self) -> u16 {
        let first = self.apiservers.first();
        let address = first.and_then(|(_, addresses)| addresses.first());
        address.map_or(APISERVER_PORT, SocketAddr::port)
    }
}

/// Lints files, individually and against each other.
pub fn lint(files: &[LintFile], expected: Option<&Expected>) -> LintReport {
    let mut sink = Sink::new(files, expected);
    let kinds: Vec<_> = files.iter().map(|file| Kind::of(&file.text)).collect();
    for (index, kind) in kinds.iter().enumerate() {
        sink.set_kind(index, kind.map_or("", Kind::name));
    }
    let of = |wanted: Option<Kind>| -> Vec<usize> {
        let all = kinds.iter().enumerate();
        all.filter(|(_, kind)| **kind == wanted)
            .map(|(index, _)| index)
            .collect()
    };
    // The proxies come first, because they determine what a keepalived check should probe.
    let mut proxies = Proxies::default();
    haproxy::check(&of(Some(Kind::Haproxy)), &mut proxies, &mut sink);
    // A fragment with only a few settings is recognised by the file that includes it.
    let maybe = of(None);
    let mut included = nginx(&of(Some(Kind::Nginx)), &maybe, &mut proxies, &mut sink);
    let (instances, scripts) = (of(Some(Kind::Keepalived)), of(Some(Kind::Script)));
    included.extend(keepalived::check(
        &instances, &maybe, &scripts, &proxies, &mut sink,
    ));
    for index in of(Some(Kind::KubeProxy)) {
        kube_proxy::check(index, &mut sink);
    }
    for index in of(Some(Kind::Apiserver)) {
        apiserver(index, &mut sink);
    }
    for (index, kind) in kinds.iter().enumerate() {
        match kind {
            _ if included.contains(&index) => sink.mark_checked(index),
            None => sink.report(Rule::UnknownFile, Location::new(index, 1), "what is this?"),
            Some(kind) => report_unchecked(index, *kind, &mut sink),
        }
    }
    if expected.is_some_and(|it| it.proxies_on_separate_hosts) {
        sink.suppress(Rule::PortClash);
    }
    sink.into_report()
}

/// If nothing in a file was checked, reports what it lacks.
fn report_unchecked(index: usize, kind: Kind, sink: &mut Sink<'_>) {
    if sink.is_checked(index) {
        return;
    }
    let port = sink.apiserver_port();
    let what = match kind {
        Kind::Haproxy => format!("no server of a backend has port {port}"),
        Kind::Nginx => format!("no server of an upstream has port {port}"),
        Kind::Keepalived => "neither vrrp_instance nor virtual_server for apiservers".to_owned(),
        Kind::Script => {
            let reason = "no check of a given keepalived.conf calls it";
            return sink.mark_unchecked(index, reason);
        }
        Kind::KubeProxy | Kind::Apiserver => return,
    };
    sink.report(Rule::NoApiservers, Location::new(index, 1), what);
}

/// Checks nginx's files. Returns those that others include.
fn nginx(
    files: &[usize],
    maybe: &[usize],
    proxies: &mut Proxies,
    sink: &mut Sink<'_>,
) -> HashSet<usize> {
    let texts = sink.files;
    let read = |index: &usize| (*index, parse_nginx(*index, &texts[*index].text));
    let fragments = Fragments::new(
        nginx::CONFIG_DIR,
        texts,
        files.iter().chain(maybe).map(read),
    );
    let included = fragments.included();
    for index in files.iter().filter(|it| !included.contains(it)) {
        let root = parse_nginx(*index, &texts[*index].text);
        nginx::check(&fragments.expand(*index, root), proxies, sink);
    }
    included
}

/// Checks a kube-apiserver manifest, if the cluster has several apiservers.
fn apiserver(index: usize, sink: &mut Sink<'_>) {
    let text = &sink.files[index].text;
    let Some(count) = sink.expected.map(|it| it.apiservers.len()) else {
        return sink.mark_unchecked(index, NEEDS_CLUSTER);
    };
    sink.mark_checked(index);
    let in_pod = StaticPod::parse(text.as_bytes()).ok().and_then(|pod| {
        let flags = Flags::with_script(
            Program::Apiserver.container(&pod)?,
            Program::Apiserver.dialect(),
            "kube-apiserver",
        );
        Some(flags.get("goaway-chance").is_some())
    });
    // The file may be only a part of a manifest.
    if count > 1 && !in_pod.unwrap_or_else(|| text.contains("--goaway-chance")) {
        let command = text.lines().position(is_apiserver_command);
        let what = format!("one of {count} apiservers has no --goaway-chance");
        let at = Location::new(index, command.unwrap_or(0) + 1);
        sink.report(Rule::GoawayChance, at, what);
    }
}

/// A finding for an apiserver certificate that lacks a name that clients use.
pub fn missing_name_finding(file: &str, name: &str) -> Finding {
    finding(
        Rule::CertificateNames,
        file,
        1,
        format!("the certificate does not include {name}"),
    )
}
