//! Probes each etcd server as an apiserver would, with the TLS files on its node.

use etcdha_clients::etcd::{self, ClusterAccess, Connection};
use etcdha_engine::etcd_access;
use etcdha_host::Hosts;
use etcdha_host::node::Node;
use etcdha_inventory::repointing::{EtcdProbe, Migration};
use etcdha_model::ClientUrl;
use etcdha_model::etcd::{Changes, ClusterError};
use etcdha_steps::EtcdUse;

/// Key prefixes that their writers renew within seconds, or that nothing relies on.
const EPHEMERAL_PREFIXES: [&str; 3] = ["leases/", "masterleases/", "events/"];

/// Probes every server with the apiserver's TLS files. `stand_in` returns the server to probe in
/// place of one that is not a member yet.
pub(super) async fn probe_servers(
    hosts: &Hosts,
    node: &Node,
    etcd: &EtcdUse,
    urls: &[ClientUrl],
    stand_in: impl Fn(&ClientUrl) -> Option<ClientUrl>,
) -> Vec<(ClientUrl, Result<EtcdProbe, String>)> {
    let access = etcd_access(etcd, hosts, node, hosts.request_timeout());
    let mut found = Vec::new();
    for url in urls {
        let other = stand_in(url);
        let answer = match &access {
            Ok(access) => {
                let answer = probe(other.as_ref().unwrap_or(url), access).await;
                let mark_stand_in = |answer| EtcdProbe {
                    is_stand_in: other.is_some(),
                    ..answer
                };
                answer.map(mark_stand_in).map_err(|error| error.to_string())
            }
            Err(error) => Err(format!("{error}: {}", error.source)),
        };
        found.push((url.clone(), answer));
    }
    found
}

async fn probe(url: &ClientUrl, access: &ClusterAccess) -> Result<EtcdProbe, ClusterError> {
    let connection = Connection::open(url, access).await?;
    let status = connection.status().await?;
    if !status.is_learner {
        // Without a quorum a member still reports its status, but this read fails.
        connection.linearizable_read().await?;
    }
    Ok(EtcdProbe {
        cluster_id: status.cluster_id,
        is_stand_in: false,
        is_learner: status.is_learner,
    })
}

/// Client URLs of every member of an etcd.
pub(super) async fn listed_urls(hosts: &Hosts, node: &Node, etcd: &EtcdUse) -> Vec<ClientUrl> {
    let Ok(access) = etcd_access(etcd, hosts, node, hosts.request_timeout()) else {
        return Vec::new();
    };
    let view = etcd::observe(&access).await;
    let members = view.map(|view| view.members).unwrap_or_default();
    members
        .into_iter()
        .flat_map(|member| member.info.client_urls)
        .collect()
}

/// Compares the data of two clusters at the new cluster's revision.
pub(super) async fn compare_clusters(
    hosts: &Hosts,
    node: &Node,
    now: &EtcdUse,
    desired: &EtcdUse,
) -> Option<Result<Migration, String>> {
    let old = first_connection(hosts, node, now).await;
    let new = first_connection(hosts, node, desired).await;
    let (old, new) = match (old, new) {
        (Ok(old), Ok(new)) => (old, new),
        (Err(why), _) | (_, Err(why)) => return Some(Err(why)),
    };
    Some(
        compare(&old, &new, &now.prefix)
            .await
            .map_err(|error| error.to_string()),
    )
}

async fn first_connection(
    hosts: &Hosts,
    node: &Node,
    etcd: &EtcdUse,
) -> Result<Connection, String> {
    let access = etcd_access(etcd, hosts, node, hosts.request_timeout())
        .map_err(|error| error.to_string())?;
    let mut last = "it has no etcd server".to_owned();
    for url in &access.endpoints {
        match Connection::open(url, &access).await {
            Ok(connection) => return Ok(connection),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

async fn compare(
    old: &Connection,
    new: &Connection,
    prefix: &str,
) -> Result<Migration, ClusterError> {
    let revision = new.linearizable_read().await?;
    let old_revision = old.linearizable_read().await?;
    let is_equal = if old_revision >= revision {
        old.hash_kv(revision).await? == new.hash_kv(revision).await?
    } else {
        false
    };
    // Two clusters are always equal at a revision where both were empty, so check later changes
    // too.
    let prefix = format!("/{}/", prefix.trim_matches('/'));
    let lost = if is_equal {
        old.changes_since(&prefix, &EPHEMERAL_PREFIXES, revision)
            .await?
    } else {
        Changes::default()
    };
    Ok(Migration {
        revision,
        is_equal,
        left_behind: old_revision.0.saturating_sub(revision.0).max(0),
        lost,
    })
}
