//! Keeps private keys on their hosts. The agent sends a [`RemoteKey`] placeholder instead of each
//! key, signs with the key on request, and puts the key back when a placeholder is written to one
//! of its files.
//!
//! Invariant: reading a whole remote file never returns a private key, whatever the caller. Only
//! snapshots and databases are read in parts. A key leaves its host only through
//! [`crate::transfer`], encrypted for another host or for the recipients of a backup.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use etcdha_model::{RemoteKey, Sha256, hex, replace_private_keys};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use zeroize::Zeroizing;

use super::RemoteHost;
use super::request::Request;
use crate::client_key::KeyFile;
use crate::files::read_optional;
use crate::locked;

/// Label prefix of a key whose file is binary.
const BINARY: &str = "DER";

/// Signature schemes for TLS, best first, and for certificates.
const SCHEMES: [SignatureScheme; 10] = [
    SignatureScheme::ED25519,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::RSA_PSS_SHA512,
    SignatureScheme::RSA_PSS_SHA384,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PKCS1_SHA512,
    SignatureScheme::RSA_PKCS1_SHA384,
    SignatureScheme::RSA_PKCS1_SHA256,
];

/// Agent side: the keys for which placeholders were sent, as stored, by ID.
#[derive(Default)]
pub struct KeyStore(
    Mutex<BTreeMap<String, Zeroizing<Vec<u8>>>>,
    OnceLock<age::x25519::Identity>,
);

impl KeyStore {
    /// The key for which other hosts encrypt files. It ends with the agent.
    pub(super) fn identity(&self) -> &age::x25519::Identity {
        self.1.get_or_init(crate::transfer::new_identity)
    }
}

