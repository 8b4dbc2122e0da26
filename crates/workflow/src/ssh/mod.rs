//! Hosts that are reached by ssh. While a command runs here, an etcdha agent on each host does the
//! work there.
//!
//! All other code works on root directories, local or remote ([`etcdha_host::remote`]). The
//! system's own `ssh` is used, so that aliases, jump hosts, ssh agents, hardware keys and known
//! hosts work as the operator expects.
//!
//! Invariant: a host that is or becomes unreachable still has a root directory. Every operation on
//! it fails, so this machine's files are never mistaken for the host's.

mod agent;
mod clean;
mod error;
mod glibc;
mod login;
mod password;
mod program;
mod scripts;

use std::borrow::Cow;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use agent::SERVES;
pub use clean::clean;
pub use error::SshError;
use etcdha_host::node::local_path;
use etcdha_host::{machine, remote};
use etcdha_model::{ClusterSpec, Host, MemberSpec, node_path};
use etcdha_plan::use_remote_keys;
pub use login::SshOptions;
use login::{Login, on_all};
pub use password::run_as_askpass;
pub use program::verify_upload;
pub(crate) use scripts::MARKER;

use crate::node;

/// The results of connecting that the operator should see, by host name.
#[derive(Debug, Default)]
pub struct ConnectReport {
    /// Hosts that got a copy of etcdha, and its directory.
    pub uploaded: Vec<(String, String)>,
    /// Hosts that can't be reached.
    pub failed: Vec<(String, SshError)>,
}

/// A host and its ssh destination.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    /// The name that is shown in front of its paths.
    label: String,
    destination: String,
    /// The names and addresses by which other hosts know it.
    names: Vec<Host>,
}

/// The connection to a host in this run.
struct HostConnection {
    target: Target,
    path: PathBuf,
    login: Arc<Login>,
    /// Why it can't be reached.
    failure: Option<SshError>,
}

static CONNECTIONS: Mutex<Vec<HostConnection>> = Mutex::new(Vec::new());

fn connections() -> MutexGuard<'static, Vec<HostConnection>> {
    CONNECTIONS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Connects to all members with `ssh:`, and sets their root directories in `spec`, including in the
/// CA's paths. This machine is accessed directly. An unreachable member is not an error here;
/// commands that need it refuse later.
pub fn connect(spec: &mut ClusterSpec, options: &SshOptions) -> ConnectReport {
    let user = spec.ssh.user.clone();
    let target = |member: &MemberSpec| target_of(member, user.as_deref());
    let has_ssh = spec.members.iter().any(|member| member.ssh.is_some());
    if has_ssh {
        let resembling = node::identity::resembling_this_machine(spec);
        let leads_here =
            |target: Target| !Login::new(&target.destination, options).leads_elsewhere();
        for member in &mut spec.members {
            if resembling.contains(&member.name) && target(member).is_some_and(leads_here) {
                member.ssh = None;
            }
        }
    }
    let targets: Vec<_> = spec.members.iter().filter_map(target).collect();
    let report = connect_all(&targets, options);
    for member in &mut spec.members {
        if let Some(target) = target(member) {
            // There is no root directory if the login led to this machine.
            (member.root, member.ssh) = (connected_root(&target), None);
        } else if has_ssh && member.root.is_some() {
            remote::dial_directly(names_of(member));
        }
    }
    if has_ssh {
        let here = node::identity::on_this_machine(spec);
        for member in here.iter().filter_map(|name| spec.member(name)) {
            remote::dial_directly(names_of(member));
        }
    }
    let roots: Vec<_> = spec
        .members
        .iter()
        .map(|member| (member.name.clone(), member.root().to_owned()))
        .collect();
    for path in spec
        .pki
        .ca
        .iter_mut()
        .flat_map(|ca| [&mut ca.cert, &mut ca.key])
    {
        let Some((name, on_host)) = node_path(path) else {
            continue;
        };
        if let Some((_, root)) = roots.iter().find(|(known, _)| *known == name) {
            *path = local_path(root, on_host);
        }
    }
    report
}

/// Connects to the given hosts, and returns their root directories in the same order.
pub fn connect_named(names: &[String], options: &SshOptions) -> (Vec<PathBuf>, ConnectReport) {
    let target = |name: &String| Target {
        label: name.clone(),
        destination: name.clone(),
        names: Vec::new(),
    };
    let targets: Vec<_> = names.iter().map(target).collect();
    let report = connect_all(&targets, options);
    (targets.iter().filter_map(connected_root).collect(), report)
}

