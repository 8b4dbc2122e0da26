//! Asks a running cluster whether clients keep keys in etcd's v2 API, which is JSON over HTTP.

use etcdha_host::http::request::{HttpTls, get};
use etcdha_model::ClientUrl;
use etcdha_model::etcd::V2Contents;
use futures_util::future::join_all;
use serde::Deserialize;

use super::access::ClusterAccess;

#[derive(Deserialize)]
struct Listing {
    node: ListedKey,
}

#[derive(Deserialize)]
struct ListedKey {
    #[serde(default)]
    key: String,
    #[serde(default)]
    nodes: Vec<ListedKey>,
}

/// Asks all these members, since the API may be switched on for only one of them. Returns
/// `None` if none of them shows a key, which does not prove that there is none.
pub async fn v2_contents(members: &[ClientUrl], access: &ClusterAccess) -> Option<V2Contents> {
    let tls = access.tls.as_ref().map(HttpTls::from);
    let timeout = access.timeout;
    let path = "/v2/keys/?sorted=true";
    let asked = members.iter();
    let asked = asked.map(|member| get(&access.hosts, &member.0, path, tls.as_ref(), timeout));
    for response in join_all(asked).await.into_iter().flatten() {
        if response.status == 401 {
            return Some(V2Contents::Protected);
        }
        if let Ok(listing) = serde_json::from_str::<Listing>(&response.body) {
            let keys: Vec<_> = listing
                .node
                .nodes
                .into_iter()
                .map(|node| node.key)
                .collect();
            return (!keys.is_empty()).then_some(V2Contents::Keys(keys));
        }
    }
    None
}
