//! Renders the commented cluster file that `etcdha init` writes. Fields that have their default
//! value are commented out. They are left out where they don't apply to this kind of cluster, and
//! in the short file of `etcdha discover`.
//!
//! Invariant: parsing the output yields the same spec.

use std::fmt::{Display, Write as _};
use std::path::Path;

use super::cluster::{ClusterSpec, MemberSpec, Role};
use super::etcd::{EtcdSpec, ExtraArg, ResourceList, Resources, ServiceSpec};
use super::pki::{PkiFiles, PkiSpec};
use super::{API_VERSION, KIND, render_backup, render_frontend, render_kubernetes};

/// Ends a commented line whose value is not the default.
pub(super) const EXAMPLE: &str = "  # example";

impl ClusterSpec {
    /// Renders the spec as a commented cluster file.
    pub fn render(&self) -> String {
        let mut text = Text::default();
        text.line("# What etcdha manages. etcdha lint checks this file, etcdha config schema");
        text.line("# describes every field. A commented field shows its default, unless it is");
        text.line("# marked as an example.");
        self.render_to(&mut text);
        text.content
    }

    /// Renders the spec without the fields that have their default, and with a single comment.
    pub fn render_short(&self) -> String {
        let mut text = Text::default();
        text.line(
            "# Missing fields have their defaults. etcdha config schema describes every field.",
        );
        text.explained_if(false, |text| self.render_to(text));
        text.content
    }

    fn render_to(&self, text: &mut Text) {
        let spec = self.as_written();
        let kind = Kind::of(&spec);
        text.line(format!("apiVersion: {API_VERSION}"));
        text.line(format!("kind: {KIND}"));
        text.line(format!("name: {}", scalar(&self.name)));
        text.heading(if kind.has_kubernetes {
            "stacked: etcd is a static pod on every control plane node; external: hosts of its own."
        } else {
            "etcd has hosts of its own."
        });
        text.line(format!("topology: {}", self.topology.as_str()));
        text.heading("What every etcd member shares.");
        text.line("etcd:");
        etcd(text, self, kind);
        members(text, &spec);
        pki(text, &self.pki, kind);
        text.explained_if(kind.has_kubernetes, |text| {
            render_kubernetes::kubernetes(text, self);
            render_frontend::section(text, &self.frontend);
        });
        remaining_sections(text, self);
    }
}

/// What a cluster consists of, which decides the fields that apply to it.
#[derive(Clone, Copy)]
struct Kind {
    has_kubernetes: bool,
    /// Some etcd member is a static pod.
    has_pods: bool,
    /// Some etcd member is a systemd unit.
    has_units: bool,
}

impl Kind {
    fn of(spec: &ClusterSpec) -> Self {
        let mut roles = spec.members.iter().flat_map(|member| &member.roles);
        Self {
            has_kubernetes: roles.any(|role| *role != Role::Etcd),
            has_pods: spec.etcd_members().any(|it| spec.is_static_pod(it)),
            has_units: spec.etcd_members().any(|it| !spec.is_static_pod(it)),
        }
    }
}

/// The file under construction.
#[derive(Default)]
pub(super) struct Text {
    content: String,
    /// Comments, empty lines and defaults are left out.
    is_short: bool,
}

impl Text {
    pub(super) fn line(&mut self, line: impl Display) {
        let line = line.to_string();
        if !(self.is_short && line.trim_start().starts_with('#')) {
            self.content.extend([line.as_str(), "\n"]);
        }
    }

    pub(super) fn into_string(self) -> String {
        self.content
    }

    /// Writes fields with their comments and defaults if `is_explained`. Otherwise it writes only
    /// those that are set, and no section that has none.
    fn explained_if(&mut self, is_explained: bool, write: impl FnOnce(&mut Self)) {
        if is_explained {
            write(self);
            return;
        }
        let mut short = Self {
            content: String::new(),
            is_short: true,
        };
        write(&mut short);
        let mut lines = short.content.lines().peekable();
        while let Some(line) = lines.next() {
            let is_section = line.ends_with(':') && !line.starts_with(' ');
            if !is_section || lines.peek().is_some_and(|next| next.starts_with(' ')) {
                self.line(line);
            }
        }
    }

