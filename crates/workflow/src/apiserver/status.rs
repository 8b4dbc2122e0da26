//! `apiserver status`: which etcd each kube-apiserver uses, on disk and in the running process,
//! whether it is ready, which members are unused, and which scheduler and controller manager lead.

use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{ApiAccess, ensure_ready, version};
use etcdha_clients::etcd::{self, ClusterAccess, ClusterView};
use etcdha_host::node::Node;
use etcdha_host::{Hosts, parallel_map};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{ApiserverUrl, ClientUrl, ClusterId, ClusterSpec, Host, MemberSpec};
use jiff::Timestamp;
use tokio::task::JoinSet;

use super::credentials::{credential_candidates, kubeconfigs, select_credentials};
use super::leases::{LeaseRow, allow_for_restarts, leases};
use super::nodes::{ApiserverManifest, FoundManifest, control_plane, find_manifest, running_flags};
use crate::Cluster;
use crate::cluster::second_cluster::Stray;
use crate::findings::{Danger, Finding, FindingId};
use crate::node;
use crate::node::files::operator_node;

/// The status of all apiservers.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiserverStatus {
    /// The cluster file's name.
    pub name: String,
    /// The cluster ID, if etcd responds.
    pub cluster_id: Option<ClusterId>,
    /// One row per apiserver.
    pub apiservers: Vec<ApiserverRow>,
    /// Members that no apiserver uses.
    pub unused: Vec<String>,
    /// True if all unused members are being removed.
    pub unused_are_leaving: bool,
    /// The leader election leases.
    pub leases: Vec<LeaseRow>,
    pub problems: Vec<Finding>,
}

/// The status of one apiserver.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiserverRow {
    pub node: String,
    /// The URL it serves at.
    pub url: String,
    /// The etcd servers in its manifest, if that is readable.
    pub on_disk: Option<EtcdServers>,
    /// The etcd servers in its process's flags, if that is visible.
    pub running: Option<EtcdServers>,
    /// Whether it is ready, or why not.
    pub ready: Result<(), String>,
    /// Its version, if it responds.
    pub version: Option<String>,
    /// What is wrong with its manifest.
    pub manifest_problem: Option<String>,
}

/// A list of etcd servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdServers {
    /// The URLs as given in the flag.
    pub urls: Vec<String>,
    /// For display: members by name.
    pub label: String,
}

/// Queries every apiserver of the cluster file, and etcd.
pub async fn observe(
    spec: &Cluster,
    access: &ClusterAccess,
    kubeconfig: Option<&Path>,
    now: Timestamp,
) -> ApiserverStatus {
    let masters = node::identity::reachable(spec, control_plane(spec));
    let mut nodes = masters.clone();
    nodes.push(operator_node());
    let manifests = parallel_map(control_plane(spec), |it| (it, manifest(spec, it)));
    let readable = || {
        manifests
            .iter()
            .filter_map(|(_, found)| single_manifest(found.as_ref().ok()?))
    };
    let prefix = readable()
        .map(|manifest| manifest.settings.etcd.prefix.clone())
        .next();
    let mut tasks = JoinSet::new();
    for (number, (member, found)) in manifests.iter().enumerate() {
        let (member, spec, nodes) = ((*member).clone(), spec.clone(), nodes.clone());
        let found = found.clone();
        let kubeconfig = kubeconfig.map(Path::to_owned);
        let task = async move {
            (
                number,
                row(&spec, &member, found, &nodes, kubeconfig.as_deref()).await,
            )
        };
        tasks.spawn(task);
    }
    // Run concurrently, so an unreachable host costs only one timeout.
    let (mut rows, view) = tokio::join!(tasks.join_all(), etcd::observe(access));
    rows.sort_by_key(|(number, _)| *number);
    let apiservers: Vec<_> = rows.into_iter().map(|(_, row)| row).collect();
    let used: Vec<ClientUrl> = readable()
        .flat_map(|m| m.settings.etcd.dial.clone())
        .collect();
    let prefix = prefix.unwrap_or_else(|| "/registry".to_owned());
    let mut leases = match &view {
        Ok(view) => leases(&access.with_endpoints(view.live_endpoints()), &prefix, now).await,
        Err(_) => Vec::new(),
    };
    allow_for_restarts(&mut leases, &masters);
    let view = view.map_err(|error| error.to_string());
    let mut status = ApiserverStatus {
        name: spec.name.clone(),
        cluster_id: view.as_ref().ok().map(|view| view.cluster_id),
        unused: view.as_ref().map_or(Vec::new(), |view| unused(view, &used)),
        unused_are_leaving: false,
        apiservers,
        leases,
        problems: Vec::from_iter(
            view.err()
                .map(|why| Finding::new(FindingId::EtcdUnreachable, why)),
        ),
    };
    // Without a readable manifest, it is unknown which members are used.
    if used.is_empty() {
        status.unused.clear();
    }
    let leaves = |name: &String| {
        spec.leaving_members()
            .any(|member| member.etcd_name() == name)
    };
    status.unused_are_leaving = status.unused.iter().all(leaves);
    let problems = problems(&status.apiservers, &status.leases);
    status.problems.extend(problems);
    status
}

