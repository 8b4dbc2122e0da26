//! The section `frontend.proxy`: load balancing with haproxy, keepalived or nginx.

use std::net::{IpAddr, SocketAddr};

use serde::Serialize;

use super::cluster::{ClusterSpec, MemberSpec};
use super::diagnostic::Diagnostic;
use super::kubernetes::ProxyMode;
use super::parse::{ADDRESS, port, set};
use super::reader::{Reader, Section};
use super::render::{EXAMPLE, Text, scalar};
use crate::NodeName;

/// Keys of the section `frontend.proxy`.
pub(super) const PROXY: &[&str] = &[
    "program",
    "address",
    "port",
    "nodes",
    "interface",
    "routerId",
    "healthPort",
    "statsPassword",
];

/// The virtual router id that keepalived's documentation uses.
const ROUTER_ID: u8 = 51;
/// The port that haproxy's documentation uses for statistics.
const HEALTH_PORT: u16 = 8404;
/// The port that kubeadm's guides use for a proxy beside an apiserver.
const OUTSIDE_PORT: u16 = 8443;
/// Maximum length of a network interface name (IFNAMSIZ minus the NUL, linux/if.h).
const MAX_INTERFACE_LEN: usize = 15;

/// Which hosts balance with haproxy, keepalived or nginx, and what those need to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields, default)]
pub struct ProxySpec {
    /// The proxy that etcdha apply installs, with keepalived, for clients outside the cluster.
    pub program: Option<OutsideProxy>,
    /// The address for those clients, free and in the hosts' network. The nodes keep using
    /// frontend.vip.
    pub address: Option<IpAddr>,
    /// The port at that address. Default: 8443.
    #[schemars(range(min = 1))]
    pub port: Option<u16>,
    /// The hosts that balance, the first one preferred as owner of the virtual address.
    /// Default: every control plane node.
    #[schemars(with = "Vec<String>")]
    pub nodes: Vec<NodeName>,
    /// The network interface that carries keepalived's virtual address.
    pub interface: Option<String>,
    /// VRRP's virtual router id, unique in the network; secondVip has the next one.
    #[schemars(range(min = 1, max = 255))]
    pub router_id: u8,
    /// Port on the loopback address where haproxy serves its health, metrics and statistics.
    #[schemars(range(min = 1))]
    pub health_port: u16,
    /// The password of haproxy's statistics as a hash, as `openssl passwd -6` prints it. Default:
    /// no statistics page.
    pub stats_password: Option<String>,
}

/// A proxy for clients outside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OutsideProxy {
    /// haproxy, which checks the apiservers' readiness.
    Haproxy,
    /// nginx, which notices only connections that fail.
    Nginx,
    /// The kernel's IPVS, managed by keepalived.
    Lvs,
}

impl OutsideProxy {
    /// All, in the order in which they are offered.
    pub const ALL: [Self; 3] = [Self::Haproxy, Self::Nginx, Self::Lvs];

    /// The name in files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
            Self::Lvs => "lvs",
        }
    }
}

impl ProxySpec {
    /// Where clients outside the cluster connect, if the proxies have an address of their own.
    pub fn outside(&self) -> Option<SocketAddr> {
        let port = self.port.unwrap_or(OUTSIDE_PORT);
        self.address.map(|address| SocketAddr::new(address, port))
    }
}

impl Default for ProxySpec {
    fn default() -> Self {
        Self {
            program: None,
            address: None,
            port: None,
            nodes: Vec::new(),
            interface: None,
            router_id: ROUTER_ID,
            health_port: HEALTH_PORT,
            stats_password: None,
        }
    }
}

impl ClusterSpec {
    /// The hosts that balance with a proxy, in the order in which they are preferred.
    pub fn proxy_nodes(&self) -> Vec<&MemberSpec> {
        let named = &self.frontend.proxy.nodes;
        if named.is_empty() {
            self.control_planes().collect()
        } else {
            named.iter().filter_map(|name| self.member(name)).collect()
        }
    }
}

pub(super) fn section(reader: &mut Reader<'_>, frontend: &Section<'_>) -> ProxySpec {
    let section = reader.section("frontend.proxy", frontend.get("proxy"), PROXY);
    let programs = OutsideProxy::ALL.map(|program| (program.as_str(), program));
    let mut proxy = ProxySpec {
        program: section.choice(reader, "program", &programs),
        address: section.parsed(reader, "address", ADDRESS),
        port: port(reader, &section, "port"),
        interface: section.text(reader, "interface"),
        stats_password: section.text(reader, "statsPassword"),
        ..ProxySpec::default()
    };
    for (path, item) in section.list(reader, "nodes") {
        let expected = "the name of a member";
        let name = super::reader::parse::<NodeName>(reader, &path, item, expected);
        proxy.nodes.extend(name);
    }
    let expected = "a number from 1 to 255";
    set(
        &mut proxy.router_id,
        section.parsed(reader, "routerId", expected),
    );
    set(&mut proxy.health_port, port(reader, &section, "healthPort"));
    proxy
}

