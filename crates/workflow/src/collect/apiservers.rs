//! Finds out which etcd each kube-apiserver uses, on disk and in its process, and whether it is ready.

use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{ApiAccess, ensure_ready, version};
use etcdha_engine::{apiserver_access, load_credentials};
use etcdha_host::node::Node;
use etcdha_host::{Hosts, parallel_map};
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::matching::server_names;
use etcdha_inventory::{ApiserverPod, ApiserverRow, EtcdServers, Fact, Part};
use etcdha_model::{ApiserverUrl, ClientUrl, ClusterSpec, Host, MemberSpec};
use etcdha_planner::credentials::kubeconfigs;

use super::Collector;
use crate::Cluster;
use crate::apiserver::credentials::{credential_candidates, select_credentials};
use crate::apiserver::nodes::{find_manifest, running_flags};
use crate::apiserver::outage::had_recent_outage;
use crate::hosts::files::operator_node;
use crate::hosts::identity;

impl Collector<'_> {
    pub(super) fn apiservers(&self) -> Fact<Vec<ApiserverRow>> {
        self.when(Part::Apiservers, |spec| {
            let mut nodes = identity::reachable(spec, spec.control_planes());
            nodes.push(operator_node());
            let is_change = self.sources.is_for_change();
            // The steps of a change use the masters' own credentials, which a renewal keeps valid.
            let kubeconfig = self.sources.kubeconfig.filter(|_| !is_change);
            Fact::Known(parallel_map(spec.control_planes(), |member| {
                let is_reached = nodes.iter().any(|node| node.name == member.name);
                // A change has no use for an apiserver whose host it can't work on.
                let nodes = if is_change && !is_reached {
                    &[]
                } else {
                    &nodes[..]
                };
                self.wait(row(spec, member, manifest(spec, member), nodes, kubeconfig))
            }))
        })
    }
}

/// Makes the reads that the row of a master needs.
pub(super) fn read_ahead(spec: &Cluster, member: &MemberSpec) {
    let node = spec.node(member);
    if let Ok(FoundManifest::One(manifest)) = manifest(spec, member) {
        let (settings, nodes) = (&manifest.settings, std::slice::from_ref(&node));
        let _ = running_flags(&node, &settings.process);
        let found = credential_candidates(None, &node, nodes, settings).unwrap_or_default();
        let _ = found.first().map(|files| load_credentials(files, nodes));
        had_recent_outage(&node);
    }
}

/// The manifest of a node, or why it can't be read here.
fn manifest(spec: &Cluster, member: &MemberSpec) -> Result<FoundManifest, String> {
    match identity::ensure(spec, [member]) {
        Ok(()) => find_manifest(&spec.node(member), member, spec)
            .map_err(|error| format!("{error}: {}", error.source)),
        // Its files are not accessible from here, but its apiserver may respond.
        Err(_) if !member.is_elsewhere() => {
            Ok(FoundManifest::OtherNode(PathBuf::new(), String::new()))
        }
        Err(refusal) => Err(refusal.what.lines().next().unwrap_or_default().to_owned()),
    }
}

async fn row(
    spec: &Cluster,
    member: &MemberSpec,
    found: Result<FoundManifest, String>,
    nodes: &[Node],
    kubeconfig: Option<&Path>,
) -> ApiserverRow {
    let node = spec.node(member);
    let url = ApiserverUrl::https(Host::Ip(member.address), spec.apiserver.port);
    let mut row = ApiserverRow {
        node: member.name.to_string(),
        url: url.to_string(),
        on_disk: None,
        running: None,
        ready: Err("there is nothing to verify it with".to_owned()),
        version: None,
        manifest_problem: None,
        pod: Fact::Absent,
    };
    let manifest = match found {
        Ok(FoundManifest::One(manifest)) => manifest,
        Ok(other) => {
            row.manifest_problem = manifest_problem(&other);
            return query(row, fallback_access(&spec.hosts, url, nodes, kubeconfig)).await;
        }
        Err(why) => {
            row.pod = Fact::Unreadable(why.clone());
            row.manifest_problem = Some(why);
            return query(row, fallback_access(&spec.hosts, url, nodes, kubeconfig)).await;
        }
    };
    let settings = &manifest.settings;
    row.url = settings.url.to_string();
    row.on_disk = Some(servers(spec, member, &settings.etcd.flags.servers));
    let mut is_in_effect = false;
    let on_host = running_flags(&node, &settings.process).and_then(|running| {
        is_in_effect = running.as_ref() == Some(&settings.etcd.flags);
        row.running = running.map(|flags| servers(spec, member, &flags.servers));
        credential_candidates(kubeconfig, &node, nodes, settings)
    });
    let hosts = &spec.hosts;
    let access = match on_host {
        Ok(places) => {
            let target = select_credentials(hosts, member, settings, places, nodes).await;
            row.pod = Fact::Known(ApiserverPod {
                path: manifest.path.clone(),
                etcd: settings.etcd.clone(),
                is_in_effect,
                had_recent_outage: had_recent_outage(&node),
                target: target.clone(),
            });
            target.and_then(|target| {
                apiserver_access(&target, hosts, nodes, hosts.request_timeout()).ok()
            })
        }
        Err(error) => {
            row.manifest_problem = Some(format!("{error}: {}", error.source));
            row.pod = Fact::read(Err(error));
            fallback_access(hosts, settings.url.clone(), nodes, kubeconfig)
        }
    };
    query(row, access).await
}

/// Returns access to an apiserver whose manifest is not available, using any kubeconfig found.
fn fallback_access(
    hosts: &Hosts,
    url: ApiserverUrl,
    nodes: &[Node],
    kubeconfig: Option<&Path>,
) -> Option<ApiAccess> {
    let masters = nodes.iter().map(|node| &node.name);
    let credentials =
        kubeconfigs(kubeconfig, masters).find_map(|files| load_credentials(&files, nodes).ok())?;
    Some(ApiAccess {
        url,
        credentials,
        hosts: hosts.clone(),
        timeout: hosts.request_timeout(),
    })
}

async fn query(mut row: ApiserverRow, access: Option<ApiAccess>) -> ApiserverRow {
    if let Some(access) = access {
        let (ready, version) = tokio::join!(ensure_ready(&access), version(&access));
        row.ready = ready;
        row.version = version.ok();
    }
    row
}

fn manifest_problem(found: &FoundManifest) -> Option<String> {
    match found {
        FoundManifest::One(_) => None,
        // Its files are elsewhere; nothing is wrong with that.
        FoundManifest::OtherNode(..) => None,
        FoundManifest::None => Some("its manifest directory holds no kube-apiserver".to_owned()),
        FoundManifest::Several(paths) => Some(format!("{} manifests are apiservers", paths.len())),
        FoundManifest::Unreadable(path, why) => Some(format!("{}: {why}", path.display())),
    }
}

fn servers(spec: &ClusterSpec, member: &MemberSpec, urls: &[String]) -> EtcdServers {
    let name = |url: &String| match url.parse::<ClientUrl>() {
        Ok(mut parsed) => {
            if parsed.0.host.is_loopback() {
                parsed.0.host = Host::Ip(member.address);
            }
            server_names(spec, &[parsed])
        }
        Err(_) => url.clone(),
    };
    EtcdServers {
        label: urls.iter().map(name).collect::<Vec<_>>().join(" "),
        urls: urls.to_vec(),
    }
}
