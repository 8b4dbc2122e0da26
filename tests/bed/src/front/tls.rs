//! TLS for the mock servers and clients. Sessions are never resumed, so every connection makes a
//! full handshake, like a new client.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// A server with this certificate and key.
pub(super) fn server(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>> {
    let named = |path: &Path| format!("read {}", path.display());
    let chain: Result<Vec<_>, _> = CertificateDer::pem_file_iter(cert)
        .with_context(|| named(cert))?
        .collect();
    let key_der = PrivateKeyDer::from_pem_file(key).with_context(|| named(key))?;
    let mut config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain.with_context(|| named(cert))?, key_der)?;
    warm_up(config.crypto_provider())?;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config))
}

/// A client that trusts the CAs in this file.
pub(super) fn client(ca: &Path) -> Result<Arc<ClientConfig>> {
    let named = || format!("read {}", ca.display());
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_file_iter(ca).with_context(named)? {
        roots.add(root.with_context(named)?)?;
    }
    let mut config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    warm_up(config.crypto_provider())?;
    Ok(Arc::new(config))
}

/// A process's first random numbers take most of a second in a VM guest, so draw them before
/// listening or starting a load.
fn warm_up(provider: &CryptoProvider) -> Result<()> {
    let drawn = provider.secure_random.fill(&mut [0]);
    ensure!(drawn.is_ok(), "there are no random numbers");
    Ok(())
}
