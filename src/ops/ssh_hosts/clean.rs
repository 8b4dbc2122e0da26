//! Takes etcdha away from the hosts that it was brought to.

use super::error::SshError;
use super::login::{Login, Wish, on_all};
use super::{Target, far_end, target_of};
use crate::model::ClusterSpec;

/// A host and how many programs were removed there.
pub type Cleaned = (String, Result<usize, SshError>);

/// Cleans the hosts that a person named, or all that the cluster file reaches by ssh.
pub fn clean(spec: Option<&ClusterSpec>, names: &[String], wish: &Wish) -> Vec<Cleaned> {
    let members = spec.map(|spec| spec.members.as_slice()).unwrap_or_default();
    let user = spec.and_then(|spec| spec.ssh.user.as_deref());
    let declared: Vec<Target> = members
        .iter()
        .filter_map(|member| target_of(member, user))
        .collect();
    let wanted = match names.is_empty() {
        true => declared,
        false => {
            let named = |name: &String| {
                let mut known = declared.iter().filter(|known| known.label == *name);
                known.next().cloned().unwrap_or_else(|| Target {
                    names: Vec::new(),
                    label: name.clone(),
                    destination: name.clone(),
                })
            };
            // Nothing was copied to a member that is this machine, or whose root directory is mounted.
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
        }
    };
    let login = |target: &Target| Login::new(&target.destination, wish);
    let logins: Vec<_> = wanted.iter().map(login).collect();
    let removed = on_all(&logins, far_end::remove);
    logins.iter().for_each(Login::close);
    let labels = wanted.into_iter().map(|target| target.label);
    labels.zip(removed).collect()
}
