//! Removes the copies of etcdha from remote hosts.

use etcdha_model::ClusterSpec;

use super::error::SshError;
use super::login::{Login, SshOptions, on_all};
use super::{Target, agent, target_of};

/// A host and the number of copies that were removed there.
pub(crate) type Cleaned = (String, Result<usize, SshError>);

/// Cleans the hosts in `names` or, if that is empty, all that the cluster file reaches by ssh.
pub fn clean(spec: Option<&ClusterSpec>, names: &[String], options: &SshOptions) -> Vec<Cleaned> {
    let members = spec.map(|spec| spec.members.as_slice()).unwrap_or_default();
    let user = spec.and_then(|spec| spec.ssh.user.as_deref());
    let declared: Vec<Target> = members
        .iter()
        .filter_map(|member| target_of(member, user))
        .collect();
    let wanted = if names.is_empty() {
        declared
    } else {
        let named = |name: &String| {
            let mut known = declared.iter().filter(|known| known.label == *name);
            known.next().cloned().unwrap_or_else(|| Target {
                names: Vec::new(),
                label: name.clone(),
                destination: name.clone(),
            })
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
    let login = |target: &Target| Login::new(&target.destination, options);
    let logins: Vec<_> = wanted.iter().map(login).collect();
    let removed = on_all(&logins, agent::remove);
    logins.iter().for_each(Login::close);
    let labels = wanted.into_iter().map(|target| target.label);
    labels.zip(removed).collect()
}
