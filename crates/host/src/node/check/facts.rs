//! Collects facts about a host from its files. Changes nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use etcdha_model::NodeName;
use etcdha_model::host::{DataDirState, Module, SETTINGS_FILE, Setting, SwapPolicy, is_swap_line};
use etcdha_model::systemd::variables;

use super::cgroups::CgroupFacts;
use super::kubelet;
use super::settings::{CONFIG_ROOTS, listening, persistent_modules, persistent_settings, sockets};
use super::swap::swap_units;
use crate::files::{self, FileError};
use crate::kernel::swaps;
use crate::node::Node;
use crate::{stat, sysctl};

/// What a host is meant to run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    /// A member of etcd that uses these ports.
    pub etcd_ports: Vec<u16>,
    /// Pods, so a kubelet and a container runtime.
    pub pods: bool,
    /// The kernel load-balances Services with IPVS.
    pub ipvs: bool,
    /// Pods have IPv6 addresses.
    pub ipv6: bool,
}

/// The facts collected from a host's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// Active swap devices and files.
    pub swaps: Vec<String>,
    /// Lines of `/etc/fstab` that enable swap at boot.
    pub fstab_swaps: Vec<String>,
    /// Other units of systemd that do.
    pub swap_units: Vec<String>,
    /// Whether the kubelet allows swap.
    pub swap_policy: SwapPolicy,
    /// The required modules.
    pub modules: Vec<Module>,
    /// The required settings.
    pub settings: Vec<Setting>,
    /// Ports of etcd on which another program listens.
    pub taken_ports: Vec<u16>,
    /// True if a kubelet runs.
    pub has_kubelet: bool,
    /// True if the host has joined a cluster, so that a kubelet can run.
    pub has_joined: bool,
    /// True if a container runtime runs.
    pub has_runtime: bool,
    /// The cgroup drivers, if containerd is to run pods.
    pub cgroups: Option<CgroupFacts>,
    /// The ID of the member whose data is there, if no etcd runs.
    pub leftovers: Option<String>,
    /// The contents of `/etc/machine-id`.
    pub machine_id: Option<String>,
}

/// Programs that run containers for a kubelet.
const RUNTIMES: [&str; 4] = ["containerd", "crio", "dockerd", "cri-dockerd"];

/// Collects a host's facts, except for the cgroup drivers, which [`CgroupFacts::read`] finds. `data_dir`
/// is etcd's data directory.
///
/// # Errors
/// A file can't be read.
pub fn facts(node: &Node, roles: &Roles, data_dir: &Path) -> Result<NodeFacts, FileError> {
    let text = |path: &str| text(node, path);
    let mut has_etcd = node.runs("etcd")?;
    let listeners = Vec::from_iter(listeners(node)?.iter().map(SocketAddr::port));
    let taken_ports = roles.etcd_ports.iter().copied();
    if !has_etcd && taken_ports.clone().any(|port| listeners.contains(&port)) {
        // A member that a killed run has started may have appeared between the two reads.
        node.host.forget_answers();
        has_etcd = node.runs("etcd")?;
    }
    let kubelet = text(kubelet::CONFIG)?;
    let fstab = text("/etc/fstab")?;
    let leftovers = match node.data_dir(data_dir)? {
        DataDirState::Member { member_id, .. } if !has_etcd => Some(member_id.to_string()),
        _ => None,
    };
    let mut has_runtime = false;
    for program in RUNTIMES {
        has_runtime = has_runtime || node.runs(program)?;
    }
    Ok(NodeFacts {
        swaps: swaps(&text("/proc/swaps")?),
        fstab_swaps: fstab
            .lines()
            .filter(|line| is_swap_line(line))
            .map(str::to_owned)
            .collect(),
        swap_units: if roles.pods {
            swap_units(node)?
        } else {
            Vec::new()
        },
        swap_policy: kubelet::swap_policy(node, &kubelet::Arguments::read(node)?)?,
        modules: modules(node, roles)?,
        settings: settings(node, roles)?,
        taken_ports: taken_ports
            .filter(|port| !has_etcd && listeners.contains(port))
            .collect(),
        has_kubelet: node.runs("kubelet")?,
        has_joined: !kubelet.is_empty(),
        has_runtime,
        cgroups: None,
        leftovers,
        machine_id: Some(text("/etc/machine-id")?.trim().to_owned()).filter(|id| !id.is_empty()),
    })
}

/// Lists the TCP sockets on which a host listens.
///
/// # Errors
/// The kernel's tables can't be read.
pub fn listeners(node: &Node) -> Result<Vec<SocketAddr>, FileError> {
    let tables = [text(node, "/proc/net/tcp")?, text(node, "/proc/net/tcp6")?];
    Ok(listening(&tables.concat()))
}

/// Returns the remote ends of the established connections to a port of the host.
///
/// # Errors
/// The kernel's tables can't be read.
pub fn clients(node: &Node, port: u16) -> Result<Vec<SocketAddr>, FileError> {
    let tables = text(node, "/proc/net/tcp")? + &text(node, "/proc/net/tcp6")?;
    let own = sockets(&tables, "01").filter(|(local, _)| local.port() == port);
    Ok(own.map(|(_, remote)| remote).collect())
}

