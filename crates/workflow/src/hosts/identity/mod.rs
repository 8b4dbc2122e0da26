//! Checks that a host is the one that the cluster file describes, before anything is read from or
//! written to it.
//!
//! A member without `ssh:` or `root:` is the machine that etcdha runs on, but only if something
//! proves it: otherwise one host's certificates, data and manifests would be mistaken for
//! another's. `observe` collects the facts about a machine, and `evaluate` is pure.
//!
//! The check reads dozens of files, so the collector runs it once for each host
//! (`Cluster::for_inspection`).

mod claims;
mod evaluate;
mod observe;
#[cfg(test)]
mod tests;

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{Host, files, machine, parallel_map, stat};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, RefusalId};

use crate::hosts::survey::Survey;
use crate::{Cluster, Refusal};

/// Ensures that each member's host is that member, and that no two are the same machine.
///
/// # Errors
/// A [`Refusal`]: `host-root-missing`, `host-is-another`, `host-unproven` or `hosts-share-root`.
pub fn ensure<'m>(
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let hosts = parallel_map(members, |member| (member, spec.host(member)));
    ensure_distinct(&hosts)?;
    let mounted = parallel_map(&hosts, |(member, host)| ensure_accessible(member, host));
    mounted.into_iter().collect::<Result<(), _>>()?;
    let _observation = Survey::default().begin(spec);
    let checked = parallel_map(hosts, |(member, host)| {
        let check = || {
            let facts = observe::observe(spec, member, host);
            let facts = facts.map_err(|error| unreadable_refusal(member, &error))?;
            evaluate::evaluate(spec, member, &facts)
        };
        match spec.identities.get(&member.name) {
            Some(cached) => cached.get_or_init(check).clone(),
            None => check(),
        }
    });
    checked.into_iter().collect()
}

/// Like [`ensure`], for members given by name. Names that are not in the cluster file are skipped.
///
/// # Errors
/// As [`ensure`].
pub(crate) fn ensure_named<'n>(
    spec: &Cluster,
    names: impl IntoIterator<Item = &'n NodeName>,
) -> Result<(), Refusal> {
    ensure(spec, names.into_iter().filter_map(|name| spec.member(name)))
}

/// Returns the members that pass the identity check, for callers that only read.
pub(crate) fn reachable<'m>(
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Vec<Node> {
    let known = |member| ensure(spec, [member]).is_ok().then(|| spec.node(member));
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
        // The question is whether this machine would pass for the member without its `ssh:`.
        let mut here = (*member).clone();
        here.ssh.take().is_some()
            && observe::observe(spec, &here, Host::Local)
                .is_ok_and(|facts| evaluate::has_name_of(spec, &here, &facts))
    };
    let members = with_local_address(spec).into_iter().filter(resembles);
    members.map(|member| member.name.clone()).collect()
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
    host: Host,
}

impl RootId {
    fn of(host: &Host) -> Self {
        let machine = match host {
            Host::Local => machine::id(),
            Host::Mounted(_) => None,
            Host::Ssh(remote) => remote.machine(),
        };
        let found = host.remote().is_none().then(|| stat::at(host.root()).ok()?);
        Self {
            machine,
            directory: found.flatten().map(|found| (found.device, found.inode)),
            host: host.clone(),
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
            _ => self.host == other.host,
        }
    }
}

/// Refuses a host whose login failed, and an empty root directory, which suggests a failed mount. A
/// missing one is accepted and created later, so that files for a host can be collected there.
fn ensure_accessible(member: &MemberSpec, host: &Host) -> Result<(), Refusal> {
    if let Some(error) = host.login_error() {
        let what = format!("{}: {}", member.name, error.what);
        return Err(Refusal::new(RefusalId::HostRootMissing, what, &error.fix));
    }
    let Host::Mounted(root) = host else {
        return Ok(());
    };
    match (files::list(root), stat::exists(root)) {
        (Ok(names), Ok(true)) if names.iter().all(|name| name == "lost+found") => {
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
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let hosts = parallel_map(members, |member| (member, spec.host(member)));
    for (member, host) in &hosts {
        ensure_accessible(member, host)?;
        if let Host::Mounted(root) = host
            && !stat::is_dir(root).map_err(|error| unreadable_refusal(member, &error))?
        {
            return Err(missing_root_refusal(member, root, "does not exist"));
        }
    }
    ensure(spec, hosts.into_iter().map(|(member, _)| member))
}

fn unreadable_refusal(member: &MemberSpec, error: &FileError) -> Refusal {
    let name = &member.name;
    let what = format!("{name}: {error}: {}", error.source);
    let fix = format!("restore the access to {name}, then run this again");
    Refusal::new(RefusalId::HostRootMissing, what, fix)
}

fn missing_root_refusal(member: &MemberSpec, root: &Path, why: &str) -> Refusal {
    let name = &member.name;
    let what = format!("{name}: its root directory {} {why}", root.display());
    let fix = format!("mount the root directory of {name} there");
    Refusal::new(RefusalId::HostRootMissing, what, fix)
}

fn ensure_distinct(hosts: &[(&MemberSpec, Host)]) -> Result<(), Refusal> {
    let mut seen: Vec<(&MemberSpec, RootId)> = Vec::new();
    for (member, host) in hosts {
        let id = RootId::of(host);
        let earlier = seen.iter().find(|(_, known)| *known == id);
        if let Some((other, known)) = earlier.filter(|(other, _)| other.name != member.name) {
            return Err(shared_root_refusal([other, member], [&known.host, host]));
        }
        seen.push((member, id));
    }
    Ok(())
}

fn shared_root_refusal([first, second]: [&MemberSpec; 2], hosts: [&Host; 2]) -> Refusal {
    let what = match (first.is_elsewhere(), second.is_elsewhere()) {
        (false, false) => format!(
            "{} and {} have no root: in the cluster file, so this machine would be taken for both",
            first.name, second.name
        ),
        _ => format!(
            "{} and {} have one root directory: {} and {}",
            first.name, second.name, hosts[0], hosts[1]
        ),
    };
    let fix = "say how to reach each host: ssh: HOST or root: DIR at each member; or name \
               only the member that is this machine";
    Refusal::new(RefusalId::HostsShareRoot, what, fix)
}