fn digest(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

/// Replaces the private keys in a file's contents with placeholders.
pub(super) fn without_keys(store: &KeyStore, path: &Path, bytes: Vec<u8>) -> Vec<u8> {
    // A parser that reads only its beginning would take a bundle for a key.
    if is_bundle(&bytes) {
        drop(Zeroizing::new(bytes));
        return EMPTY_BUNDLE.to_vec();
    }
    if let Ok(der) = PrivateKeyDer::try_from(bytes.as_slice()) {
        let label = format!("{BINARY} {}", label_of(&der));
        let key = register(store, &label, &bytes, Some(path), Some(digest(&bytes)));
        drop(Zeroizing::new(bytes));
        return key.to_block().into_bytes();
    }
    let length = bytes.trim_ascii().len();
    let replaced = replace_private_keys(&bytes, &mut |label, block| {
        let file = (block.len() == length).then(|| digest(&bytes));
        let key = register(store, label, block, Some(path), file);
        Ok::<_, std::convert::Infallible>(Some(key.to_block().into_bytes()))
    });
    let Ok(replaced) = replaced;
    match replaced {
        std::borrow::Cow::Borrowed(_) => bytes,
        std::borrow::Cow::Owned(replaced) => {
            drop(Zeroizing::new(bytes));
            replaced
        }
    }
}

/// An empty PKCS#12 bundle. etcdha only ever detects bundles; it does not read their contents.
const EMPTY_BUNDLE: [u8; 7] = [0x30, 5, 2, 1, 3, 0x30, 0];

/// True for a PKCS#12 bundle (RFC 7292): a sequence that begins with version 3 and another
/// sequence.
fn is_bundle(bytes: &[u8]) -> bool {
    let [0x30, length, rest @ ..] = bytes else {
        return false;
    };
    let more = match length & 0x80 {
        0 => 0,
        _ => usize::from(length & 0x7f),
    };
    let inside = rest.get(more..);
    inside.is_some_and(|inside| inside.starts_with(&EMPTY_BUNDLE[2..6]))
}

fn label_of(key: &PrivateKeyDer<'_>) -> &'static str {
    match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    }
}

/// Registers a key of this host, as stored, and returns a placeholder with which a client can use
/// it and write it to files here. `file` is the SHA-256 of its file, if that contains nothing else.
pub fn register(
    store: &KeyStore,
    label: &str,
    key: &[u8],
    path: Option<&Path>,
    file: Option<String>,
) -> RemoteKey {
    let id = digest(key);
    locked(&store.0).insert(id.clone(), Zeroizing::new(key.to_vec()));
    let signing = signing_key(label, key);
    let signs = |scheme: &SignatureScheme| {
        let signing = signing.as_ref()?;
        signing
            .choose_scheme(&[*scheme])
            .map(|_| u16::from(*scheme))
    };
    RemoteKey {
        id,
        path: path.map(Path::to_owned),
        label: label.to_owned(),
        is_encrypted: label.starts_with("ENCRYPTED")
            || memchr::memmem::find(key, b",ENCRYPTED").is_some(),
        public: signing
            .as_ref()
            .and_then(|key| Some(key.public_key()?.to_vec())),
        schemes: SCHEMES.iter().filter_map(signs).collect(),
        file,
    }
}

fn signing_key(label: &str, key: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let der = if label.starts_with(BINARY) {
        PrivateKeyDer::try_from(key).ok()?.clone_key()
    } else if label == "Ed25519 PRIVATE KEY" {
        // cfssl has a label of its own for Ed25519.
        let text = Zeroizing::new(
            String::from_utf8(key.to_vec())
                .ok()?
                .replace("Ed25519 ", ""),
        );
        PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()?
    } else {
        PrivateKeyDer::from_pem_slice(key).ok()?
    };
    any_supported_type(&der).ok()
}

/// Replaces the placeholders in contents that are to be written on this host with their keys.
///
/// # Errors
/// This host does not have one of the keys.
pub(super) fn with_keys(store: &KeyStore, bytes: &[u8]) -> io::Result<Zeroizing<Vec<u8>>> {
    let replaced = replace_private_keys(bytes, &mut |label, block| {
        let ours = (label == RemoteKey::LABEL).then(|| RemoteKey::all_in(block).pop());
        ours.flatten()
            .map(|key| key_bytes(store, &key).map(|key| key.to_vec()))
            .transpose()
    });
    replaced.map(|bytes| Zeroizing::new(bytes.into_owned()))
}

/// Returns the key behind a placeholder, as stored on this host.
///
/// # Errors
/// The key is not on this host, or not any more.
pub fn key_bytes(store: &KeyStore, key: &RemoteKey) -> io::Result<Zeroizing<Vec<u8>>> {
    let held = || locked(&store.0).get(&key.id).cloned();
    if let Some(found) = held() {
        return Ok(found);
    }
    // The placeholder came from another agent process.
    if let Some(path) = &key.path {
        let found = read_optional(path).map_err(|error| error.source)?;
        drop(without_keys(store, path, found.unwrap_or_default()));
    }
    held().ok_or_else(|| {
        io::Error::other(
            "it holds a private key of another host, or one that is gone: keys stay where they are",
        )
    })
}

/// Agent side: returns the key behind a placeholder, in whichever format its file has.
pub(super) fn key_for_signing(
    store: &KeyStore,
    key: &RemoteKey,
) -> io::Result<Arc<dyn SigningKey>> {
    let signing = signing_key(&key.label, &key_bytes(store, key)?);
    signing.ok_or_else(|| io::Error::other("the key can't be used for signing"))
}

pub(super) fn sign(
    store: &KeyStore,
    key: &RemoteKey,
    scheme: u16,
    message: &[u8],
) -> io::Result<Vec<u8>> {
    let signer = key_for_signing(store, key)?.choose_scheme(&[scheme.into()]);
    let signer = signer.ok_or_else(|| io::Error::other("the key does not support this scheme"))?;
    signer.sign(message).map_err(io::Error::other)
}

/// Signs a message on the host that has the key.
///
/// # Errors
/// The host can't be reached, or no longer has the key.
pub fn sign_remote(
    host: &RemoteHost,
    key: &RemoteKey,
    scheme: u16,
    message: &[u8],
) -> io::Result<Vec<u8>> {
    let request = Request::Sign(Box::new(key.clone()), scheme);
    match host.request::<()>(&request, message) {
        Ok((_, signature)) => Ok(signature),
        Err(error) => Err(error.source),
    }
}

/// Fails if contents that are to be written on this machine hold a placeholder for another host's
/// key.
pub(crate) fn reject_placeholders(contents: &[u8]) -> io::Result<()> {
    if RemoteKey::all_in(contents).is_empty() {
        Ok(())
    } else {
        Err(io::Error::other(
            "it would hold a private key of another host: keys stay where they are",
        ))
    }
}

/// A key on a remote host, for TLS connections from this machine.
#[derive(Clone, Debug)]
pub(crate) struct RemoteSigningKey(RemoteKey, Arc<RemoteHost>);

impl RemoteSigningKey {
    /// Returns the remote key whose placeholder is in a PEM file; `None` if there is none.
    pub(crate) fn of(file: &KeyFile) -> Option<Self> {
        Some(Self(
            RemoteKey::all_in(&file.pem).pop()?,
            file.holder.clone()?,
        ))
    }
}

impl SigningKey for RemoteSigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let mut schemes = self.0.schemes.iter().copied().map(SignatureScheme::from);
        let scheme = schemes.find(|scheme| offered.contains(scheme))?;
        Some(Box::new(RemoteSigner(self.clone(), scheme)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.0.schemes.first().copied().map(SignatureScheme::from) {
            Some(SignatureScheme::ED25519) => SignatureAlgorithm::ED25519,
            Some(
                SignatureScheme::ECDSA_NISTP256_SHA256
                | SignatureScheme::ECDSA_NISTP384_SHA384
                | SignatureScheme::ECDSA_NISTP521_SHA512,
            ) => SignatureAlgorithm::ECDSA,
            _ => SignatureAlgorithm::RSA,
        }
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.0.public.as_deref().map(SubjectPublicKeyInfoDer::from)
    }
}

#[derive(Debug)]
struct RemoteSigner(RemoteSigningKey, SignatureScheme);

impl Signer for RemoteSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let Self(RemoteSigningKey(key, host), scheme) = self;
        sign_remote(host, key, (*scheme).into(), message)
            .map_err(|error| rustls::Error::General(format!("its host failed to sign: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pkcs12_bundle_is_replaced_with_an_empty_one() {
        let mut bundle = vec![0x30, 0x82, 0x01, 0x00, 2, 1, 3, 0x30, 0x81, 0xf0];
        bundle.resize(260, b'k');
        let sent = without_keys(&KeyStore::default(), Path::new("/etc/etcd/all.p12"), bundle);
        assert_eq!(sent, EMPTY_BUNDLE);
        let certificate = [0x30, 0x82, 0x01, 0x00, 0x30, 0x81, 2, 1, 3, 0x30].to_vec();
        assert_eq!(
            without_keys(
                &KeyStore::default(),
                Path::new("/x.der"),
                certificate.clone()
            ),
            certificate
        );
    }
}
