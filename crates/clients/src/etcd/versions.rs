//! A member's `/version`. gRPC does not report the cluster's version.

use etcdha_host::http::request::{HttpTls, get};
use etcdha_model::EtcdVersion;
use etcdha_model::etcd::MemberInfo;
use serde_json::Value;

use super::access::ClusterAccess;

/// The minor releases that a member works with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The one that the cluster has agreed on. No older member can start.
    pub cluster: (u64, u64),
    /// That of its database, reported from 3.6 on.
    pub storage: Option<(u64, u64)>,
}

impl Versions {
    /// Asks a member. With `--listen-client-http-urls`, only its peer port answers.
    ///
    /// # Errors
    /// Why each of its URLs gave no answer.
    pub async fn of(member: &MemberInfo, access: &ClusterAccess) -> Result<Self, String> {
        let tls = access.tls.as_ref().map(HttpTls::from);
        let clients = member.client_urls.iter().map(|it| &it.0);
        let mut reasons = Vec::new();
        for url in clients.chain(member.peer_urls.iter().map(|it| &it.0)) {
            let answer = get(&access.hosts, url, "/version", tls.as_ref(), access.timeout).await;
            match answer.map(|it| Self::parse(&it.body)) {
                Ok(Some(versions)) => return Ok(versions),
                Ok(None) => reasons.push(format!("{url}/version names no cluster version")),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(reasons.join("; "))
    }

    fn parse(body: &str) -> Option<Self> {
        let fields: Value = serde_json::from_str(body).ok()?;
        let minor = |name| {
            Some(
                fields
                    .get(name)?
                    .as_str()?
                    .parse::<EtcdVersion>()
                    .ok()?
                    .minor(),
            )
        };
        Some(Self {
            cluster: minor("etcdcluster")?,
            storage: minor("storage"),
        })
    }
}
