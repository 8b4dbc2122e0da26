//! Reads how far `apiserver.encryptSecrets` is in effect, on the masters and in etcd.

use etcdha_clients::etcd::Connection;
use etcdha_inventory::node_setup::{ComponentSettings, EncryptionState, SecretsEncryption};
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_steps::EncryptSecrets;
use zeroize::Zeroizing;

use super::ApplyRequest;
use crate::ObserveError;
use crate::hosts::files::is_written_after_start;

pub(super) async fn observe(
    request: &ApplyRequest,
    settings: &ComponentSettings,
) -> Result<SecretsEncryption, ObserveError> {
    let mut encryption = SecretsEncryption::default();
    let Some(path) = request.spec.encryption_file() else {
        return Ok(encryption);
    };
    let mut prefix = "registry";
    for found in settings
        .found
        .iter()
        .filter(|found| found.facts.component == Component::Apiserver)
    {
        let Some(node) = request
            .spec
            .member(&found.facts.node)
            .map(|master| request.spec.node(master))
        else {
            continue;
        };
        let Some(bytes) = node.read(&path)?.map(Zeroizing::new) else {
            continue;
        };
        let config = match EncryptionConfig::parse(&String::from_utf8_lossy(&bytes)) {
            Ok(config) => config,
            Err(why) => {
                encryption.damage = Some(format!("{}: {why}", node.path(&path)));
                continue;
            }
        };
        let mut state = EncryptionState::Encrypts;
        for process in node.processes(Component::Apiserver.name())? {
            if is_written_after_start(&node, &path, &process)? {
                state = EncryptionState::NeedsRestart;
            }
        }
        if config.encrypted_resources().is_empty() {
            state = EncryptionState::Decrypts;
        }
        if node.read(&EncryptSecrets::history_mark(&path))?.is_some() {
            encryption.with_history_mark.insert(node.name.clone());
        }
        encryption.masters.insert(node.name, state);
        let named = found
            .facts
            .running
            .iter()
            .find_map(|flags| flags.get("etcd-prefix")?.last());
        prefix = named.map_or(prefix, |value| value.trim_matches('/'));
    }
    let mut states = encryption.masters.values().peekable();
    if states.peek().is_some() && states.all(|state| *state == EncryptionState::Encrypts) {
        let access = request.etcd()?;
        let mut has_plain = false;
        let visit = |_: &[u8], value: &[u8]| has_plain |= !value.starts_with(b"k8s:enc:");
        let connection = Connection::to_any(&access.endpoints, &access).await?;
        connection
            .visit_keys(&format!("/{prefix}/secrets"), visit)
            .await?;
        encryption.is_complete = !has_plain;
    }
    Ok(encryption)
}