/// Why a member with `ssh:` can't be reached; `None` if it can, or no connection was attempted.
pub(crate) fn connect_error(member: &MemberSpec) -> Option<SshError> {
    let root = member.root.as_deref()?;
    let connections = connections();
    let found = connections.iter().find(|found| found.path == root)?;
    found.failure.clone()
}

/// The root directory of the member with this name, if it is connected by ssh.
pub fn root_of_member(name: &str) -> Option<PathBuf> {
    let connections = connections();
    let mut connected = connections.iter().filter(|found| found.failure.is_none());
    let found = connected.find(|found| found.target.label == name)?;
    Some(found.path.clone())
}

/// The root directories of all hosts that are connected.
pub fn roots() -> Vec<PathBuf> {
    let connections = connections();
    let connected = connections.iter().filter(|found| found.failure.is_none());
    connected.map(|found| found.path.clone()).collect()
}

/// Ends all connections. Called at the end of a run.
pub fn disconnect_all() {
    remote::disconnect_all();
    for host in std::mem::take(&mut *connections()) {
        host.login.close();
    }
}

/// Rewrites paths below the root directories of remote hosts in `text` as `m1:/etc/hosts`.
pub fn with_host_paths(text: &str) -> Cow<'_, str> {
    let connections = connections();
    let root =
        |found: &HostConnection| (found.path.display().to_string(), found.target.label.clone());
    replace_roots(text, connections.iter().map(root).collect())
}

/// Replaces the longest root first, because the root of m1 is a prefix of that of m10.
fn replace_roots(text: &str, mut host_roots: Vec<(String, String)>) -> Cow<'_, str> {
    host_roots.sort_by_key(|(root, _)| std::cmp::Reverse(root.len()));
    let mut result = Cow::Borrowed(text);
    for (root, label) in host_roots {
        if result.contains(&root) {
            let host = format!("{label}:/");
            result = Cow::Owned(
                result
                    .replace(&format!("{root}/"), &host)
                    .replace(&root, &host),
            );
        }
    }
    result
}

/// Converts this run's root directories back into their cluster file form: `ssh:`, and `m1:/…` for
/// a CA on a host. Members that were not connected to get a destination modelled on the first one
/// that was.
pub fn declare(spec: &mut ClusterSpec) {
    let connections = connections();
    let mut host_roots = Vec::new();
    for member in &mut spec.members {
        let is_its_root = |found: &&HostConnection| member.root.as_ref() == Some(&found.path);
        if let Some(found) = connections.iter().find(is_its_root) {
            member.root = None;
            member.ssh = Some(found.target.destination.clone());
            host_roots.push((member.name.clone(), &found.path));
        }
    }
    let read = spec.members.iter().find(|member| member.ssh.is_some());
    if let Some(read) = read.cloned() {
        let others = spec.members.iter_mut();
        for member in others.filter(|other| other.root.is_none() && other.ssh.is_none()) {
            member.ssh = derive_destination(&read, member);
        }
    }
    for path in spec
        .pki
        .ca
        .iter_mut()
        .flat_map(|ca| [&mut ca.cert, &mut ca.key])
    {
        let inside = host_roots.iter().find_map(|(name, root)| {
            let inside = path.strip_prefix(root).ok()?;
            Some(format!("{name}:/{}", inside.display()))
        });
        if let Some(inside) = inside {
            *path = inside.into();
        }
    }
}

/// Derives a member's ssh destination from that of another: the same user, with its name or its
/// address.
fn derive_destination(known: &MemberSpec, member: &MemberSpec) -> Option<String> {
    let destination = known.ssh.as_deref()?;
    let (user, host) = match destination.rsplit_once('@') {
        Some((user, host)) => (format!("{user}@"), host),
        None => (String::new(), destination),
    };
    Some(if host == known.name.as_str() || member.address.is_ipv6() {
        format!("{user}{}", member.name)
    } else {
        format!("{user}{}", member.address)
    })
}

fn target_of(member: &MemberSpec, user: Option<&str>) -> Option<Target> {
    let destination = member.ssh.as_deref()?;
    Some(Target {
        label: member.name.to_string(),
        destination: with_user(destination, user),
        names: names_of(member),
    })
}

/// The hosts that may appear in the URLs of a member's servers.
fn names_of(member: &MemberSpec) -> Vec<Host> {
    let addresses = member.addresses().map(Host::Ip);
    addresses
        .chain([Host::Dns(member.name.to_string())])
        .collect()
}

fn with_user(destination: &str, user: Option<&str>) -> String {
    match user {
        Some(user) if !destination.contains('@') => format!("{user}@{destination}"),
        _ => destination.to_owned(),
    }
}