/// The manifest of a node, or why it can't be read here.
fn manifest(spec: &Cluster, member: &MemberSpec) -> Result<FoundManifest, String> {
    match node::identity::ensure(spec, [member]) {
        Ok(()) => find_manifest(&spec.node(member), member, spec)
            .map_err(|error| format!("{error}: {}", error.source)),
        // Its files are not accessible from here, but its apiserver may respond.
        Err(_) if !member.is_elsewhere() => {
            Ok(FoundManifest::OtherNode(PathBuf::new(), String::new()))
        }
        Err(refusal) => Err(refusal.what.lines().next().unwrap_or_default().to_owned()),
    }
}

fn single_manifest(found: &FoundManifest) -> Option<&ApiserverManifest> {
    match found {
        FoundManifest::One(manifest) => Some(manifest),
        _ => None,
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
    };
    let manifest = match found {
        Ok(FoundManifest::One(manifest)) => manifest,
        Ok(other) => {
            row.manifest_problem = manifest_problem(&other);
            return query(row, fallback_access(&spec.hosts, url, nodes, kubeconfig)).await;
        }
        Err(why) => {
            row.manifest_problem = Some(why);
            return query(row, fallback_access(&spec.hosts, url, nodes, kubeconfig)).await;
        }
    };
    let settings = &manifest.settings;
    row.url = settings.url.to_string();
    row.on_disk = Some(servers(spec, member, &settings.etcd.flags.servers));
    let on_host = running_flags(&node, &settings.process).and_then(|running| {
        row.running = running.map(|flags| servers(spec, member, &flags.servers));
        credential_candidates(kubeconfig, &node, nodes, settings)
    });
    let hosts = &spec.hosts;
    let access = match on_host {
        Ok(places) => {
            let target = select_credentials(hosts, member, settings, places, nodes).await;
            target.and_then(|target| target.access(hosts, nodes, hosts.request_timeout()).ok())
        }
        Err(error) => {
            row.manifest_problem = Some(format!("{error}: {}", error.source));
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
    let credentials = kubeconfigs(kubeconfig, masters).find_map(|files| files.load(nodes).ok())?;
    Some(ApiAccess {
        url,
        credentials,
        hosts: hosts.clone(),
        timeout: hosts.request_timeout(),
    })
}

async fn query(mut row: ApiserverRow, access: Option<ApiAccess>) -> ApiserverRow {
    if let Some(access) = access {
        row.ready = ensure_ready(&access).await;
        row.version = version(&access).await.ok();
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
            super::repoint::label(spec, &[parsed])
        }
        Err(_) => url.clone(),
    };
    EtcdServers {
        label: urls.iter().map(name).collect::<Vec<_>>().join(" "),
        urls: urls.to_vec(),
    }
}

/// Returns the voting members none of whose client URLs is used.
fn unused(view: &ClusterView, used: &[ClientUrl]) -> Vec<String> {
    let voters = view.voters();
    voters
        .filter(|member| !member.info.client_urls.iter().any(|url| used.contains(url)))
        .map(|member| member.info.display_name())
        .collect()
}

/// Finds the apiservers that send requests to a second cluster.
pub fn second_cluster_users(apiservers: &[ApiserverRow], strays: &[Stray]) -> Vec<Finding> {
    let line = |row: &ApiserverRow| {
        let servers = row.running.as_ref().or(row.on_disk.as_ref())?;
        let mut names = servers.label.split(' ');
        let stray = names.find(|name| strays.iter().any(|it| it.node.as_str() == *name))?;
        let message = format!(
            "the apiserver of {} uses the etcd on {stray}: it loses writes, and its reads are wrong",
            row.node
        );
        Some(Finding::new(FindingId::ApiserverUsesSecondCluster, message))
    };
    apiservers.iter().filter_map(line).collect()
}

/// Finds what is wrong with these apiservers and leases.
pub fn problems(apiservers: &[ApiserverRow], leases: &[LeaseRow]) -> Vec<Finding> {
    let danger_of_outage = if apiservers.iter().any(|row| row.ready.is_ok()) {
        Danger::Warning
    } else {
        Danger::Critical
    };
    let mut problems = Vec::new();
    for row in apiservers {
        let node = &row.node;
        if let Some(problem) = &row.manifest_problem {
            let message = format!("{node}: {problem}");
            problems.push(Finding::new(FindingId::ApiserverManifest, message));
        }
        if let Err(why) = &row.ready {
            let message = format!("the apiserver of {node} is not ready: {why}");
            let finding = Finding::new(FindingId::ApiserverDown, message);
            let finding = finding.on(node).about(Component::Apiserver.name());
            problems.push(finding.with_danger(danger_of_outage));
        }
        if let (Some(disk), Some(running)) = (&row.on_disk, &row.running)
            && disk.urls != running.urls
        {
            let message = format!(
                "the apiserver of {node} runs with {} although its manifest says {}",
                running.label, disk.label
            );
            problems.push(Finding::new(FindingId::ApiserverOutdated, message));
        }
    }
    problems.extend(leases.iter().filter_map(lapsed_lease));
    problems
}

fn lapsed_lease(row: &LeaseRow) -> Option<Finding> {
    let held = row.found.as_ref().ok()?;
    if !held.is_abandoned || held.is_recovering {
        return None;
    }
    let holder = if held.holder.is_empty() {
        "the holder"
    } else {
        &held.host
    };
    let program = &row.name;
    let message = format!("there is no leader for {program}: {holder} has not renewed its lease");
    Some(Finding::new(FindingId::NoComponentLeader, message).about(program))
}

#[cfg(test)]
mod tests {
    use etcdha_clients::apiserver::Lease;

    use super::*;
    use crate::apiserver::leases::held;

    fn row(node: &str, disk: &str, running: Option<&str>) -> ApiserverRow {
        let servers = |label: &str| EtcdServers {
            urls: vec![label.to_owned()],
            label: label.to_owned(),
        };
        ApiserverRow {
            node: node.into(),
            url: "https://10.0.0.11:6443".into(),
            on_disk: Some(servers(disk)),
            running: running.map(servers),
            ready: Ok(()),
            version: None,
            manifest_problem: None,
        }
    }

    #[test]
    fn an_apiserver_that_uses_a_second_cluster_is_named() {
        let rows = [row("m1", "m1", None), row("m2", "m2 m1 m3", None)];
        let stray = Stray {
            node: "m3".parse().unwrap(),
            cause: crate::cluster::second_cluster::Cause::StartedEmpty,
        };
        let found = second_cluster_users(&rows, &[stray]);
        assert!(found.len() == 1 && found[0].message.contains("of m2 uses the etcd on m3"));
    }

    #[test]
    fn only_what_is_wrong_is_a_problem() {
        let lease = |age: i64| {
            let now = Timestamp::from_second(1000).unwrap();
            let lease = Lease {
                holder: "m1_x".into(),
                renewed: Timestamp::from_second(1000 - age).ok(),
                seconds: 15,
            };
            LeaseRow {
                name: "kube-scheduler".into(),
                found: Ok(held(&lease, now)),
            }
        };
        let mut rows = vec![row("m1", "m1 m2", Some("m1 m2")), row("m2", "m2", None)];
        assert_eq!(problems(&rows, &[lease(3)]), []);
        rows[0].running = row("m1", "", Some("m1")).running;
        rows[1].ready = Err("/readyz?verbose answers 500".into());
        insta::assert_snapshot!(crate::findings::lines(&problems(&rows, &[lease(60)])).join("\n"), @r"
        the apiserver of m1 runs with m1 although its manifest says m1 m2
        the apiserver of m2 is not ready: /readyz?verbose answers 500
        there is no leader for kube-scheduler: m1 has not renewed its lease
        ");
    }
}
