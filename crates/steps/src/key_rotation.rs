//! The record of a rotation of Kubernetes' keys, which every master has from its first step to its last.
//!
//! It holds the new keys, so that each master installs them from its own disk. It also holds old
//! credentials, with which the last steps prove that the old keys are refused. Private keys are stored
//! as in a kubeconfig, so a remote host replaces them by placeholders when the record is read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use etcdha_model::Sha256;
use etcdha_model::request::Key;
use etcdha_pki::PublicKey;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zeroize::Zeroizing;

/// The CAs of Kubernetes, each with the certificate that programs outside the control plane verify.
pub const AUTHORITIES: [(Key, &str); 2] = [
    (Key::Ca, "apiserver.crt"),
    (Key::FrontProxyCa, "front-proxy-client.crt"),
];

/// The stages of a rotation. Every server has finished one before any begins the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RotationStage {
    /// The new keys are accepted.
    Accept,
    /// The new keys are used, and the old ones are still accepted.
    Use,
    /// The old keys are refused.
    Retire,
}

impl RotationStage {
    pub const ALL: [Self; 3] = [Self::Accept, Self::Use, Self::Retire];
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RotationRecord {
    pub keys: BTreeSet<Key>,
    /// The last stage that was finished.
    pub done: Option<RotationStage>,
    pub authorities: BTreeMap<Key, RecordedAuthority>,
    pub service_accounts: Option<RecordedTokenKey>,
    pub encryption: Option<RecordedEncryptionKey>,
    /// The fingerprint of the CA that etcd had at the beginning, if that is rotated too.
    pub old_etcd_ca: Option<String>,
}

/// The certificates are PEM.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedAuthority {
    pub old: String,
    pub new: String,
    pub key: SecretText,
    /// The new CA as signed by the old one, followed by such certificates of earlier rotations.
    pub cross: String,
    /// A client's certificate from the old CA.
    pub old_client: String,
    pub old_client_key: SecretText,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordedTokenKey {
    pub key: SecretText,
    /// The ID by which a token names the new key.
    pub id: String,
    /// A token of the old key, for an account without rights. The first step adds it.
    pub old_token: SecretText,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordedEncryptionKey {
    pub name: String,
    /// The first step generates it.
    pub secret: SecretText,
}

impl RotationRecord {
    pub const FILE_NAME: &str = "key-rotation.json";

    /// # Errors
    /// It is no such record. The reason does not quote it.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(bytes).map_err(|error| {
            format!(
                "it is damaged at line {}, or is from a later release",
                error.line()
            )
        })
    }

    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(serde_json::to_vec_pretty(self).unwrap_or_default())
    }
}

/// The files of a master that are not where kubeadm keeps them, by that usual path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MovedFiles(pub BTreeMap<PathBuf, PathBuf>);

impl MovedFiles {
    /// Returns where the master has the file that kubeadm keeps at `usual`.
    pub fn place_of(&self, usual: PathBuf) -> PathBuf {
        self.0.get(&usual).cloned().unwrap_or(usual)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns the file in which a master keeps the cross certificates of a CA after its rotation.
pub fn cross_file(directory: &Path, ca: Key) -> PathBuf {
    directory.join(format!("{ca}-cross.crt"))
}

/// Names a new encryption key. A restore compares only the names of keys, so none is ever used twice.
pub fn encryption_key_name(now: jiff::Timestamp) -> String {
    now.strftime("key-%Y%m%d-%H%M%S").to_string()
}

/// Returns the ID by which the tokens that a key signs name it (`pkg/serviceaccount/jwt.go`).
pub fn token_key_id(key: &PublicKey) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(key.spki_der()))
}

/// Text that is stored in base64, is wiped when dropped, and is never printed.
#[derive(Clone, Default)]
pub struct SecretText(pub Zeroizing<String>);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(..)")
    }
}

impl Serialize for SecretText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(STANDARD.encode(self.0.as_bytes())))
    }
}

impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let encoded = Zeroizing::new(String::deserialize(deserializer)?);
        let bytes = STANDARD.decode(encoded.as_bytes()).ok();
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(|| serde::de::Error::custom("expected text in base64"))?;
        Ok(Self(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::{KeyAlgorithm, replace_private_keys};
    use etcdha_pki::PrivateKey;

    use super::*;

    fn record() -> RotationRecord {
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        RotationRecord {
            service_accounts: Some(RecordedTokenKey {
                key: SecretText(key.to_pem()),
                id: token_key_id(key.public_key()),
                old_token: SecretText("hush".to_owned().into()),
            }),
            ..RotationRecord::default()
        }
    }

    #[test]
    fn a_host_finds_the_private_keys_in_a_record_and_debug_shows_no_secret() {
        let record = record();
        let bytes = record.to_bytes();
        let hidden =
            replace_private_keys(&bytes, &mut |_, _| Ok::<_, ()>(Some(b"hidden".to_vec())));
        let read = RotationRecord::parse(&hidden.unwrap())
            .unwrap()
            .service_accounts
            .unwrap();
        assert_eq!(
            (read.key.0.trim(), read.old_token.0.as_str()),
            ("hidden", "hush")
        );
        let shown = format!("{record:?}");
        assert!(
            !shown.contains("hush") && !shown.contains("PRIVATE"),
            "{shown}"
        );
    }

    #[test]
    fn a_truncated_record_is_an_error() {
        let bytes = record().to_bytes();
        for length in 0..bytes.len() {
            assert!(RotationRecord::parse(&bytes[..length]).is_err(), "{length}");
        }
    }
}
