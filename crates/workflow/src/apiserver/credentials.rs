//! Chooses the credentials with which etcdha calls the Kubernetes API.
//!
//! A kubeconfig that the operator has named is the only one that is used. Without one, etcdha uses
//! the `admin.conf` of a master. To check a single apiserver, it can also fall back on the
//! certificates that this apiserver uses itself.

use std::io::ErrorKind;
use std::path::Path;

use etcdha_clients::apiserver::accepts_credentials;
use etcdha_engine::apiserver_access;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{Hosts, stat};
use etcdha_inventory::apiserver_manifest::ApiserverSettings;
use etcdha_model::MemberSpec;
use etcdha_planner::credentials::{ADMIN_CONF, kubeconfigs};
use etcdha_steps::{ApiserverTarget, CredentialFiles};

/// Returns true if a file with credentials is there. A user who is not root may be unable to see
/// one on this machine.
pub(crate) fn has_file(node: &Node, path: &Path) -> Result<bool, FileError> {
    let is_here = node.host.remote().is_none();
    match stat::is_file(node.path(path)) {
        Err(error) if is_here && error.source.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found,
    }
}

/// Lists candidate credentials for an apiserver, best first. Only its own node has to answer.
pub(crate) fn credential_candidates(
    kubeconfig: Option<&Path>,
    own_node: &Node,
    nodes: &[Node],
    settings: &ApiserverSettings,
) -> Result<Vec<CredentialFiles>, FileError> {
    if kubeconfig.is_some() {
        return Ok(kubeconfigs(kubeconfig, []).collect());
    }
    let admin = Path::new(ADMIN_CONF);
    let own = has_file(own_node, admin)?.then_some(own_node);
    let others = nodes.iter().filter(|node| node.name != own_node.name);
    let others = others.filter(|node| matches!(has_file(node, admin), Ok(true)));
    let holders = own.into_iter().chain(others).map(|node| &node.name);
    let mut candidates: Vec<_> = kubeconfigs(None, holders).collect();
    let ca = match &settings.client_ca {
        Some(ca) if has_file(own_node, ca)? => ca,
        _ => return Ok(candidates),
    };
    let with_pair = |pair| CredentialFiles::Files {
        on: own_node.name.to_string(),
        ca: ca.clone(),
        pair,
    };
    if let Some((cert, key)) = &settings.kubelet_pair
        && has_file(own_node, cert)?
        && has_file(own_node, key)?
    {
        candidates.push(with_pair(settings.kubelet_pair.clone()));
    }
    candidates.push(with_pair(None));
    Ok(candidates)
}

/// Returns the apiserver with the first credentials that it accepts or, if it accepts none, the
/// first that are readable.
pub(crate) async fn select_credentials(
    hosts: &Hosts,
    member: &MemberSpec,
    settings: &ApiserverSettings,
    candidates: Vec<CredentialFiles>,
    nodes: &[Node],
) -> Option<ApiserverTarget> {
    let mut first = None;
    for credentials in candidates {
        let target = ApiserverTarget {
            name: member.name.clone(),
            url: settings.url.clone(),
            process: settings.process.clone(),
            credentials,
        };
        let Ok(access) = apiserver_access(&target, hosts, nodes, hosts.request_timeout()) else {
            continue;
        };
        if accepts_credentials(&access).await {
            return Some(target);
        }
        first.get_or_insert(target);
    }
    first
}

#[cfg(test)]
mod tests {
    use etcdha_model::NodeName;
    use etcdha_planner::credentials::admin_conf;
    use etcdha_steps::Target;

    use super::*;

    #[test]
    fn the_operators_kubeconfig_rules_out_those_of_the_masters() {
        let masters: [NodeName; 2] = ["m1", "m2"].map(|name| name.parse().unwrap());
        let found: Vec<_> = kubeconfigs(None, &masters).collect();
        assert_eq!(found, masters.each_ref().map(admin_conf));

        let found: Vec<_> = kubeconfigs(Some(Path::new("/own.conf")), &masters).collect();
        let own = CredentialFiles::Kubeconfig {
            on: Target::Operator.to_string(),
            path: "/own.conf".into(),
        };
        assert_eq!(found, [own]);
    }
}