    /// Writes an empty line and a comment.
    pub(super) fn heading(&mut self, comment: &str) {
        self.line(format_args!("\n# {comment}"));
    }

    /// Writes a comment inside a section.
    pub(super) fn note(&mut self, comment: &str) {
        self.line(format_args!("  # {comment}"));
    }

    /// Writes a field of a section, commented out if it has its default value.
    pub(super) fn field(&mut self, key: &str, value: impl Display, is_default: bool) {
        let comment_prefix = if is_default { "# " } else { "" };
        self.line(format_args!("  {comment_prefix}{key}: {value}"));
    }

    /// Writes a field that has no default, or a commented-out example if it is unset.
    pub(super) fn optional(&mut self, key: &str, value: Option<impl Display>, example: &str) {
        match value {
            Some(value) => self.field(key, value, false),
            None => self.field(key, format_args!("{example}{EXAMPLE}"), true),
        }
    }

    /// Writes `extraArgs`, or a commented-out example if there are none.
    pub(super) fn extra_args(&mut self, args: &[ExtraArg], example: &str) {
        if args.is_empty() {
            self.optional("extraArgs", None::<&str>, example);
            return;
        }
        self.line("  extraArgs:");
        for arg in args {
            let (name, value) = (scalar(&arg.name), scalar(&arg.value));
            self.line(format_args!("    - {{name: {name}, value: {value}}}"));
        }
    }
}

fn etcd(text: &mut Text, spec: &ClusterSpec, kind: Kind) {
    let etcd = &spec.etcd;
    let defaults = EtcdSpec::for_version(etcd.version.clone());
    text.note(if kind.has_kubernetes || kind.has_pods {
        "The release of etcd. Flags and probes follow it."
    } else {
        "When apply creates the cluster, it sets this to the release of the program."
    });
    text.field("version", &etcd.version, false);
    text.explained_if(kind.has_pods, |text| {
        let is_default = etcd.image == spec.default_etcd_image();
        text.field("image", scalar(&etcd.image), is_default);
    });
    text.field(
        "dataDir",
        path(&etcd.data_dir),
        etcd.data_dir == defaults.data_dir,
    );
    text.field(
        "clientPort",
        etcd.client_port,
        etcd.client_port == defaults.client_port,
    );
    text.field(
        "peerPort",
        etcd.peer_port,
        etcd.peer_port == defaults.peer_port,
    );
    for (key, is_on) in [("clientTls", etcd.client_tls), ("peerTls", etcd.peer_tls)] {
        if !is_on {
            text.field(key, false, false);
        }
    }
    text.field(
        "metricsPort",
        etcd.metrics_port,
        etcd.metrics_port == defaults.metrics_port,
    );
    text.field(
        "snapshotCount",
        etcd.snapshot_count,
        etcd.snapshot_count == defaults.snapshot_count,
    );
    text.note("Maximum size of the database; etcd's own default is 2Gi.");
    text.optional(
        "quotaBackendBytes",
        etcd.quota_backend_bytes.map(size),
        "8Gi",
    );
    text.note("Token of a new cluster; the default is its name.");
    text.optional(
        "clusterToken",
        etcd.cluster_token.as_deref().map(scalar),
        "prod-2",
    );
    text.note("More flags of etcd. They override etcdha's own.");
    text.extra_args(&etcd.extra_args, "[{name: log-level, value: warn}]");
    text.explained_if(kind.has_pods, |text| resources(text, &etcd.resources));
    if etcd.static_pod {
        text.field("staticPod", true, false);
    }
    text.explained_if(kind.has_units, |text| service(text, &etcd.service));
}

fn service(text: &mut Text, service: &ServiceSpec) {
    let defaults = ServiceSpec::default();
    let comment_prefix = if *service == defaults { "# " } else { "" };
    let fields = |service: &ServiceSpec| {
        [
            ("unit", path(&service.unit)),
            ("environmentFile", path(&service.environment_file)),
            ("binary", path(&service.binary)),
            ("user", scalar(&service.user)),
            ("manage", service.manage.to_string()),
        ]
    };
    text.note("The systemd unit of each member.");
    text.line(format_args!("  {comment_prefix}service:"));
    for ((key, value), (_, default)) in fields(service).into_iter().zip(fields(&defaults)) {
        if !text.is_short || value != default {
            text.line(format_args!("  {comment_prefix}  {key}: {value}"));
        }
    }
}

