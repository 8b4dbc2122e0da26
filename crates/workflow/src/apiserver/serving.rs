//! Whether a node's apiserver serves, and whether it can without the node's own member.

use etcdha_clients::apiserver::ensure_ready;
use etcdha_host::files::FileError;
use etcdha_model::{ClientUrl, Host, MemberSpec};
use etcdha_plan::WaitApiserver;

use super::credentials::{credential_candidates, select_credentials};
use super::nodes::{FoundManifest, find_manifest, running_flags};
use crate::Cluster;

/// An apiserver that runs as a static pod.
#[derive(Clone, Debug)]
pub(crate) struct Apiserver {
    /// The step that waits for it.
    pub(crate) wait: WaitApiserver,
    /// True if it uses only its node's member, and so has to restart with it: see `static_pod`.
    pub(crate) is_dependent: bool,
    /// True if it is ready, with the etcd of its manifest.
    pub(crate) is_ready: bool,
}

/// Observes a node's apiserver; `None` if it has none, or there is no CA to verify it with.
pub(crate) async fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    deadline_seconds: u64,
) -> Result<Option<Apiserver>, FileError> {
    let nodes = [spec.node(member)];
    let FoundManifest::One(manifest) = find_manifest(&nodes[0], member, spec)? else {
        return Ok(None);
    };
    let settings = &manifest.settings;
    let is_own = |url: &ClientUrl| {
        *url == spec.client_url(member) || member.addresses().any(|ip| url.0.host == Host::Ip(ip))
    };
    let runs = running_flags(&nodes[0], &settings.process)?.as_ref() == Some(&settings.etcd.flags);
    let candidates = credential_candidates(None, &nodes[0], &nodes, settings)?;
    let Some(target) = select_credentials(&spec.hosts, member, settings, candidates, &nodes).await
    else {
        return Ok(None);
    };
    let is_ready = match target.access(&spec.hosts, &nodes, spec.hosts.request_timeout()) {
        Ok(access) if runs => ensure_ready(&access).await.is_ok(),
        _ => false,
    };
    Ok(Some(Apiserver {
        is_ready,
        is_dependent: settings.etcd.dial.iter().all(is_own),
        wait: WaitApiserver {
            target: Box::new(target),
            etcd: settings.etcd.clone(),
            file: manifest.path.clone(),
            deadline_seconds,
        },
    }))
}
