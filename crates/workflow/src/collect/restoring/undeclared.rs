//! Finds members of the old cluster that the cluster file does not declare.
//!
//! A file from before the cluster grew may name one of three members. Restored alone, that one
//! would bootstrap its own cluster while the other two continue the old one, and both would accept
//! writes. So every source of member lists is consulted: the snapshot, the databases on the hosts,
//! and the running members.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::datadir::DATABASE;
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_host::files::FileError;
use etcdha_host::node::members_in;
use etcdha_host::tcp::probe;
use etcdha_inventory::restoring::{ObservedMember, SnapshotOrigin, UndeclaredMember};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{ClientUrl, ClusterId, ClusterSpec, EtcdUrl, Host};
use etcdha_planner::commands::restore::cluster::urls::url_to_ask;
use tokio::task::JoinSet;

use super::ClusterRestoreRequest;
use crate::Cluster;

/// Timeout of one connection attempt: a member that serves clients accepts immediately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A member list and its source.
struct MemberList {
    known_by: String,
    members: Vec<MemberJson>,
}

/// Finds the undeclared members, and probes whether they are running.
pub(super) async fn find(
    request: &ClusterRestoreRequest,
    members: &[ObservedMember],
    origin: &SnapshotOrigin,
    access: &ClusterAccess,
) -> Result<Vec<UndeclaredMember>, FileError> {
    let (mut lists, mut clusters) = running_member_lists(&request.spec, members, access).await;
    for member in members {
        lists.extend(host_member_list(&request.spec, member)?);
    }
    // Restoring a copy elsewhere does not affect the original cluster.
    if origin.has_same_address {
        lists.push(MemberList {
            known_by: "the snapshot".to_owned(),
            members: origin.members.clone(),
        });
    }
    let identities = members.iter().filter_map(|m| m.data.as_ref()?.identity);
    clusters.extend(identities.clone().map(|(_, cluster)| cluster));
    let mut found: Vec<(MemberJson, String)> = Vec::new();
    for list in lists {
        for member in list.members {
            let is_known = found.iter().any(|(known, _)| known.id == member.id);
            // A database may list a member that has moved at its old address, and without a name.
            let is_on_host = identities.clone().any(|(id, _)| id.0 == member.id);
            if !is_known && !is_on_host && !is_declared(&request.spec, &member) {
                found.push((member, list.known_by.clone()));
            }
        }
    }
    let mut tasks = JoinSet::new();
    for (index, (member, known_by)) in found.into_iter().enumerate() {
        let (access, clusters) = (access.clone(), clusters.clone());
        tasks.spawn(async move {
            let undeclared_member = UndeclaredMember {
                name: name(&member),
                known_by,
                answers_at: answers_at(&member, &clusters, &access).await,
            };
            (index, undeclared_member)
        });
    }
    let mut undeclared = tasks.join_all().await;
    undeclared.sort_by_key(|(index, _)| *index);
    Ok(undeclared.into_iter().map(|(_, member)| member).collect())
}

fn name(member: &MemberJson) -> String {
    match member.name.as_str() {
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    }
}

/// True if the file has a member with this address or name.
fn is_declared(spec: &ClusterSpec, member: &MemberJson) -> bool {
    let mut members = spec.etcd_members();
    members.any(|known| known.etcd_name() == member.name || has_url(spec, member, known))
}

pub(super) fn has_url(
    spec: &ClusterSpec,
    member: &MemberJson,
    known: &etcdha_model::MemberSpec,
) -> bool {
    let declared_url = spec.peer_url(known);
    let mut urls = member.peer_urls.iter();
    urls.any(|url| {
        url.parse::<EtcdUrl>().is_ok_and(|url| {
            let at = |ip| EtcdUrl {
                host: Host::Ip(ip),
                ..declared_url.0.clone()
            };
            known.addresses().any(|ip| url == at(ip))
        })
    })
}

/// Returns the member lists and cluster IDs of the running members.
async fn running_member_lists(
    spec: &ClusterSpec,
    members: &[ObservedMember],
    access: &ClusterAccess,
) -> (Vec<MemberList>, Vec<ClusterId>) {
    let mut tasks = JoinSet::new();
    for member in spec.etcd_members() {
        let url = url_to_ask(spec, members, member);
        let (name, access) = (member.name.clone(), access.clone());
        tasks.spawn(async move {
            let connection = Connection::open(&url, &access).await.ok()?;
            let (cluster, listed) = connection.member_list_local().await.ok()?;
            let members = listed.iter().map(|info| MemberJson {
                id: info.id.0,
                peer_urls: info.peer_urls.iter().map(ToString::to_string).collect(),
                is_learner: info.is_learner,
                name: info.name.clone(),
                client_urls: info.client_urls.iter().map(ToString::to_string).collect(),
            });
            let known_by = format!("{name}, which answers");
            let members = members.collect();
            Some((cluster, MemberList { known_by, members }))
        });
    }
    let answers = tasks.join_all().await.into_iter().flatten();
    let (clusters, lists) = answers.unzip();
    (lists, clusters)
}

/// Returns the member list in a host's database. An unreadable database is ignored: it is about to
/// be replaced.
fn host_member_list(
    spec: &Cluster,
    member: &ObservedMember,
) -> Result<Option<MemberList>, FileError> {
    let data = member.data.as_ref().filter(|data| data.has_member);
    let Some((data, declared)) = data.zip(spec.member(&member.name)) else {
        return Ok(None);
    };
    let path = spec.host(declared).path(data.data_dir.path.join(DATABASE));
    let known_by = format!("the data on {}", member.name);
    Ok(members_in(&path)?.map(|members| MemberList { known_by, members }))
}

/// Returns the URL at which the member responds. Its address may have been reused, so an etcd that
/// belongs to none of `clusters` does not count.
async fn answers_at(
    member: &MemberJson,
    clusters: &[ClusterId],
    access: &ClusterAccess,
) -> Option<String> {
    let peers = member.peer_urls.iter();
    for url in member.client_urls.iter().chain(peers) {
        let Ok(parsed) = url.parse::<EtcdUrl>() else {
            continue;
        };
        let Host::Ip(ip) = parsed.host else { continue };
        if probe(&access.hosts, ip, parsed.port, CONNECT_TIMEOUT).await != TcpProbeResult::Open {
            continue;
        }
        let is_client = member.client_urls.contains(url);
        if is_client && !clusters.is_empty() {
            let opened = Connection::open(&ClientUrl(parsed), access).await;
            let status = match &opened {
                Ok(connection) => connection.status().await.ok(),
                Err(_) => None,
            };
            if status.is_some_and(|status| !clusters.contains(&status.cluster_id)) {
                return None;
            }
        }
        return Some(url.clone());
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, address: &str) -> MemberJson {
        MemberJson {
            id: 7,
            peer_urls: vec![format!("https://{address}:2380")],
            is_learner: false,
            name: name.into(),
            client_urls: vec![],
        }
    }

    #[test]
    fn a_member_is_known_by_its_name_or_its_address() {
        let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd:\n  version: 3.5.16\nmembers:\n\
                    - {name: m1, address: 10.0.0.11, extraAddresses: [10.0.0.8]}\n";
        let spec = ClusterSpec::parse(file).unwrap().spec;
        assert!(is_declared(&spec, &member("m1", "10.0.0.9")));
        assert!(is_declared(&spec, &member("", "10.0.0.11")));
        assert!(is_declared(&spec, &member("", "10.0.0.8")));
        assert!(!is_declared(&spec, &member("m2", "10.0.0.12")));
        assert_eq!(name(&member("", "10.0.0.12")), "7");
    }
}
