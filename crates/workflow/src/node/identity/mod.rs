//! Checks that a host is the one that the cluster file describes, before anything is read from or
//! written to it.
//!
//! A member without `root:` is the machine that etcdha runs on, but only if something proves it:
//! otherwise one host's certificates, data and manifests would be mistaken for another's. `observe`
//! collects the facts about a machine, and `evaluate` is pure.

mod claims;
mod evaluate;
mod observe;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_host::node::LocalNode;
use etcdha_host::{files, machine, parallel_map, remote, stat};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
pub(crate) use observe::flag_value as service_flag;

use super::files::local_node;
use crate::Refusal;
use crate::ssh;

/// Ids of the refusals.
#[cfg(test)]
pub(crate) const REFUSALS: [&str; 4] = [
    "host-root-missing",
    "host-is-another",
    "host-unproven",
    "hosts-share-root",
];

/// Ensures that each member's root directory leads to that member, and that no two are the same
/// machine.
///
/// # Errors
/// A [`Refusal`] with one of `REFUSALS`.
pub fn ensure<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let members: Vec<_> = members.into_iter().collect();
    ensure_distinct(&members)?;
    let mounted = parallel_map(&members, |member| ensure_mounted(member));
    mounted.into_iter().collect::<Result<(), _>>()?;
    let check = |member| evaluate::evaluate(spec, member, &observe::observe(spec, member));
    parallel_map(members, check).into_iter().collect()
}

/// Like [`ensure`], for members given by name. Names that are not in the cluster file are skipped.
///
/// # Errors
/// As [`ensure`].
pub(crate) fn ensure_named<'n>(
    spec: &ClusterSpec,
    names: impl IntoIterator<Item = &'n NodeName>,
) -> Result<(), Refusal> {
    ensure(spec, names.into_iter().filter_map(|name| spec.member(name)))
}

/// Returns the members that pass the identity check, for callers that only read.
pub(crate) fn reachable<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Vec<LocalNode> {
    let known = |member| ensure(spec, [member]).is_ok().then(|| local_node(member));
    parallel_map(members, known).into_iter().flatten().collect()
}

/// Lists the members that are this machine: it has their address, and the cluster file does not say
/// that they are elsewhere. Private addresses repeat, so `ssh:` and `root:` count for more.
pub(crate) fn on_this_machine(spec: &ClusterSpec) -> Vec<NodeName> {
    let members = with_local_address(spec).into_iter();
    let members = members.filter(|it| it.ssh.is_none() && it.root() == Path::new("/"));
    members.map(|member| member.name.clone()).collect()
}

/// Lists the members with `ssh:` that this machine resembles in more than their address: it also
/// has their host name, or runs their etcd.
pub(crate) fn resembling_this_machine(spec: &ClusterSpec) -> Vec<NodeName> {
    let resembles = |member: &&MemberSpec| {
        member.ssh.is_some() && evaluate::has_name_of(spec, member, &observe::observe(spec, member))
    };
    let members = with_local_address(spec).into_iter().filter(resembles);
    members.map(|member| member.name.clone()).collect()
}

/// Tells whether an address leads to this machine.
pub(crate) fn is_local_address(address: IpAddr) -> bool {
    address.is_loopback() || !observe::local_among(&[address].into()).is_empty()
}

fn with_local_address(spec: &ClusterSpec) -> Vec<&MemberSpec> {
    let found = observe::on_links(spec);
    let is_here = |member: &&MemberSpec| member.addresses().any(|own| found.contains(&own));
    spec.members.iter().filter(is_here).collect()
}

/// The identity of a root directory, whatever its path: symlinks and bind mounts can lead to the
/// same directory, and ssh aliases to the same machine. A directory that does not exist yet is
/// identified by its path.
#[derive(Debug)]
struct RootId {
    /// The machine ID, if the directory is a machine's own root and the ID is known.
    machine: Option<String>,
    /// Device and inode, as this machine numbers them.
    directory: Option<(u64, u64)>,
    path: PathBuf,
}

impl RootId {
    fn of(root: &Path) -> Self {
        let path = root.to_owned();
        if let Some((host, _)) = remote::host_of(root) {
            return Self {
                machine: host.machine(),
                directory: None,
                path,
            };
        }
        let found = stat::at(root).ok().flatten();
        Self {
            machine: (root == Path::new("/")).then(machine::id).flatten(),
            directory: found.map(|found| (found.device, found.inode)),
            path,
        }
    }
}

impl PartialEq for RootId {
    fn eq(&self, other: &Self) -> bool {
        match (&self.machine, &other.machine) {
            (Some(one), Some(other)) => one == other,
            _ if self.directory.is_some() && other.directory.is_some() => {
                self.directory == other.directory
            }
            _ => self.path == other.path,
        }
    }
}

/// Refuses an empty root directory, which suggests a failed mount. A missing one is accepted and
/// created later, so that files for a host can be collected there.
fn ensure_mounted(member: &MemberSpec) -> Result<(), Refusal> {
    let Some(root) = &member.root else {
        return Ok(());
    };
    if let Some(error) = ssh::connect_error(member) {
        let what = format!("{}: {error}", member.name);
        return Err(Refusal::new("host-root-missing", what, error.fix()));
    }
    match files::list(root) {
        Ok(names) if stat::exists(root) && names.iter().all(|name| name == "lost+found") => {
            Err(missing_root_refusal(member, root, "is empty"))
        }
        // Read errors are reported by whoever reads the directory later.
        _ => Ok(()),
    }
}

/// Like [`ensure`], for hosts that must run what is written: their root directories must also
/// exist.
///
/// # Errors
/// As [`ensure`].
pub fn ensure_running<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let members: Vec<_> = members.into_iter().collect();
    for member in &members {
        ensure_mounted(member)?;
        if let Some(root) = member.root.as_deref().filter(|root| !stat::is_dir(root)) {
            return Err(missing_root_refusal(member, root, "does not exist"));
        }
    }
    ensure(spec, members)
}

fn missing_root_refusal(member: &MemberSpec, root: &Path, why: &str) -> Refusal {
    let name = &member.name;
    let what = format!("{name}: its root directory {} {why}", root.display());
    let fix = format!("mount the root directory of {name} there");
    Refusal::new("host-root-missing", what, fix)
}

fn ensure_distinct(members: &[&MemberSpec]) -> Result<(), Refusal> {
    let mut seen: Vec<(&MemberSpec, RootId)> = Vec::new();
    for member in members {
        let id = RootId::of(member.root());
        let earlier = seen.iter().find(|(_, known)| *known == id);
        if let Some((other, _)) = earlier.filter(|(other, _)| other.name != member.name) {
            return Err(shared_root_refusal(other, member));
        }
        seen.push((member, id));
    }
    Ok(())
}

fn shared_root_refusal(first: &MemberSpec, second: &MemberSpec) -> Refusal {
    let what = match (&first.root, &second.root) {
        (None, None) => format!(
            "{} and {} have no root: in the cluster file, so this machine would be taken for both",
            first.name, second.name
        ),
        _ => format!(
            "{} and {} have one root directory: {} and {}",
            first.name,
            second.name,
            first.root().display(),
            second.root().display()
        ),
    };
    let fix = "say how to reach each host: ssh: HOST or root: DIR at each member; or name \
               only the member that is this machine";
    Refusal::new("hosts-share-root", what, fix)
}
