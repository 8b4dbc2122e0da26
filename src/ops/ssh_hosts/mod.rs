//! Hosts that are reached by ssh: etcdha on the host does what is to be done there, while a command runs here.
//!
//! Everything else works on root directories, whoever they belong to ([`crate::sys::far`]). `ssh` is the system's own, so that
//! aliases, jump hosts, agents, hardware keys and known hosts are what the operator is used to.
//!
//! Invariant: a host that can't be reached, or no longer, has a root directory all the same: everything that is done with it
//! fails, and nobody takes this machine's files for the host's.

mod clean;
mod error;
mod far_end;
mod login;
mod password;
mod program;
mod shell_lines;

use std::borrow::Cow;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::model::{ClusterSpec, Host, MemberSpec, node_path};
use crate::node::below;
use crate::plan::use_remote_keys;
use crate::sys::far;

use super::host_identity;
use login::{Login, on_all};

pub use clean::{Cleaned, clean};
pub use error::SshError;
pub use far_end::SERVES;
pub use login::Wish;
pub use password::answer_to_ssh;
pub use program::arrived;
pub use shell_lines::MARK;

/// What the operator should hear of hosts that were tried, each with its name.
#[derive(Debug, Default)]
pub struct Tried {
    /// Those that got a copy of etcdha, and its directory.
    pub brought: Vec<(String, String)>,
    /// Those that can't be reached.
    pub failed: Vec<(String, SshError)>,
}

/// A host and how `ssh` calls it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    /// What people read in front of its paths.
    label: String,
    destination: String,
    /// What other hosts call it.
    names: Vec<Host>,
}

/// A host of this run.
struct Reached {
    target: Target,
    path: PathBuf,
    login: Arc<Login>,
    /// Why it can't be reached.
    failure: Option<SshError>,
}

static REACHED: Mutex<Vec<Reached>> = Mutex::new(Vec::new());

fn reached() -> MutexGuard<'static, Vec<Reached>> {
    REACHED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reaches all members with `ssh:`, and names their root directories in the cluster, also where the CA lies on one of
/// them. This machine is reached as it is. Who needs a member that can't be reached is refused later.
pub fn reach(spec: &mut ClusterSpec, wish: &Wish) -> Tried {
    if spec.members.iter().any(|member| member.ssh.is_some()) {
        let here = host_identity::on_this_machine(spec);
        for member in &mut spec.members {
            let is_here = here.contains(&member.name);
            if is_here {
                member.ssh = None;
            }
            if is_here || member.root.is_some() {
                far::stay_near(names_of(member));
            }
        }
    }
    let user = spec.ssh.user.clone();
    let target = |member: &MemberSpec| target_of(member, user.as_deref());
    let wanted: Vec<_> = spec.members.iter().filter_map(target).collect();
    let tried = reach_all(&wanted, wish);
    for member in &mut spec.members {
        if let Some(target) = target(member) {
            (member.root, member.ssh) = (place_of(&target), None);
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
            *path = below(root, on_host);
        }
    }
    tried
}

/// The root directories of hosts that a person named, in this order.
pub fn reach_named(names: &[String], wish: &Wish) -> (Vec<PathBuf>, Tried) {
    let target = |name: &String| Target {
        label: name.clone(),
        destination: name.clone(),
        names: Vec::new(),
    };
    let wanted: Vec<_> = names.iter().map(target).collect();
    let tried = reach_all(&wanted, wish);
    (wanted.iter().filter_map(place_of).collect(), tried)
}

/// Why a member with `ssh:` can't be reached; none where it can, or nobody has tried.
pub fn why_unreached(member: &MemberSpec) -> Option<SshError> {
    let place = member.root.as_deref()?;
    let reached = reached();
    let found = reached.iter().find(|found| found.path == place)?;
    found.failure.clone()
}

/// Where the member of this name has its files here, if it is reached by ssh.
pub fn root_of_member(name: &str) -> Option<PathBuf> {
    let reached = reached();
    let mut connected = reached.iter().filter(|found| found.failure.is_none());
    let found = connected.find(|found| found.target.label == name)?;
    Some(found.path.clone())
}

/// The root directories of all hosts that are connected.
pub fn roots() -> Vec<PathBuf> {
    let reached = reached();
    let connected = reached.iter().filter(|found| found.failure.is_none());
    connected.map(|found| found.path.clone()).collect()
}

/// Ends all connections. Called at the end of a run.
pub fn release() {
    far::part();
    for host in std::mem::take(&mut *reached()) {
        host.login.close();
    }
}

/// The text with paths of hosts as `m1:/etc/hosts`, not below the place where they are mounted.
pub fn shown(text: &str) -> Cow<'_, str> {
    let reached = reached();
    let place = |found: &Reached| (found.path.display().to_string(), found.target.label.clone());
    named(text, reached.iter().map(place).collect())
}

/// The longest first: the place of m10 begins as that of m1 does.
fn named(text: &str, mut places: Vec<(String, String)>) -> Cow<'_, str> {
    places.sort_by_key(|(place, _)| std::cmp::Reverse(place.len()));
    let mut shown = Cow::Borrowed(text);
    for (place, label) in places {
        if shown.contains(&place) {
            let host = format!("{label}:/");
            shown = Cow::Owned(
                shown
                    .replace(&format!("{place}/"), &host)
                    .replace(&place, &host),
            );
        }
    }
    shown
}

