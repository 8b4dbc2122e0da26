//! Hooks for using private keys on remote hosts. The code that connects to them registers these.

use std::sync::OnceLock;

use etcdha_model::RemoteKey;

use super::key::KeyError;

/// A remote host's response, or an error message.
type RemoteResult<T> = Result<T, String>;

/// The operations that a remote host performs with its keys.
pub struct RemoteKeyOps {
    /// Signs a message. The algorithm is given as a TLS signature scheme.
    pub sign: fn(&RemoteKey, u16, &[u8]) -> RemoteResult<Vec<u8>>,
    /// Decrypts a key with its passphrase. The returned key can sign.
    pub open: fn(&RemoteKey, &str) -> RemoteResult<RemoteKey>,
}

static REMOTE_KEY_OPS: OnceLock<RemoteKeyOps> = OnceLock::new();

/// Registers the operations that make remote keys usable. Only the first call has an effect.
pub fn register_remote_key_ops(ops: RemoteKeyOps) {
    let _ = REMOTE_KEY_OPS.set(ops);
}

fn call_remote<T>(call: impl FnOnce(&RemoteKeyOps) -> Result<T, String>) -> Result<T, KeyError> {
    let result = REMOTE_KEY_OPS
        .get()
        .map_or_else(|| Err("no host is connected".to_owned()), call);
    result.map_err(|reason| KeyError::Remote { reason })
}

pub(super) fn sign(key: &RemoteKey, scheme: u16, message: &[u8]) -> Result<Vec<u8>, KeyError> {
    call_remote(|ops| (ops.sign)(key, scheme, message))
}

pub(super) fn open(key: &RemoteKey, passphrase: &str) -> Result<RemoteKey, KeyError> {
    call_remote(|ops| (ops.open)(key, passphrase)).map_err(|error| match error {
        KeyError::Remote { reason } if reason == KeyError::WrongPassphrase.to_string() => {
            KeyError::WrongPassphrase
        }
        error => error,
    })
}
