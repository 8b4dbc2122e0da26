//! Loads the probes' TLS configuration from the files that a front end names.

use std::path::PathBuf;

use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_host::http::keep_alive::{TlsTrust, TrustError};
use etcdha_host::http::request::HttpTls;
use etcdha_model::Sha256;
use etcdha_model::{Frontend, hex};

/// Why the probes' TLS configuration could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum TrustFileError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file's contents are unusable.
    #[error("probes can't verify servers with {}", ca.display())]
    Unusable {
        ca: PathBuf,
        /// Why.
        #[source]
        source: TrustError,
    },
}

/// Reads the files that `probe` names.
///
/// # Errors
/// One of them can't be read or used.
pub fn trust(frontend: &Frontend) -> Result<TlsTrust, TrustFileError> {
    let options = &frontend.probe.trust;
    let unusable = |source| TrustFileError::Unusable {
        ca: options.ca.clone(),
        source,
    };
    if options.insecure {
        return TlsTrust::insecure().map_err(unusable);
    }
    let ca = files::read(&options.ca)?;
    let identity = match &options.identity {
        Some((cert, key)) => Some((files::read(cert)?, KeyFile::read(key)?)),
        None => None,
    };
    let identity = identity.as_ref().map(|(cert, key)| (cert.as_slice(), key));
    TlsTrust::new(&HttpTls { ca: &ca, identity }, options.server_name.as_ref()).map_err(unusable)
}

/// Returns a hash that identifies a configuration: the first 8 bytes of the SHA-256 of its text,
/// with defaults filled in.
pub fn declaration_hash(frontend: &Frontend) -> String {
    let digest = Sha256::digest(frontend.render());
    hex(digest.get(..8).unwrap_or_default())
}