/// Reads a text file; empty if it does not exist.
pub(super) fn text(node: &Node, path: &str) -> Result<String, FileError> {
    let found = node.read(Path::new(path))?.unwrap_or_default();
    Ok(String::from_utf8_lossy_owned(found))
}

/// Returns the state of the required modules; empty for a kernel without loadable modules.
fn modules(node: &Node, roles: &Roles) -> Result<Vec<Module>, FileError> {
    let mut required = Vec::new();
    if roles.pods {
        required.extend(["overlay", "br_netfilter"]);
    }
    if roles.ipvs {
        required.extend(["ip_vs", "ip_vs_rr", "nf_conntrack"]);
    }
    if required.is_empty() || !stat::is_dir(node.path("/lib/modules"))? {
        return Ok(Vec::new());
    }
    let release = text(node, "/proc/sys/kernel/osrelease")?;
    let built_in = text(
        node,
        &format!("/lib/modules/{}/modules.builtin", release.trim()),
    )?;
    let persistent = persistent_modules(
        &read_all(node, "modules-load.d")?,
        Some(&text(node, "/etc/modules")?),
    );
    let installed = text(
        node,
        &format!("/lib/modules/{}/modules.dep", release.trim()),
    )?;
    let module = |name: &'static str| {
        let is_built_in = lists_module(&built_in, name);
        let loaded = Path::new("/sys/module").join(name);
        Ok(Module {
            name,
            // Without the list, it is not known that the module is missing.
            is_installed: is_built_in || installed.is_empty() || lists_module(&installed, name),
            is_loaded: is_built_in || stat::is_dir(node.path(&loaded))?,
            is_persistent: is_built_in || persistent.iter().any(|it| it == name),
        })
    };
    required.into_iter().map(module).collect()
}

fn settings(node: &Node, roles: &Roles) -> Result<Vec<Setting>, FileError> {
    if !roles.pods {
        return Ok(Vec::new());
    }
    let mut required = Vec::new();
    let mut on = vec!["net.ipv4.ip_forward", "net.bridge.bridge-nf-call-iptables"];
    if roles.ipv6 {
        // These come before forwarding, which would cut off a host that depends on advertised
        // routes.
        let advertised = sysctl::accept_ra_settings(&text(node, sysctl::IPV6_ROUTES)?);
        for name in advertised {
            // With 0, a network manager handles router advertisements, and the kernel must not.
            if text(node, &sysctl::path(&name).to_string_lossy())?.trim() != "0" {
                required.push((name, "2"));
            }
        }
        on.extend([
            sysctl::IPV6_FORWARDING,
            "net.bridge.bridge-nf-call-ip6tables",
        ]);
    }
    required.extend(on.into_iter().map(|name| (name.to_owned(), "1")));
    // systemd reads /etc/sysctl.conf only through a link in sysctl.d, which not all hosts have.
    let (last_path, last) = ufw_settings(node)?.unwrap_or_default();
    let mut files = read_all(node, "sysctl.d")?;
    let persistent = persistent_settings(&files, (&last_path, &last));
    let own = SETTINGS_FILE.rsplit('/').next().unwrap_or_default();
    let all = required
        .iter()
        .map(|(name, value)| format!("{name}={value}\n"));
    files.insert(own.to_owned(), all.collect());
    let with_ours = persistent_settings(&files, (&last_path, &last));
    let setting = |(name, required): (String, &'static str)| {
        let found = files::read_optional(node.path(sysctl::path(&name)))?;
        let key = name.replace('/', ".");
        Ok(Setting {
            name,
            required,
            found: found.map(|value| String::from_utf8_lossy(&value).trim().to_owned()),
            is_persistent: persistent
                .get(&key)
                .is_some_and(|(value, _)| value == required),
            overridden_by: with_ours
                .get(&key)
                .filter(|(value, _)| value != required)
                .map(|(_, file)| {
                    if file.starts_with('/') {
                        file.clone()
                    } else {
                        format!("sysctl.d/{file}")
                    }
                }),
        })
    };
    required.into_iter().map(setting).collect()
}

/// The path and the text of the settings that ufw applies when it starts, which is after systemd's.
fn ufw_settings(node: &Node) -> Result<Option<(String, String)>, FileError> {
    let variable = |path, name| Ok::<_, FileError>(variables(&text(node, path)?).remove(name));
    if !variable("/etc/ufw/ufw.conf", "ENABLED")?.is_some_and(|it| it.eq_ignore_ascii_case("yes")) {
        return Ok(None);
    }
    let path = variable("/etc/default/ufw", "IPT_SYSCTL")?.filter(|it| it.starts_with('/'));
    path.map(|path| Ok((path.clone(), text(node, &path)?)))
        .transpose()
}

