//! Removes the copies of etcdha from remote hosts.

use etcdha_host::parallel_map;
use etcdha_model::ClusterSpec;

use super::error::SshError;
use super::{Ssh, agent, named_target, target_of};

/// A host and the number of copies that were removed there.
pub(crate) type Cleaned = (String, Result<usize, SshError>);

/// Cleans the hosts in `names` or, if that is empty, all that the cluster file reaches by ssh.
pub fn clean(spec: Option<&ClusterSpec>, names: &[String], ssh: &Ssh) -> Vec<Cleaned> {
    let members = spec.map(|spec| spec.members.as_slice()).unwrap_or_default();
    let targets = members.iter().filter_map(|member| target_of(spec?, member));
    let declared: Vec<_> = targets.collect();
    let wanted = if names.is_empty() {
        declared
    } else {
        let named = |name: &String| {
            let known = declared.iter().find(|known| known.name == *name);
            known.cloned().unwrap_or_else(|| named_target(name))
        };
        // Nothing was copied to a member that is this machine, or whose root directory is
        // mounted.
        let is_local = |name: &String| {
            members
                .iter()
                .any(|it| it.name.as_str() == name && it.ssh.is_none())
        };
        names
            .iter()
            .filter(|name| !is_local(name))
            .map(named)
            .collect()
    };
    parallel_map(wanted, |target| {
        let removed = ssh.login(&target).attempt(agent::remove);
        (target.name, removed)
    })
}