/// Turns root directories that were mounted for this run back into what a cluster file says: `ssh:`, and `m1:/…` where the CA
/// lies on a host. Members that nobody has read are reached as the first that somebody has.
pub fn declare(spec: &mut ClusterSpec) {
    let reached = reached();
    let mut places = Vec::new();
    for member in &mut spec.members {
        let is_its_root = |found: &&Reached| member.root.as_ref() == Some(&found.path);
        if let Some(found) = reached.iter().find(is_its_root) {
            member.root = None;
            member.ssh = Some(found.target.destination.clone());
            places.push((member.name.clone(), &found.path));
        }
    }
    let read = spec.members.iter().find(|member| member.ssh.is_some());
    if let Some(read) = read.cloned() {
        let others = spec.members.iter_mut();
        for member in others.filter(|other| other.root.is_none() && other.ssh.is_none()) {
            member.ssh = alike(&read, member);
        }
    }
    for path in spec
        .pki
        .ca
        .iter_mut()
        .flat_map(|ca| [&mut ca.cert, &mut ca.key])
    {
        let inside = places.iter().find_map(|(name, place)| {
            let inside = path.strip_prefix(place).ok()?;
            Some(format!("{name}:/{}", inside.display()))
        });
        if let Some(inside) = inside {
            *path = inside.into();
        }
    }
}

/// What ssh calls a host, told from what it calls another one: by its name, or as the same user at its address.
fn alike(known: &MemberSpec, member: &MemberSpec) -> Option<String> {
    let destination = known.ssh.as_deref()?;
    let (user, host) = match destination.rsplit_once('@') {
        Some((user, host)) => (format!("{user}@"), host),
        None => (String::new(), destination),
    };
    Some(
        match host == known.name.as_str() || member.address.is_ipv6() {
            true => format!("{user}{}", member.name),
            false => format!("{user}{}", member.address),
        },
    )
}

fn target_of(member: &MemberSpec, user: Option<&str>) -> Option<Target> {
    let destination = member.ssh.as_deref()?;
    Some(Target {
        label: member.name.to_string(),
        destination: with_user(destination, user),
        names: names_of(member),
    })
}

/// What stands in the URLs of a member's servers.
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

fn place_of(target: &Target) -> Option<PathBuf> {
    let reached = reached();
    let found = reached
        .iter()
        .find(|found| found.target.destination == target.destination)?;
    Some(found.path.clone())
}

/// The root directory that a host has here. Receipts name it, so it is the same each time.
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

/// Reaches all that nobody has reached yet.
fn reach_all(wanted: &[Target], wish: &Wish) -> Tried {
    let mut new: Vec<&Target> = Vec::new();
    for target in wanted {
        let is_known = |known: &Target| known.destination == target.destination;
        if place_of(target).is_none() && !new.iter().any(|known| is_known(known)) {
            new.push(target);
        }
    }
    let login = |target: &&Target| Login::new(&target.destination, wish);
    let logins: Vec<_> = new.iter().map(login).collect();
    let started = on_all(&logins, far_end::start);
    let mut tried = Tried::default();
    for ((target, login), started) in new.into_iter().zip(logins).zip(started) {
        let label = target.label.clone();
        match &started {
            Ok(end) => tried
                .brought
                .extend(end.brought.clone().map(|dir| (label, dir))),
            Err(error) => tried.failed.push((label, error.clone())),
        }
        join(target.clone(), login, started.map(|end| end.link));
    }
    tried
}

/// Gives a host its root directory.
fn join(target: Target, login: Login, link: Result<far::Link, SshError>) {
    use_remote_keys();
    let mut path = root_of(&target.destination);
    // Two names may differ in nothing but what a path can't hold.
    while reached().iter().any(|known| known.path == path) {
        path.as_mut_os_string().push("+");
    }
    let (login, failure) = (Arc::new(login), link.as_ref().err().cloned());
    let same = Arc::clone(&login);
    let again: far::Again = Box::new(move || match far_end::start(&same) {
        Ok(end) => Ok(end.link),
        Err(error) => Err(error.to_string()),
    });
    let link = link.map_err(|error| error.to_string());
    far::join(path.clone(), target.names.clone(), link, Some(again));
    reached().push(Reached {
        target,
        path,
        login,
        failure,
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Topology;

    #[test]
    fn a_path_is_told_by_its_own_host() {
        let place = |name: &str| (format!("/run/hosts/{name}"), name.to_owned());
        let text = "/run/hosts/m1/etc, /run/hosts/m10/etc and /run/hosts/m1";
        let shown = named(text, ["m1", "m10"].map(place).into());
        assert_eq!(shown, "m1:/etc, m10:/etc and m1:/");
    }

    #[test]
    fn others_are_reached_as_the_one_that_was_read() {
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
            assert_eq!(alike(&m1, &m2).as_deref(), Some(expected));
        }
    }
}
