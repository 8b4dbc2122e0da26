//! `kubeconfig`: a new administrator's credentials, and servers that work from outside the cluster.
//!
//! Invariant: the key is made on this machine, and the CA signs on its own host.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::{ApiAccess, Credentials, ensure_ready};
use etcdha_engine::load_credentials;
use etcdha_host::Hosts;
use etcdha_inventory::matching::endpoint_owner;
use etcdha_model::{ApiserverUrl, Endpoint, Host, KeyAlgorithm, RefusalId};
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{
    ExtendedUsage, KeyUsage, LeafRequest, Name, PrivateKey, Profile, Usages, issue_leaf,
};
use etcdha_planner::credentials::admin_conf;
use futures_util::future::join_all;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use zeroize::Zeroizing;

use crate::certs::issuing::load_authority;
use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// A kubeconfig.
pub struct AdminKubeconfig {
    /// Its text, with the private key.
    pub text: Zeroizing<String>,
    /// When its certificate expires.
    pub not_after: Timestamp,
    /// Its contexts. The first one is current.
    pub contexts: Vec<KubeContext>,
}

/// A context of such a kubeconfig.
pub struct KubeContext {
    pub name: String,
    pub server: Endpoint,
    /// True if that server is not a single master.
    pub is_shared: bool,
    /// Whether it is ready, as seen from this machine.
    pub ready: Result<(), String>,
}

/// Issues the credentials. The current context is the first that is ready: `server`, the proxies,
/// the user's load balancer, or a master.
///
/// # Errors
/// The refusal `ca-unusable`, if no master can sign.
pub async fn admin_kubeconfig(
    spec: &Cluster,
    server: Option<Endpoint>,
    validity: SignedDuration,
    timeout: Duration,
) -> Result<AdminKubeconfig, Refusal> {
    let mut reasons = Vec::new();
    let masters = identity::reachable(spec, spec.control_planes());
    let issued = masters.iter().find_map(|master| {
        let issued = issue(spec, master, validity);
        issued
            .map_err(|error| reasons.push(format!("\n{}: {}", master.name, error)))
            .ok()
    });
    let (admin, user, not_after) = issued.ok_or_else(|| {
        let what = format!(
            "no master can issue an administrator's certificate{}",
            reasons.concat()
        );
        Refusal::new(
            RefusalId::CaUnusable,
            what,
            "one must be reachable, with admin.conf and ca.key",
        )
    })?;
    let probes = servers(spec, server)
        .into_iter()
        .map(async |(name, server, is_shared)| {
            let access = ApiAccess {
                url: ApiserverUrl::from(&server),
                // Without ssh, as kubectl connects.
                hosts: Hosts::default(),
                credentials: admin.clone(),
                timeout,
            };
            let ready = ensure_ready(&access).await;
            KubeContext {
                name,
                server,
                is_shared,
                ready,
            }
        });
    let mut contexts = join_all(probes).await;
    contexts.sort_by_key(|it| it.ready.is_err());
    let clusters = contexts.iter().map(|it| {
        let (server, ca) = (
            ApiserverUrl::from(&it.server).to_string(),
            STANDARD.encode(&admin.ca),
        );
        json!({"name": it.name, "cluster": {"server": server, "certificate-authority-data": ca}})
    });
    let name = format!("{}-admin", spec.name);
    let context =
        |it: &KubeContext| json!({"name": it.name, "context": {"cluster": it.name, "user": name}});
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": contexts.first().map(|it| &it.name),
        "clusters": Vec::from_iter(clusters),
        "contexts": Vec::from_iter(contexts.iter().map(context)),
        "users": [{"name": name, "user": user}],
    });
    Ok(AdminKubeconfig {
        text: Zeroizing::new(format!("{config:#}\n")),
        not_after,
        contexts,
    })
}

/// The contexts' names and servers, and whether each is shared. The endpoint of etcdha's front end
/// exists only on the nodes.
fn servers(spec: &Cluster, named: Option<Endpoint>) -> Vec<(String, Endpoint, bool)> {
    let at = |ip, port| Endpoint {
        host: Host::Ip(ip),
        port,
    };
    let proxy = spec
        .frontend
        .proxy
        .outside()
        .map(|it| at(it.ip(), it.port()));
    let is_outside = |it: &Endpoint| match spec.frontend.vip {
        // keepalived's address, from `render frontend`.
        Some(_) => spec.frontend.proxy.interface.is_some(),
        None => endpoint_owner(spec, it).is_none(),
    };
    let shared = named
        .or(proxy)
        .or(spec.control_plane_endpoint().filter(is_outside));
    let masters = spec.control_planes();
    let masters = masters.map(|it| {
        (
            format!("{}-{}", spec.name, it.name),
            at(it.address, spec.apiserver.port),
            false,
        )
    });
    shared
        .map(|it| (spec.name.clone(), it, true))
        .into_iter()
        .chain(masters)
        .collect()
}

/// Returns the master's own credentials, and a kubeconfig's user with the same subject.
fn issue(
    spec: &Cluster,
    master: &etcdha_host::node::Node,
    validity: SignedDuration,
) -> Result<(Credentials, serde_json::Value, Timestamp), Box<dyn std::error::Error>> {
    let admin = load_credentials(&admin_conf(&master.name), std::slice::from_ref(master))?;
    let (certificate, _) = admin
        .identity
        .as_ref()
        .ok_or("admin.conf has no certificate")?;
    let [cert, key] = ["ca.crt", "ca.key"].map(|name| master.path(spec.pki.host_dir.join(name)));
    let (authority, now) = (load_authority(&cert, &key, None)?, Timestamp::now());
    let not_after = now.checked_add(validity)?.min(authority.not_after());
    let profile = Profile {
        usages: Usages {
            key: vec![KeyUsage::DigitalSignature],
            extended: vec![ExtendedUsage::ClientAuth],
        },
        not_after: Some(not_after),
        ..Profile::built_in()
    };
    let request = LeafRequest {
        subject: Name::from_der(&first_certificate(certificate)?.subject.der)?,
        sans: Vec::new(),
        crl_url: None,
    };
    let key = PrivateKey::generate(KeyAlgorithm::default())?;
    let issued = issue_leaf(&authority, &profile, &request, key.public_key(), now)?;
    let user = json!({
        "client-certificate-data": STANDARD.encode(issued.pem()),
        "client-key-data": STANDARD.encode(key.to_pem().as_bytes()),
    });
    Ok((admin, user, not_after))
}
