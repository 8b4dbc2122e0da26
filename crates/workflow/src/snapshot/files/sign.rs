//! Signs a backup with the keys of the cluster's CAs, each on the host that has it.

use etcdha_engine::parse_key;
use etcdha_formats::snapshot::RecordedSignature;
use etcdha_host::client_key::KeyFile;
use etcdha_host::{HostPath, files, parallel_map};
use etcdha_inventory::backup_files::{key_id, sign};

use crate::snapshot::known_keys::keys_in;

/// The files of a CA.
pub(super) struct SigningCa {
    /// Its purpose.
    pub(super) name: &'static str,
    pub(super) certificate: HostPath,
    pub(super) key: HostPath,
}

/// Returns one signature for each purpose, by the first of its keys that can be used. A backup
/// without one is better than none, so a key that needs a passphrase is skipped.
pub(super) fn sign_with_each(cas: &[SigningCa], statement: &str) -> Vec<RecordedSignature> {
    let mut purposes = Vec::new();
    for ca in cas {
        if !purposes.contains(&ca.name) {
            purposes.push(ca.name);
        }
    }
    let signatures = parallel_map(purposes, |name| {
        cas.iter().filter(|ca| ca.name == name).find_map(|ca| {
            let skipped =
                |error: &_| tracing::debug!(key = %ca.key, %error, "it does not sign the backup");
            sign_with(ca, statement).inspect_err(skipped).ok()
        })
    });
    signatures.into_iter().flatten().collect()
}

fn sign_with(
    ca: &SigningCa,
    statement: &str,
) -> Result<RecordedSignature, Box<dyn std::error::Error>> {
    let key = parse_key(&KeyFile::read(&ca.key)?, None)?;
    // The signature of a stray key would make a good backup look forged.
    if !keys_in(&files::read(&ca.certificate)?).contains(&key_id(key.public_key_der())) {
        return Err("it does not belong to its certificate".into());
    }
    Ok(sign(statement, ca.name, &key)?)
}