/// Formats whole gibibytes with `Gi` for readability, and other sizes in bytes.
fn size(bytes: u64) -> String {
    const GIB: u64 = 1 << 30;
    if bytes.is_multiple_of(GIB) {
        format!("{}Gi", bytes / GIB)
    } else {
        bytes.to_string()
    }
}

fn resources(text: &mut Text, resources: &Resources) {
    let defaults = Resources::default();
    let comment_prefix = if *resources == defaults { "# " } else { "" };
    text.line(format_args!("  {comment_prefix}resources:"));
    for (key, list, default) in [
        ("requests", &resources.requests, &defaults.requests),
        ("limits", &resources.limits, &defaults.limits),
    ] {
        if !text.is_short || list != default {
            text.line(format_args!("  {comment_prefix}  {key}: {}", amounts(list)));
        }
    }
}

fn amounts(list: &ResourceList) -> String {
    let pair = |key: &str, value: &Option<String>| {
        value
            .as_ref()
            .map(|value| format!("{key}: {}", scalar(value)))
    };
    let pairs = [pair("cpu", &list.cpu), pair("memory", &list.memory)];
    let pairs: Vec<_> = pairs.into_iter().flatten().collect();
    format!("{{{}}}", pairs.join(", "))
}

fn members(text: &mut Text, spec: &ClusterSpec) {
    text.heading(
        "The nodes, each with the address it advertises. Optional: extraAddresses, extraNames,",
    );
    text.line(
        "# roles, topology, and etcdName if the member's name in etcd differs. For a host other than this",
    );
    text.line("# machine, set ssh: root@ADDRESS, or root: to where its root directory is mounted.");
    if spec.members.is_empty() {
        text.line("members: []");
        return;
    }
    text.line("members:");
    for member in &spec.members {
        self::member(text, spec, member);
    }
}

fn member(text: &mut Text, spec: &ClusterSpec, member: &MemberSpec) {
    text.line(format_args!("  - name: {}", scalar(member.name.as_str())));
    text.line(format_args!(
        "    address: {}",
        scalar(&member.address.to_string())
    ));
    if !member.extra_addresses.is_empty() {
        let addresses = member.extra_addresses.iter().map(ToString::to_string);
        text.line(format_args!("    extraAddresses: {}", list(addresses)));
    }
    if !member.extra_names.is_empty() {
        text.line(format_args!(
            "    extraNames: {}",
            list(&member.extra_names)
        ));
    }
    if let Some(name) = &member.etcd_name {
        text.line(format_args!("    etcdName: {}", scalar(name)));
    }
    for (key, host) in [
        ("clientHost", &member.client_host),
        ("peerHost", &member.peer_host),
    ] {
        if let Some(host) = host {
            text.line(format_args!("    {key}: {}", scalar(&host.bare())));
        }
    }
    if let Some(directory) = &member.data_dir {
        let directory = scalar(&directory.to_string_lossy());
        text.line(format_args!("    dataDir: {directory}"));
    }
    if let Some(topology) = member.topology {
        text.line(format_args!("    topology: {}", topology.as_str()));
    }
    if member.roles != spec.topology_of(member).default_roles() {
        let roles = member.roles.iter().map(|role| role.as_str());
        text.line(format_args!("    roles: {}", list(roles)));
    }
    if let Some(root) = &member.root {
        text.line(format_args!("    root: {}", path(root)));
    }
    if let Some(ssh) = &member.ssh {
        text.line(format_args!("    ssh: {}", scalar(ssh)));
    }
    if let Some(state) = member.state {
        text.line(format_args!("    state: {}", state.as_str()));
    }
}

