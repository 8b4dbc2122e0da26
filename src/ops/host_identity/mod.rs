//! Whether a host is the one that the cluster file says, before anything is read or written as that host's.
//!
//! A member without `root:` is the machine that etcdha runs on, and only where something proves it: else one
//! host's certificates, data and manifests would be taken for another's. `look` gathers what a machine tells
//! about itself, `judge` is pure.

mod claims;
mod judge;
mod look;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use crate::model::{ClusterSpec, MemberSpec, NodeName};
use crate::node::LocalNode;
use crate::sys::{self, at_once, far, files, machine};

use super::Refusal;
use super::node_files::local_node;
use super::ssh_hosts;

/// Ids of the refusals.
pub const REFUSALS: [&str; 4] = [
    "host-root-missing",
    "host-is-another",
    "host-unproven",
    "hosts-share-root",
];

/// Makes sure that each of these members is reached under its own name, and no two are one machine.
///
/// # Errors
/// A [`Refusal`] with one of [`REFUSALS`].
pub fn demand<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let members: Vec<_> = members.into_iter().collect();
    demand_distinct(&members)?;
    let mounted = at_once(&members, |member| demand_mounted(member));
    mounted.into_iter().collect::<Result<(), _>>()?;
    let judged = |member| judge::judge(spec, member, &look::look(spec, member));
    at_once(members, judged).into_iter().collect()
}

/// As [`demand`], of members by their names; a name that the cluster file does not know is left out.
///
/// # Errors
/// As [`demand`].
pub fn demand_named<'n>(
    spec: &ClusterSpec,
    names: impl IntoIterator<Item = &'n NodeName>,
) -> Result<(), Refusal> {
    demand(spec, names.into_iter().filter_map(|name| spec.member(name)))
}

/// Those of the members that are reached under their own names, for who only looks around.
pub fn reachable<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Vec<LocalNode> {
    let known = |member| demand(spec, [member]).is_ok().then(|| local_node(member));
    at_once(members, known).into_iter().flatten().collect()
}

/// The members whose addresses links of this machine have: it is they.
pub fn on_this_machine(spec: &ClusterSpec) -> Vec<NodeName> {
    let found = look::on_links(spec);
    let is_here = |member: &&MemberSpec| member.addresses().any(|own| found.contains(&own));
    let members = spec.members.iter().filter(is_here);
    members.map(|member| member.name.clone()).collect()
}

/// What makes two root directories one, whatever they are called: links and bind mounts lead to the same
/// directory, and names that ssh knows to the same machine. One that is not there yet is known by its path.
#[derive(Debug)]
struct RootId {
    /// The machine whose own root it is, where that is known.
    machine: Option<String>,
    /// Device and inode, as this machine numbers them.
    directory: Option<(u64, u64)>,
    path: PathBuf,
}

impl RootId {
    fn of(root: &Path) -> Self {
        let path = root.to_owned();
        if let Some((host, _)) = far::host_of(root) {
            return Self {
                machine: host.machine(),
                directory: None,
                path,
            };
        }
        let found = sys::look::at(root).ok().flatten();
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

/// An empty directory is where a host would be, had its mount not failed. One that is not there is made: files for a
/// host can be collected there.
fn demand_mounted(member: &MemberSpec) -> Result<(), Refusal> {
    let Some(root) = &member.root else {
        return Ok(());
    };
    if let Some(error) = ssh_hosts::why_unreached(member) {
        let what = format!("{}: {error}", member.name);
        return Err(Refusal::new("host-root-missing", what, error.fix()));
    }
    match files::list(root) {
        Ok(names) if sys::look::exists(root) && names.iter().all(|name| name == "lost+found") => {
            Err(no_host(member, root, "is empty"))
        }
        // What can't be read is told by whoever reads it.
        _ => Ok(()),
    }
}

/// As [`demand`], where hosts have to run what is written there: their root directories are there, too.
///
/// # Errors
/// As [`demand`].
pub fn demand_running<'m>(
    spec: &ClusterSpec,
    members: impl IntoIterator<Item = &'m MemberSpec>,
) -> Result<(), Refusal> {
    let members: Vec<_> = members.into_iter().collect();
    for member in &members {
        demand_mounted(member)?;
        if let Some(root) = member
            .root
            .as_deref()
            .filter(|root| !sys::look::is_dir(root))
        {
            return Err(no_host(member, root, "does not exist"));
        }
    }
    demand(spec, members)
}

fn no_host(member: &MemberSpec, root: &Path, why: &str) -> Refusal {
    let name = &member.name;
    let what = format!("{name}: its root directory {} {why}", root.display());
    let fix = format!("mount the root directory of {name} there");
    Refusal::new("host-root-missing", what, fix)
}

fn demand_distinct(members: &[&MemberSpec]) -> Result<(), Refusal> {
    let mut seen: Vec<(&MemberSpec, RootId)> = Vec::new();
    for member in members {
        let id = RootId::of(member.root());
        let earlier = seen.iter().find(|(_, known)| *known == id);
        if let Some((other, _)) = earlier.filter(|(other, _)| other.name != member.name) {
            return Err(one_root(other, member));
        }
        seen.push((member, id));
    }
    Ok(())
}

fn one_root(first: &MemberSpec, second: &MemberSpec) -> Refusal {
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
