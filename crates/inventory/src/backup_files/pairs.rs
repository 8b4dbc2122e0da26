//! Checks that each signing key of a backup belongs to the certificate or public key beside it.

use std::path::PathBuf;

use etcdha_formats::snapshot::Survival;
use etcdha_formats::snapshot::saved_files::{Origin, SavedHost};
use etcdha_model::RemoteKey;
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{KeyError, PrivateKey, pem_blocks, pem_encode};

use super::OpenedFiles;
use super::signers::{TOKEN_SIGNER, saved_signers};
use crate::EtcdSetup;

/// How a key relates to the public keys in another file.
#[derive(Debug)]
pub(super) enum Fit {
    Belongs,
    Foreign,
    Unreadable(KeyError),
}

impl Fit {
    pub(super) fn of(public: &[u8], key: &[u8]) -> Self {
        match public_half(key) {
            Ok(own) if public_keys(public).contains(&own) => Self::Belongs,
            Ok(_) => Self::Foreign,
            Err(error) => Self::Unreadable(error),
        }
    }

    /// Returns true if the key certainly can't sign. One that only etcdha can't read may do.
    pub(super) fn is_unusable(&self) -> bool {
        use KeyError::{Malformed, NoKey, Pem};
        matches!(
            self,
            Self::Foreign | Self::Unreadable(Pem(_) | NoKey { .. } | Malformed { .. })
        )
    }
}

/// Returns the SubjectPublicKeyInfo of a private key, or of the placeholder of one on a remote host.
///
/// # Errors
/// The key can't be read.
pub fn public_half(key: &[u8]) -> Result<Vec<u8>, KeyError> {
    let blocks = pem_blocks(key).unwrap_or_default();
    let placeholder = blocks.iter().find(|block| block.label == RemoteKey::LABEL);
    match placeholder.and_then(|block| RemoteKey::from_contents(&block.contents)?.public) {
        Some(public) => Ok(public),
        None => Ok(PrivateKey::from_pem(key, None)?.public_key_der().to_vec()),
    }
}

/// Returns false if the key certainly can't sign for the certificates or public keys in `public`.
pub fn is_usable_pair(public: &[u8], key: &[u8]) -> bool {
    !Fit::of(public, key).is_unusable()
}

/// Moves the certificate for this key to the front of its file. Returns `None` if nothing has to move.
pub(super) fn with_signer_first(certificates: &[u8], key: &[u8]) -> Option<String> {
    let blocks = pem_blocks(certificates).ok()?;
    let mut blocks = Vec::from_iter(blocks.iter().map(|it| pem_encode(&it.label, &it.contents)));
    let own = public_half(key).ok()?;
    let index = blocks
        .iter()
        .position(|block| public_keys(block.as_bytes()).contains(&own))?;
    blocks[..=index].rotate_right(1);
    (index > 0).then(|| blocks.iter().map(|block| block.as_str()).collect())
}

/// A saved key, and the file with its public half.
struct Pair {
    public: PathBuf,
    key: PathBuf,
    fit: Fit,
    signs_tokens: bool,
}

impl Pair {
    fn read(opened: &OpenedFiles, origin: Origin, [public, key]: [PathBuf; 2]) -> Option<Self> {
        let fit = Fit::of(opened.read(origin, &public)?, opened.read(origin, &key)?);
        let host = opened.saved.host(origin)?;
        let signs_tokens = saved_signers(host)
            .iter()
            .any(|(name, [_, usual])| *name == TOKEN_SIGNER && host.place_of(usual) == key);
        Some(Self {
            public,
            key,
            fit,
            signs_tokens,
        })
    }

    /// An apiserver may take the public keys of service accounts from any other file, so the
    /// cluster may have worked like this.
    fn is_foreign_service_account_key(&self) -> bool {
        self.signs_tokens && matches!(self.fit, Fit::Foreign)
    }
}

/// Returns the paths of the pairs that all masters share.
fn shared_pairs(host: &SavedHost) -> impl Iterator<Item = [PathBuf; 2]> {
    let signers = saved_signers(host).into_iter();
    signers.map(|(_, usual)| usual.map(|path| host.place_of(&path).to_owned()))
}

fn pairs_of_master(opened: &OpenedFiles) -> impl Iterator<Item = Pair> {
    let paths = opened
        .saved
        .host(Origin::Master)
        .into_iter()
        .flat_map(shared_pairs);
    paths.filter_map(|paths| Pair::read(opened, Origin::Master, paths))
}