fn pki(text: &mut Text, pki: &PkiSpec, kind: Kind) {
    let defaults = PkiSpec::default();
    text.heading("Certificates. Directories are relative to this file.");
    text.line("pki:");
    text.note("Where etcdha certs gen writes on this machine.");
    text.field("dir", path(&pki.dir), pki.dir == defaults.dir);
    text.note("Where the certificates are on each host.");
    text.field(
        "hostDir",
        path(&pki.host_dir),
        pki.host_dir == defaults.host_dir,
    );
    text.note("File names: kubeadm (etcd/server.crt) or cfssl (server.pem).");
    text.field("layout", pki.layout.as_str(), pki.layout == defaults.layout);
    pki_files(text, &pki.files);
    text.note("An existing CA to adopt. Without one, etcdha makes it.");
    let ca = pki.ca.as_ref();
    let ca = ca.map(|ca| format!("{{cert: {}, key: {}}}", path(&ca.cert), path(&ca.key)));
    text.optional("ca", ca, "{cert: ca.crt, key: ca.key}");
    text.note("A directory with cfssl's files (ca-config.json …) in place of the built-in ones.");
    text.optional(
        "templates",
        pki.templates.as_deref().map(path),
        "pki-templates",
    );
    if let Some(profile) = &pki.profile {
        text.field("profile", scalar(profile), false);
    }
    text.optional("keyAlgorithm", pki.key_algorithm, "ecdsa-p256");
    text.optional(
        "leafValidity",
        pki.leaf_validity.as_deref().map(scalar),
        "5y",
    );
    text.optional("caValidity", pki.ca_validity.as_deref().map(scalar), "10y");
    text.note("DNS names and addresses added to every server and peer certificate.");
    let names = (!pki.extra_names.is_empty()).then(|| list(&pki.extra_names));
    text.optional("extraNames", names, "[etcd.example.com]");
    text.explained_if(kind.has_kubernetes, |text| {
        text.field("includeVip", pki.include_vip, !pki.include_vip);
    });
}

fn pki_files(text: &mut Text, files: &PkiFiles) {
    if files.is_empty() {
        return;
    }
    text.note("Files with other names, relative to hostDir. {node} is the node's name.");
    text.line("  files:");
    if let Some(ca) = &files.ca {
        text.line(format_args!("    ca: {}", path(ca)));
    }
    for (name, pair) in files.pairs() {
        let (cert, key) = (path(&pair.cert), path(&pair.key));
        text.line(format_args!("    {name}: {{cert: {cert}, key: {key}}}"));
    }
}

fn remaining_sections(text: &mut Text, spec: &ClusterSpec) {
    if let Some(backup) = &spec.backup {
        render_backup::section(text, backup);
    }
    let ssh = [("user", &spec.ssh.user), ("command", &spec.ssh.command)];
    let fields = ssh.map(|(key, value)| Some(format!("{key}: {}", scalar(value.as_ref()?))));
    let fields: Vec<_> = fields.into_iter().flatten().collect();
    if !fields.is_empty() {
        text.heading(
            "For all hosts with ssh: the login where a host's names none, and another client.",
        );
        text.line(format_args!("ssh: {{{}}}", fields.join(", ")));
    }
}

pub(super) fn list<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<_> = items
        .into_iter()
        .map(|item| scalar(item.as_ref()))
        .collect();
    format!("[{}]", items.join(", "))
}

fn path(path: &Path) -> String {
    scalar(&path.display().to_string())
}

/// Formats `text` as a YAML scalar that round-trips: plain if that is unambiguous, otherwise in
/// double quotes.
pub(super) fn scalar(text: &str) -> String {
    let harmless = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+@".contains(&byte);
    let colon = text.bytes().zip(text.bytes().skip(1));
    // A colon is harmless between two harmless characters, as in an image or an IPv6 address.
    let colons = colon
        .filter(|(byte, _)| *byte == b':')
        .all(|(_, next)| harmless(next) || next == b':');
    let starts = text
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'/');
    let plain = starts
        && colons
        && !text.ends_with(':')
        && text.bytes().all(|byte| harmless(byte) || byte == b':')
        && !matches!(
            text.to_ascii_lowercase().as_str(),
            "null" | "true" | "false"
        );
    if plain { text.to_owned() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            ' '..='~' => quoted.push(c),
            c if c.is_alphanumeric() => quoted.push(c),
            // Writing to a string does not fail.
            c => {
                let _ = write!(quoted, "\\U{:08x}", u32::from(c));
            }
        }
    }
    quoted.push('"');
    quoted
}