/// Validates the section.
pub(super) fn check(spec: &ClusterSpec) -> Vec<Diagnostic> {
    let proxy = &spec.frontend.proxy;
    let mut found = Vec::new();
    for (index, name) in proxy.nodes.iter().enumerate() {
        let path = format!("frontend.proxy.nodes[{index}]");
        if spec.member(name).is_none() {
            let diagnostic =
                Diagnostic::error(path.clone(), format!("{path}: there is no member {name}"));
            found.push(diagnostic.fix("list the host under members:, or leave it out here"));
        } else if proxy.nodes[..index].contains(name) {
            let diagnostic =
                Diagnostic::error(path.clone(), format!("{path}: {name} appears twice"));
            found.push(diagnostic.fix("name every host once"));
        }
    }
    let mut error = |key: &str, message: String, expected: &str| {
        let path = format!("frontend.proxy.{key}");
        let diagnostic = Diagnostic::error(path.clone(), format!("{path}: {message}"));
        found.push(diagnostic.expected(expected));
    };
    if let Some(interface) = proxy
        .interface
        .as_deref()
        .filter(|name| !is_interface_name(name))
    {
        let message = format!("{interface:?} is not a valid network interface");
        error("interface", message, "a name such as eth0");
    }
    if let Some((key, message, expected)) = check_outside(spec) {
        error(key, message, expected);
    }
    let last = u8::MAX - u8::from(spec.frontend.second_vip.is_some());
    if !(1..=last).contains(&proxy.router_id) {
        let expected = format!("1 to {last}");
        error(
            "routerId",
            format!("{} is out of range", proxy.router_id),
            &expected,
        );
    }
    let port = spec.frontend.port.unwrap_or(spec.apiserver.port);
    let port = proxy.outside().map_or(port, |outside| outside.port());
    if [port, spec.apiserver.port].contains(&proxy.health_port) {
        let message = format!("{} is the port that is balanced", proxy.health_port);
        error("healthPort", message, "a free port such as 8404");
    }
    if let Some(password) = proxy.stats_password.as_deref()
        && !is_hash(password)
    {
        // The value may be a plaintext password, so show neither it nor its line.
        let message = "frontend.proxy.statsPassword: it is not a password hash";
        let diagnostic = Diagnostic::error("frontend.proxy", message);
        found.push(diagnostic.expected("what openssl passwd -6 prints, in quotes: \"$6$…\""));
    }
    found
}

/// Returns the key that is wrong, what was found, and what is expected.
fn check_outside(spec: &ClusterSpec) -> Option<(&'static str, String, &'static str)> {
    const FREE: &str = "a free address of the hosts' network, such as 10.0.0.100";
    let proxy = &spec.frontend.proxy;
    let Some(outside) = proxy.outside() else {
        let is_needed = proxy.program.is_some() || proxy.port.is_some();
        return is_needed.then(|| ("address", "it is missing".to_owned(), FREE));
    };
    let (ip, frontend) = (outside.ip(), &spec.frontend);
    let mut used = spec.members.iter().flat_map(MemberSpec::addresses);
    let is_used =
        used.any(|it| it == ip) || [frontend.vip, frontend.second_vip].contains(&Some(ip));
    let is_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let masters: Vec<_> = spec.control_planes().collect();
    if is_used {
        Some(("address", format!("{ip} is a node's or frontend.vip"), FREE))
    } else if is_local || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() {
        Some(("address", format!("no other host can reach {ip}"), FREE))
    } else if proxy.program.is_some() && proxy.interface.is_none() {
        let expected = "the interface that gets the address, such as eth0";
        Some(("interface", "it is missing".to_owned(), expected))
    } else if proxy.program == Some(OutsideProxy::Lvs)
        && spec.kubernetes.proxy_mode == Some(ProxyMode::Ipvs)
    {
        let message = "kube-proxy in the mode ipvs would remove its virtual service".to_owned();
        Some(("program", message, "haproxy or nginx"))
    } else if outside.port() == spec.apiserver.port
        && spec.proxy_nodes().iter().any(|it| masters.contains(it))
    {
        let message = format!("the apiservers listen on {}", outside.port());
        Some(("port", message, "another port, such as 8443"))
    } else {
        None
    }
}

fn is_interface_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte);
    (1..=MAX_INTERFACE_LEN).contains(&name.len()) && name.bytes().all(is_allowed) && name != "."
}

/// True for a SHA-256 or SHA-512 hash in crypt(5) format.
fn is_hash(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"./$=".contains(&byte);
    let method = text.starts_with("$5$") || text.starts_with("$6$");
    method && text.len() > 40 && text.bytes().all(is_allowed)
}

pub(super) fn render(text: &mut Text, proxy: &ProxySpec) {
    let defaults = ProxySpec::default();
    let comment_prefix = if *proxy == defaults { "# " } else { "" };
    text.note("For haproxy, keepalived and nginx instead: etcdha render frontend.");
    text.line(format_args!("  {comment_prefix}proxy:"));
    let mut field = |key: &str, value: Option<String>, otherwise: &str| match value {
        Some(value) => text.line(format_args!("    {key}: {value}")),
        None => text.line(format_args!("    # {key}: {otherwise}")),
    };
    let outside = [
        ("program", proxy.program.map(|it| it.as_str().to_owned())),
        ("address", proxy.address.map(|it| scalar(&it.to_string()))),
        ("port", proxy.port.map(|it| it.to_string())),
    ];
    for (key, value) in outside.into_iter().filter(|(_, value)| value.is_some()) {
        field(key, value, "");
    }
    let nodes: Vec<_> = proxy
        .nodes
        .iter()
        .map(|name| scalar(name.as_str()))
        .collect();
    let nodes = (!nodes.is_empty()).then(|| format!("[{}]", nodes.join(", ")));
    field("nodes", nodes, &format!("[m1, m2]{EXAMPLE}"));
    let interface = proxy.interface.as_deref().map(scalar);
    field("interface", interface, &format!("eth0{EXAMPLE}"));
    let router = (proxy.router_id != defaults.router_id).then(|| proxy.router_id.to_string());
    field("routerId", router, &defaults.router_id.to_string());
    let port = (proxy.health_port != defaults.health_port).then(|| proxy.health_port.to_string());
    field("healthPort", port, &defaults.health_port.to_string());
    let hash = proxy.stats_password.as_deref().map(scalar);
    field("statsPassword", hash, &format!("\"$6$…\"{EXAMPLE}"));
}
