//! Plans what a host gives up when it leaves the cluster, and says what it keeps.
//!
//! Invariant: it loses its backup jobs, the store's credentials and its keys, except for a key of which
//! it has the last copy. Its data and its snapshots stay, because they may be the last ones, too.

use etcdha_inventory::nodes::is_node;
use etcdha_inventory::wiping::HostToWipe;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
use etcdha_steps::{Action, DeleteSecrets};

use crate::Request;
use crate::request::{CertificateRequest, KeyChoice, KeysRequest, RotateOptions, WorkflowRequest};

/// The jobs go first, because they would fail without the keys.
pub(crate) fn actions(host: &HostToWipe) -> Vec<Action> {
    tracing::info!(
        job_removals = host.job_removals.len(),
        deleted = ?host.secrets,
        last_copies = ?host.kept_keys,
        "the host loses its jobs and its keys, except the last copy of a key"
    );
    let mut actions = host.job_removals.clone();
    if !host.secrets.is_empty() {
        actions.push(Action::DeleteSecrets(DeleteSecrets {
            what: "its keys and credentials".to_owned(),
            paths: host.secrets.clone(),
        }));
    }
    actions
}

/// Returns the warning for a host that keeps keys.
pub(crate) fn kept_keys(name: &NodeName, host: &HostToWipe) -> Option<String> {
    let paths = Vec::from_iter(host.kept_keys.iter().map(|it| it.display().to_string()));
    (!paths.is_empty()).then(|| {
        format!(
            "{name} keeps {}, because it has the last copy. Save and delete that before you give \
             the host away.",
            paths.join(", ")
        )
    })
}

/// Says what a host still holds that has left the cluster without being reached.
pub fn still_held(spec: &ClusterSpec, member: &MemberSpec) -> String {
    let name = &member.name;
    let has_store = spec.backup.iter().any(|it| it.store.credentials.is_some());
    let all_keys = CertificateRequest::RotateKeys(KeysRequest {
        keys: KeyChoice::All,
        options: RotateOptions::default(),
    });
    let (held, rotation) = if member.is_worker() {
        ("its kubelet's key and its pods' Secrets", Some(all_keys))
    } else if is_node(member) {
        ("the cluster's data and the keys of its CAs", Some(all_keys))
    } else if spec.etcd.has_tls() {
        let held = "the cluster's data, its own keys and any copy of the CA's key";
        (held, Some(CertificateRequest::ROTATE_CA))
    } else {
        ("the cluster's data", None)
    };
    let mut text = format!("{name} was not reached, so it still holds {held}");
    let mut remedies = Vec::from_iter(rotation.map(|request| format!("run {request}")));
    if spec.backup.is_some() && !member.is_worker() {
        text += ", and any backup job";
        if has_store {
            text += " with the store's credentials";
            remedies.insert(0, "replace those credentials".to_owned());
        }
    }
    let cleaning = if is_node(member) && spec.member(name).is_none() {
        Request::from(WorkflowRequest::Apply)
    } else {
        Request::clean(name)
    };
    text += &format!(". Once it is back, run {cleaning}.");
    if !remedies.is_empty() {
        text += &format!(
            " If somebody else can get its disk, {}.",
            remedies.join(" and ")
        );
    }
    text
}