fn connected_root(target: &Target) -> Option<PathBuf> {
    let connections = connections();
    let found = connections
        .iter()
        .find(|found| found.target.destination == target.destination)?;
    Some(found.path.clone())
}

/// The local path of a host's root directory. It is stable across runs, because receipts record it.
fn root_of(destination: &str) -> PathBuf {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_@".contains(c);
    let plain = |c| if is_plain(c) { c } else { '_' };
    let own = rustix::process::geteuid();
    let directory = match env::var_os("XDG_RUNTIME_DIR") {
        _ if own.is_root() => PathBuf::from("/run/etcdha/hosts"),
        Some(runtime) if Path::new(&runtime).is_absolute() => {
            Path::new(&runtime).join("etcdha/hosts")
        }
        _ => env::temp_dir().join(format!("etcdha-{}/hosts", own.as_raw())),
    };
    directory.join(destination.chars().map(plain).collect::<String>())
}

/// Connects to the targets that have no connection yet.
fn connect_all(targets: &[Target], options: &SshOptions) -> ConnectReport {
    let mut new: Vec<&Target> = Vec::new();
    for target in targets {
        let is_known = |known: &Target| known.destination == target.destination;
        if connected_root(target).is_none() && !new.iter().any(|known| is_known(known)) {
            new.push(target);
        }
    }
    let login = |target: &&Target| Login::new(&target.destination, options);
    let logins: Vec<_> = new.iter().map(login).collect();
    let started = on_all(&logins, agent::start);
    let mut report = ConnectReport::default();
    for ((target, login), started) in new.into_iter().zip(logins).zip(started) {
        let label = target.label.clone();
        match &started {
            Ok(agent) if !target.names.is_empty() && is_this_run(&agent.link) => {
                login.close();
                continue;
            }
            Ok(agent) => report
                .uploaded
                .extend(agent.uploaded_to.clone().map(|dir| (label, dir))),
            Err(error) => report.failed.push((label, error.clone())),
        }
        register(target.clone(), login, started.map(|agent| agent.link));
    }
    report
}

/// Whether a login led to this machine, with no more privileges than this run has. Over such a
/// connection, the run would wait for its own locks.
fn is_this_run(link: &remote::Link) -> bool {
    let machine = &link.hello.machine;
    rustix::process::geteuid().is_root() && machine.is_some() && *machine == machine::id()
}

/// Registers a host and assigns its root directory.
fn register(target: Target, login: Login, link: Result<remote::Link, SshError>) {
    use_remote_keys();
    let mut path = root_of(&target.destination);
    // Two destinations may differ only in characters that `root_of` replaces.
    while connections().iter().any(|known| known.path == path) {
        path.as_mut_os_string().push("+");
    }
    let (login, failure) = (Arc::new(login), link.as_ref().err().cloned());
    let same = Arc::clone(&login);
    let reconnect: remote::Reconnect = Box::new(move || match agent::start(&same) {
        Ok(agent) => Ok(agent.link),
        Err(error) => Err(error.to_string()),
    });
    let link = link.map_err(|error| error.to_string());
    remote::register(path.clone(), target.names.clone(), link, Some(reconnect));
    connections().push(HostConnection {
        target,
        path,
        login,
        failure,
    });
}

#[cfg(test)]
mod tests {
    use etcdha_model::Topology;

    use super::*;

    #[test]
    fn a_path_is_shown_with_its_own_host() {
        let root = |name: &str| (format!("/run/hosts/{name}"), name.to_owned());
        let text = "/run/hosts/m1/etc, /run/hosts/m10/etc and /run/hosts/m1";
        let with_host_paths = replace_roots(text, ["m1", "m10"].map(root).into());
        assert_eq!(with_host_paths, "m1:/etc, m10:/etc and m1:/");
    }

    #[test]
    fn destinations_are_derived_from_a_known_one() {
        let member = |name: &str, address: &str| {
            let (name, address) = (name.parse().unwrap(), address.parse().unwrap());
            MemberSpec::new(name, address, Topology::Stacked)
        };
        let (mut m1, m2) = (member("m1", "10.0.0.11"), member("m2", "10.0.0.12"));
        for (known, expected) in [
            ("root@10.0.0.11", "root@10.0.0.12"),
            ("gate", "10.0.0.12"),
            ("m1", "m2"),
            ("ada@m1", "ada@m2"),
        ] {
            m1.ssh = Some(known.to_owned());
            assert_eq!(derive_destination(&m1, &m2).as_deref(), Some(expected));
        }
    }
}