/// Reads the `.conf` files of a drop-in directory, by name. A file hides those of the same name in
/// lower-priority locations.
pub(super) fn read_all(
    node: &Node,
    directory: &str,
) -> Result<BTreeMap<String, String>, FileError> {
    let mut found = BTreeMap::new();
    for place in CONFIG_ROOTS {
        let place = Path::new(place).join(directory);
        for name in files::list(node.path(&place))? {
            if name.ends_with(".conf") && !found.contains_key(&name) {
                let contents = text(node, &place.join(&name).to_string_lossy())?;
                found.insert(name, contents);
            }
        }
    }
    Ok(found)
}

impl NodeFacts {
    /// True if both hosts have the same machine ID.
    pub(super) fn is_clone_of(&self, other: &Self) -> bool {
        self.machine_id.is_some() && self.machine_id == other.machine_id
    }
}

/// Joins node names with commas.
pub(super) fn join_names(names: &[&NodeName]) -> String {
    names
        .iter()
        .map(|name| name.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns true if `modules.builtin` or `modules.dep` has a line for this module.
fn lists_module(list: &str, name: &str) -> bool {
    let paths = list.lines().filter_map(|line| line.split(':').next());
    let mut files = paths.filter_map(|path| path.rsplit('/').next());
    files.any(|file| file.starts_with(&format!("{name}.ko")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::service::tests::host_with;

    #[test]
    fn a_setting_persists_only_if_what_runs_at_boot_leaves_it() {
        let forwarding = |contents: &[(&str, &str)]| {
            let own = [("/etc/sysctl.conf", "net.ipv4.ip_forward=1\n")];
            let (_root, node) = host_with(&[&own, contents].concat());
            let roles = Roles {
                pods: true,
                ..Roles::default()
            };
            let found = settings(&node, &roles).unwrap().remove(0);
            (found.is_persistent, found.overridden_by)
        };
        assert_eq!(forwarding(&[]), (false, None));
        let with_ufw = |state| {
            forwarding(&[
                ("/etc/sysctl.d/99-sysctl.conf", "->../sysctl.conf"),
                ("/etc/ufw/ufw.conf", state),
                ("/etc/default/ufw", "IPT_SYSCTL=/etc/ufw/sysctl.conf\n"),
                ("/etc/ufw/sysctl.conf", "net/ipv4/ip_forward=0\n"),
            ])
        };
        assert_eq!(with_ufw("ENABLED=no\n"), (true, None));
        let file = Some("/etc/ufw/sysctl.conf".to_owned());
        assert_eq!(with_ufw("ENABLED=yes\n"), (false, file));
    }

    fn write(root: &Path, path: &str, text: &str) {
        let path = root.join(path);
        files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        files::write_new(&path, text.as_bytes(), 0o644).unwrap();
    }

    #[test]
    fn a_host_is_read_from_its_root() {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("proc/swaps", "Filename\n/swap.img file 1 0 -2\n"),
            ("proc/net/tcp", "sl\n0: 0100007F:094B 00000000:0000 0A 0\n"),
            ("proc/sys/kernel/osrelease", "6.1.0\n"),
            ("proc/sys/net/ipv4/ip_forward", "0\n"),
            ("proc/7/cmdline", "/usr/bin/containerd\0"),
            ("etc/fstab", "/swap.img none swap sw 0 0\n"),
            ("etc/machine-id", "abc\n"),
            ("etc/modules-load.d/k8s.conf", "br_netfilter\n"),
            ("usr/lib/sysctl.d/k8s.conf", "net.ipv4.ip_forward=1\n"),
            ("etc/sysctl.d/k8s.conf", "net.ipv4.ip_forward=0\n"),
            (
                "lib/modules/6.1.0/modules.builtin",
                "kernel/fs/overlayfs/overlay.ko\n",
            ),
        ] {
            write(root.path(), path, text);
        }
        let node = Node {
            name: "m1".parse().unwrap(),
            host: crate::Host::at(root.path()),
        };
        let roles = Roles {
            etcd_ports: vec![2379, 2380],
            pods: true,
            ..Roles::default()
        };
        let found = facts(&node, &roles, Path::new("/var/lib/etcd")).unwrap();
        let module = |name, is_loaded, is_persistent| Module {
            is_installed: true,
            name,
            is_loaded,
            is_persistent,
        };
        let setting = |name: &str, found: Option<&str>, overridden_by: Option<&str>| Setting {
            name: name.to_owned(),
            required: "1",
            found: found.map(str::to_owned),
            is_persistent: false,
            overridden_by: overridden_by.map(str::to_owned),
        };
        let expected = NodeFacts {
            swaps: vec!["/swap.img".into()],
            fstab_swaps: vec!["/swap.img none swap sw 0 0".into()],
            swap_units: Vec::new(),
            swap_policy: SwapPolicy::Fails,
            modules: vec![
                module("overlay", true, true),
                module("br_netfilter", false, true),
            ],
            settings: vec![
                setting("net.ipv4.ip_forward", Some("0"), Some("sysctl.d/k8s.conf")),
                setting("net.bridge.bridge-nf-call-iptables", None, None),
            ],
            taken_ports: vec![2379],
            has_kubelet: false,
            has_joined: false,
            has_runtime: true,
            cgroups: None,
            leftovers: None,
            machine_id: Some("abc".into()),
        };
        assert_eq!(found, expected);
    }
}
