//! A TLS client certificate and its key. If the key is on a remote host, that host signs.

use std::fmt;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use zeroize::Zeroizing;

use super::files::{self, FileError};
use super::path::HostPath;
use super::remote::RemoteHost;
use super::remote::keys::RemoteSigningKey;

/// The contents of a file with a private key. The key of a remote host stays there: the contents
/// then hold a placeholder, and that host signs. `Debug` shows nothing.
#[derive(Clone)]
pub struct KeyFile {
    /// The contents; wiped when dropped.
    pub pem: Zeroizing<Vec<u8>>,
    /// The host that has the key, if it is reached by ssh.
    pub holder: Option<Arc<RemoteHost>>,
}

impl KeyFile {
    /// Reads a key file; `None` if it does not exist.
    ///
    /// # Errors
    /// It can't be read.
    pub fn read_optional(path: impl Into<HostPath>) -> Result<Option<Self>, FileError> {
        let path = path.into();
        Ok(files::read_optional(&path)?.map(|pem| Self::of(&path, pem)))
    }

    /// Reads a key file that must exist.
    ///
    /// # Errors
    /// It can't be read.
    pub fn read(path: impl Into<HostPath>) -> Result<Self, FileError> {
        let path = path.into();
        Ok(Self::of(&path, files::read(&path)?))
    }

    /// The contents that were read from `path`.
    pub fn of(path: &HostPath, pem: Vec<u8>) -> Self {
        Self {
            pem: Zeroizing::new(pem),
            holder: path.remote().map(|(host, _)| Arc::clone(host)),
        }
    }
}

impl From<Vec<u8>> for KeyFile {
    fn from(pem: Vec<u8>) -> Self {
        Self {
            pem: Zeroizing::new(pem),
            holder: None,
        }
    }
}

impl fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyFile").finish_non_exhaustive()
    }
}

/// A client certificate and key to present to servers. `Debug` shows neither.
#[derive(Clone)]
pub struct ClientIdentity(pub(super) Arc<CertifiedKey>);

impl fmt::Debug for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientIdentity").finish_non_exhaustive()
    }
}

/// Why a certificate and key can't be used for client authentication.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The certificate file contains no certificate.
    #[error("read the client certificate")]
    Certificate(#[source] pem::Error),
    /// The key file contains no readable key.
    #[error("read the client key")]
    Key(#[source] pem::Error),
    /// The key does not match the certificate, or is unusable.
    #[error("use the client certificate with its key")]
    Pair(#[source] rustls::Error),
}

impl ClientIdentity {
    /// Reads PEM files.
    ///
    /// # Errors
    /// [`IdentityError`], also if the key belongs to another certificate.
    pub fn from_pem(certificate: &[u8], key: &KeyFile) -> Result<Self, IdentityError> {
        let key: Arc<dyn SigningKey> = match RemoteSigningKey::of(key) {
            Some(remote_key) => Arc::new(remote_key),
            None => {
                let key = PrivateKeyDer::from_pem_slice(&key.pem).map_err(IdentityError::Key)?;
                let provider = aws_lc_rs::default_provider().key_provider;
                provider
                    .load_private_key(key)
                    .map_err(IdentityError::Pair)?
            }
        };
        Self::new(certificate, key)
    }

    pub(crate) fn new(certificate: &[u8], key: Arc<dyn SigningKey>) -> Result<Self, IdentityError> {
        let chain = CertificateDer::pem_slice_iter(certificate).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(IdentityError::Certificate)?;
        if chain.is_empty() {
            return Err(IdentityError::Certificate(pem::Error::NoItemsFound));
        }
        let pair = CertifiedKey::new(chain, key);
        match pair.keys_match() {
            Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => {
                Ok(Self(Arc::new(pair)))
            }
            Err(error) => Err(IdentityError::Pair(error)),
        }
    }

    /// Has a client present it.
    pub(crate) fn add_to(self, config: &mut ClientConfig) {
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(self.0));
    }
}
