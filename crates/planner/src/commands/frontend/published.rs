//! The list of masters that `apply` publishes in `cluster-info`, and a worker's copy of it.
//!
//! A worker follows that list only if it has a copy, which `node join` writes. The copy's first line
//! names the servers of the worker's own file. Once that file has other servers, as after `apply` on a
//! worker that was added to the cluster file, the copy no longer counts.
//!
//! Only servers are taken from the list. Addresses, paths and trust stay as they were installed.

use std::path::{Path, PathBuf};

use etcdha_inventory::control_plane::ConfigMap;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::{ClusterSpec, Frontend};
use etcdha_steps::{Action, PublishFrontend, Step, Target};

use crate::frontend_files::STATE_DIR;

/// Returns what `apply` publishes; `None` for a cluster without a front end.
pub fn text(spec: &ClusterSpec) -> Option<String> {
    let frontend = spec.node_frontend();
    (!frontend.services.is_empty()).then(|| frontend.render())
}

/// Returns the step that brings the published list up to date.
pub(crate) fn step(spec: &ClusterSpec, facts: &ClusterNodes) -> Option<Step> {
    let maps = &facts.config_maps;
    // No ConfigMap is known of a cluster that has yet to be created.
    let has_place = maps.is_empty() || maps.iter().any(|it| it.map == ConfigMap::ClusterInfo);
    let publish = PublishFrontend {
        api: facts.api.clone(),
        from: facts.published_frontend.clone(),
        to: text(spec),
    };
    (has_place && publish.from != publish.to)
        .then(|| Step::new(Target::Cluster, Action::PublishFrontend(Box::new(publish))))
}

/// Where a worker keeps its copy.
pub fn copy_path() -> PathBuf {
    Path::new(STATE_DIR).join("published.yaml")
}

/// Renders the copy in which the servers of `current` replace those of the file `installed`.
pub fn render_copy(installed: &Frontend, current: &Frontend) -> String {
    first_line(installed) + &current.render()
}

/// Returns `installed` with the servers of a copy; `None` if the copy belongs to another file. A
/// damaged copy changes no server, and the worker goes on following.
pub fn with_copy(installed: &Frontend, copy: &str) -> Option<Frontend> {
    let list = copy.strip_prefix(&first_line(installed))?;
    Some(with_servers(installed, list).unwrap_or_else(|| installed.clone()))
}

fn first_line(installed: &Frontend) -> String {
    let servers = installed.services.values().flat_map(|it| it.servers.keys());
    let servers = Vec::from_iter(servers.map(ToString::to_string)).join(", ");
    format!("# The masters in cluster-info, in place of {servers}\n")
}

/// Returns `frontend` with the servers of a published list. A server that stays keeps its weight.
/// Returns `None` if the list is invalid, or has no server for one of the virtual addresses.
pub fn with_servers(frontend: &Frontend, list: &str) -> Option<Frontend> {
    let mut published = Frontend::parse(list).ok()?.frontend;
    let mut changed = frontend.clone();
    for (key, service) in &mut changed.services {
        let mut servers = published.services.remove(key)?.servers;
        if servers.is_empty() {
            return None;
        }
        for (address, server) in &mut servers {
            *server = service.servers.get(address).copied().unwrap_or(*server);
        }
        service.servers = servers;
    }
    changed.names = published.names;
    Some(changed)
}

/// Adds the servers of `current` to `next`. That is for a list none of whose masters answers: they
/// may be about to start, or a restore may have brought back an old list.
pub fn keep_servers(next: &mut Frontend, current: &Frontend) {
    for (key, service) in &mut next.services {
        let kept = current.services.get(key).into_iter();
        service.servers.extend(kept.flat_map(|it| &it.servers));
    }
    for (address, name) in &current.names {
        next.names.entry(*address).or_insert_with(|| name.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::apply::tests::{finished, request, stock};

    fn list(vip: &str, hosts: &[u8]) -> String {
        let servers = hosts.iter().map(|it| format!("{{address: 10.0.0.{it}}}"));
        format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\n\
             services: [{{vip: {vip}, servers: [{}]}}]\n",
            Vec::from_iter(servers).join(", ")
        )
    }

    fn frontend(hosts: &[u8]) -> Frontend {
        let text = list("169.254.247.1", hosts);
        Frontend::parse(&text).unwrap().frontend
    }

    #[test]
    fn the_list_is_published_once_and_again_for_other_masters() {
        let mut spec = request().spec;
        assert!(step(&spec, &stock()).is_some());
        assert!(step(&spec, &finished()).is_none());
        spec.members.remove(1);
        assert!(step(&spec, &finished()).is_some());
    }

    #[test]
    fn only_the_servers_of_a_valid_list_are_taken() {
        let own = frontend(&[1, 2]);
        let text = list("169.254.247.1", &[2, 3]) + "probe: {insecure: true}\n";
        assert_eq!(with_servers(&own, &text), Some(frontend(&[2, 3])));
        let (empty, other) = (list("169.254.247.1", &[]), list("169.254.247.2", &[3]));
        for text in ["", "{", &empty, &other] {
            assert_eq!(with_servers(&own, text), None, "{text}");
        }
    }

    #[test]
    fn a_copy_counts_until_the_file_gets_other_servers() {
        let (own, current) = (frontend(&[1, 2]), frontend(&[2, 3]));
        let copy = render_copy(&own, &current);
        assert_eq!(with_copy(&own, &copy), Some(current));
        assert_eq!(with_copy(&frontend(&[4]), &copy), None);
        assert_eq!(with_copy(&own, &(copy + "\n{")), Some(own));
    }

    #[test]
    fn old_servers_can_be_kept_beside_new_ones() {
        let mut next = frontend(&[3]);
        keep_servers(&mut next, &frontend(&[1, 2]));
        assert_eq!(next, frontend(&[1, 2, 3]));
    }
}
