//! Private keys that stay on remote hosts.

use etcdha_model::RemoteKey;

use super::key::KeyError;

/// The host that has a key. Errors are messages.
pub trait RemoteKeyOps: Send + Sync {
    /// Signs a message. The algorithm is given as a TLS signature scheme.
    fn sign(&self, key: &RemoteKey, scheme: u16, message: &[u8]) -> Result<Vec<u8>, String>;

    /// Decrypts a key with its passphrase. The returned key can sign.
    fn open(&self, key: &RemoteKey, passphrase: &str) -> Result<RemoteKey, String>;

    /// Encrypts a key that can sign with a passphrase.
    fn encrypt(&self, key: &RemoteKey, passphrase: &str) -> Result<RemoteKey, String>;
}

/// Converts the message of a host.
pub(super) fn key_error(reason: String) -> KeyError {
    if reason == KeyError::WrongPassphrase.to_string() {
        KeyError::WrongPassphrase
    } else {
        KeyError::Remote { reason }
    }
}
