//! Detects which program a file belongs to.

/// The program that reads a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Haproxy,
    Keepalived,
    Nginx,
    KubeProxy,
    Apiserver,
    /// A shell script, which keepalived may call.
    Script,
}

/// Keywords that start haproxy's sections.
pub(super) const SECTIONS: [&str; 14] = [
    "global",
    "defaults",
    "frontend",
    "backend",
    "listen",
    "userlist",
    "peers",
    "resolvers",
    "program",
    "cache",
    "ring",
    "mailers",
    "http-errors",
    "fcgi-app",
];

/// Top-level keywords that only keepalived has.
const KEEPALIVED: [&str; 12] = [
    "global_defs",
    "vrrp_instance",
    "vrrp_script",
    "vrrp_sync_group",
    "vrrp_track_process",
    "vrrp_track_file",
    "virtual_server",
    "virtual_server_group",
    "static_routes",
    "static_ipaddress",
    "static_rules",
    "net_namespace",
];

/// Top-level keywords that only nginx has, or that a following brace or semicolon identifies as
/// nginx's.
const NGINX: [&str; 14] = [
    "stream",
    "http",
    "events",
    "upstream",
    "server",
    "map",
    "user",
    "pid",
    "error_log",
    "log_format",
    "access_log",
    "worker_processes",
    "worker_rlimit_nofile",
    "load_module",
];

impl Kind {
    /// The program's name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy",
            Self::Keepalived => "keepalived",
            Self::Nginx => "nginx",
            Self::KubeProxy => "kube-proxy",
            Self::Apiserver => "kube-apiserver",
            Self::Script => "script",
        }
    }

    /// Detects the kind by the first keyword that only one of the programs has.
    pub(super) fn of(text: &str) -> Option<Self> {
        if text.starts_with("#!") {
            return Some(Self::Script);
        }
        if text.contains("KubeProxyConfiguration")
            && !super::kube_proxy::configurations(text).is_empty()
        {
            return Some(Self::KubeProxy);
        }
        if text.lines().any(is_apiserver_command) {
            return Some(Self::Apiserver);
        }
        text.lines().find_map(Self::of_line)
    }

    fn of_line(line: &str) -> Option<Self> {
        let mut words = line
            .split(['{', ' ', '\t', ';'])
            .filter(|it| !it.is_empty());
        let first = words.next()?;
        // haproxy has neither braces around sections nor semicolons.
        let is_blocky = line.contains('{') || line.trim_end().ends_with(';');
        if SECTIONS.contains(&first) && !is_blocky {
            return Some(Self::Haproxy);
        }
        if KEEPALIVED.contains(&first) {
            return Some(Self::Keepalived);
        }
        // A block's opening brace may be on the next line.
        let is_alone = words.next().is_none();
        (NGINX.contains(&first) && (is_blocky || is_alone || first == "upstream"))
            .then_some(Self::Nginx)
    }
}

/// True for the line of a manifest that names the apiserver's program.
pub(super) fn is_apiserver_command(line: &str) -> bool {
    line.trim().trim_start_matches("- ").trim_matches('"') == "kube-apiserver"
}