/// Returns a problem for each key that could not be used.
pub fn check_pairs(opened: &OpenedFiles) -> Survival {
    let mut found = Survival::default();
    for (&origin, host) in &opened.saved.hosts {
        let peer_ca = host.member_flags.get(EtcdSetup::PEER_CA_FLAG);
        let peer_ca = peer_ca.zip(host.peer_ca_key.clone());
        let peer_ca = peer_ca.map(|(certificate, key)| [certificate.into(), key]);
        let mut paths = Vec::from_iter(
            shared_pairs(host)
                .chain(host.etcd_ca.clone())
                .chain(peer_ca),
        );
        paths.sort();
        paths.dedup();
        for pair in paths
            .into_iter()
            .filter_map(|it| Pair::read(opened, origin, it))
        {
            judge(&pair, &mut found);
        }
    }
    found
}

fn judge(pair: &Pair, found: &mut Survival) {
    let (public, key) = (pair.public.display(), pair.key.display());
    match &pair.fit {
        Fit::Belongs => {}
        Fit::Foreign => found
            .problems
            .push(format!("its {key} does not belong to its {public}")),
        Fit::Unreadable(KeyError::PassphraseNeeded) => {
            found
                .unchecked
                .push(format!("{key}, which needs a passphrase"));
        }
        Fit::Unreadable(error) => found
            .problems
            .push(format!("its {key} can't be read: {error}")),
    }
}

/// Returns the keys that a rebuild would put back and that certainly can't sign, as something that
/// the backup lacks.
pub fn unusable_keys(opened: &OpenedFiles) -> Vec<String> {
    let unusable = pairs_of_master(opened)
        .filter(|pair| pair.fit.is_unusable() && !pair.is_foreign_service_account_key());
    let mut lacking = Vec::from_iter(unusable.map(|it| format!("a usable {}", it.key.display())));
    if let Some([certificate, key]) = opened.etcd_ca()
        && Fit::of(certificate, key).is_unusable()
    {
        lacking.push("a usable key of etcd's CA".to_owned());
    }
    lacking
}

/// Returns a warning if the key of the service accounts is not the one of `sa.pub`.
pub fn service_account_warning(opened: &OpenedFiles) -> Option<String> {
    let pair = pairs_of_master(opened).find(Pair::is_foreign_service_account_key)?;
    Some(format!(
        "The backup's {} does not belong to its {}. New tokens are rejected unless the apiserver's \
         --service-account-key-file names another file with that key.",
        pair.key.display(),
        pair.public.display()
    ))
}

/// Returns the SubjectPublicKeyInfo of each block. During a rotation, a file has several.
fn public_keys(file: &[u8]) -> Vec<Vec<u8>> {
    let blocks = pem_blocks(file).unwrap_or_default();
    let keys = blocks
        .iter()
        .filter_map(|block| match block.label.as_str() {
            "PUBLIC KEY" => Some(block.contents.to_vec()),
            _ => first_certificate(&block.contents).ok()?.public_key.spki_der,
        });
    keys.collect()
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeyAlgorithm;

    use super::*;

    #[test]
    fn only_a_signer_that_is_not_first_moves() {
        let keys = [(); 4].map(|()| PrivateKey::generate(KeyAlgorithm::default()).unwrap());
        let public =
            |index: usize| pem_encode("PUBLIC KEY", keys[index].public_key_der()).to_string();
        let file = [0, 1, 2].map(public).concat();
        let sorted =
            |index: usize| with_signer_first(file.as_bytes(), keys[index].to_pem().as_bytes());
        assert_eq!(sorted(2), Some([2, 0, 1].map(public).concat()));
        assert_eq!([0, 3].map(sorted), [None, None]);
    }

    #[test]
    fn a_key_must_belong_to_one_of_the_public_keys_beside_it() {
        let keys = [(); 3].map(|()| PrivateKey::generate(KeyAlgorithm::default()).unwrap());
        let public = |key: &PrivateKey| pem_encode("PUBLIC KEY", key.public_key_der()).to_string();
        let file = public(&keys[0]) + &public(&keys[1]);
        let problems = |key: &str| {
            let mut found = Survival::default();
            let fit = Fit::of(file.as_bytes(), key.as_bytes());
            let [public, key] = ["/sa.pub", "/sa.key"].map(PathBuf::from);
            let pair = Pair {
                public,
                key,
                fit,
                signs_tokens: true,
            };
            judge(&pair, &mut found);
            found.problems.concat()
        };
        assert_eq!(problems(&keys[1].to_pem()), "");
        assert!(problems(&keys[2].to_pem()).contains("does not belong"));
        assert!(problems("nothing").contains("can't be read"));

        let is_refused = |key: &str| Fit::of(file.as_bytes(), key.as_bytes()).is_unusable();
        let [own, other] = [1, 2].map(|index| keys[index].to_pem());
        assert!(!is_refused(&own) && !is_refused(&own.repeat(2)));
        assert!(is_refused(&other) && is_refused(&own[..80]) && is_refused(""));
    }
}
