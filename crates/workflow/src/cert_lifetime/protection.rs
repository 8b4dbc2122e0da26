//! Decides where the new key of a rotation has a passphrase.
//!
//! Invariant: a key that is encrypted is only replaced by one that has the same passphrase.
//!
//! The host that holds `ca-rotation.pem` makes each form of the key, and sends it to the others. So
//! no unencrypted copy lies on a disk that had none.

use etcdha_engine::parse_key;
use etcdha_host::HostPath;
use etcdha_host::client_key::KeyFile;
use etcdha_model::RefusalId;
use etcdha_pki::{KeyError, inspect};

use crate::{ObserveError, Refusal};

/// Returns whether the key at `path` is encrypted, or `None` if there is no such file.
///
/// # Errors
/// It is encrypted, and the passphrase is missing or does not open it. So a typing mistake never
/// becomes the passphrase of the new key.
pub(super) fn is_protected(
    path: &HostPath,
    passphrase: Option<&str>,
) -> Result<Option<bool>, ObserveError> {
    let Some(file) = KeyFile::read_optional(path)? else {
        return Ok(None);
    };
    if !inspect::read(&file.pem)
        .private_keys()
        .any(|key| key.encrypted)
    {
        return Ok(Some(false));
    }
    match parse_key(&file, passphrase) {
        Ok(_) => Ok(Some(true)),
        Err(error) => Err(locked(path, &error).into()),
    }
}

fn locked(path: &HostPath, error: &KeyError) -> Refusal {
    Refusal::new(
        RefusalId::CaUnusable,
        format!("the new key must get the passphrase of {path}: {error}"),
        "set ETCDHA_CA_PASSPHRASE; if the passphrase is lost, move that file away",
    )
}

/// Which of the places that get the new key have it encrypted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Protection {
    /// The place on the host that holds the rotation's file.
    pub(super) own: bool,
    pub(super) copies: Vec<bool>,
}

impl Protection {
    /// Each place stays as [`is_protected`] has found it. A copy that is new is for kubeadm, which
    /// can't decrypt it. If the key itself is missing, it follows the others, among which are the
    /// keys that are `related` and not replaced.
    pub(super) fn of(own: Option<bool>, copies: &[Option<bool>], related: &[Option<bool>]) -> Self {
        Self {
            own: own.unwrap_or_else(|| [copies, related].concat().contains(&Some(true))),
            copies: copies.iter().map(|found| *found == Some(true)).collect(),
        }
    }

    pub(super) fn is_anywhere(&self) -> bool {
        self.own || self.copies.contains(&true)
    }

    pub(super) fn note(&self) -> &'static str {
        if !self.is_anywhere() {
            "The new key has no passphrase."
        } else if self.own && !self.copies.contains(&false) {
            "The new key has the passphrase of the old one."
        } else {
            "The new key has the passphrase of the old one, except on hosts where that had none."
        }
    }
}

#[cfg(test)]
mod tests {
    use etcdha_host::{Host, files};
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::PrivateKey;

    use super::*;

    #[test]
    fn each_place_keeps_its_protection_and_a_missing_key_follows_the_others() {
        let (plain, encrypted) = (Some(false), Some(true));
        let mixed = Protection::of(encrypted, &[plain, encrypted, None], &[]);
        assert_eq!((mixed.own, mixed.copies), (true, vec![false, true, false]));
        let only_a_copy = Protection::of(plain, &[encrypted], &[encrypted]);
        assert!(!only_a_copy.own && only_a_copy.is_anywhere());
        assert!(Protection::of(None, &[encrypted], &[]).own);
        assert!(Protection::of(None, &[plain], &[encrypted]).own);
        assert!(!Protection::of(None, &[plain], &[None]).is_anywhere());
    }

    #[test]
    fn an_encrypted_key_is_only_replaced_by_who_knows_its_passphrase() {
        let dir = tempfile::tempdir().unwrap();
        let path = Host::Local.path(dir.path().join("ca.key"));
        assert_eq!(is_protected(&path, None).unwrap(), None);
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        files::write_atomic(&path, key.to_pem().as_bytes(), 0o600).unwrap();
        assert_eq!(is_protected(&path, Some("unused")).unwrap(), Some(false));
        let encrypted = key.to_encrypted_pem("sesame").unwrap();
        files::write_atomic(&path, encrypted.as_bytes(), 0o600).unwrap();
        assert_eq!(is_protected(&path, Some("sesame")).unwrap(), Some(true));
        for passphrase in [None, Some("sesamo")] {
            let Err(ObserveError::Refused(refusal)) = is_protected(&path, passphrase) else {
                panic!("{passphrase:?} was accepted");
            };
            assert!(!format!("{refusal:?}").contains("sesam"), "{refusal:?}");
        }
    }
}
