//! Verifies a store's certificate: it must be signed by one of the operator's CAs, or itself be in
//! the CA file.
//!
//! The usual recipe for a self-hosted store (`openssl req -x509`) creates a self-signed certificate
//! that is marked as a CA. webpki rejects that as a server certificate, while OpenSSL and Go accept
//! it if it is among the trusted roots. Accepting it costs no security: whoever holds its key could
//! sign any other certificate.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Builds the TLS configuration for connecting to a store.
///
/// # Errors
/// `roots` does not hold valid certificates.
pub(super) fn config(roots: &[u8]) -> Result<ClientConfig, String> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let named = CertificateDer::pem_slice_iter(roots).collect::<Result<Vec<_>, _>>();
    let named = named.map_err(|error| format!("CA file: {error}"))?;
    let mut store = RootCertStore::empty();
    for certificate in &named {
        let added = store.add(certificate.clone());
        added.map_err(|error| format!("CA file: {error}"))?;
    }
    let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider.clone());
    let webpki = webpki
        .build()
        .map_err(|error| format!("CA file: {error}"))?;
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(StoreVerifier { webpki, named }))
        .with_no_client_auth();
    Ok(config)
}

#[derive(Debug)]
struct StoreVerifier {
    webpki: Arc<WebPkiServerVerifier>,
    named: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for StoreVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let webpki = self
            .webpki
            .verify_server_cert(leaf, intermediates, server, ocsp, now);
        match webpki {
            // webpki's error for a CA certificate used by a server. The validity period is checked
            // earlier and has its own errors.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.named.contains(leaf) =>
            {
                verify_server_name(&ParsedCertificate::try_from(leaf)?, server)?;
                Ok(ServerCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::{ClientConnection, ServerConfig, ServerConnection};

    use super::*;

    /// As `openssl req -x509 -addext subjectAltName=DNS:minio` makes it.
    fn self_signed_ca(
        change: impl FnOnce(&mut CertificateParams),
    ) -> (rcgen::Certificate, KeyPair) {
        let mut params = CertificateParams::new(["minio".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap(), key)
    }

    /// Performs a handshake in memory and returns the client's result.
    fn handshake(
        server: &(rcgen::Certificate, KeyPair),
        name: &'static str,
        ca: &str,
    ) -> Result<(), Error> {
        let (certificate, key) = server;
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let served = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], key)
            .unwrap();
        let mut server = ServerConnection::new(Arc::new(served)).unwrap();
        let config = Arc::new(config(ca.as_bytes()).unwrap());
        let mut client = ClientConnection::new(config, name.try_into().unwrap()).unwrap();
        while client.is_handshaking() {
            let mut wire = Vec::new();
            client.write_tls(&mut wire).unwrap();
            server.read_tls(&mut wire.as_slice()).unwrap();
            server.process_new_packets().unwrap();
            let mut wire = Vec::new();
            server.write_tls(&mut wire).unwrap();
            client.read_tls(&mut wire.as_slice()).unwrap();
            client.process_new_packets()?;
        }
        Ok(())
    }

    #[test]
    fn a_self_signed_certificate_is_accepted_if_it_is_in_the_ca_file() {
        let server = self_signed_ca(|_| ());
        let (other, _) = self_signed_ca(|_| ());
        let pem = server.0.pem();
        handshake(&server, "minio", &pem).unwrap();
        handshake(&server, "minio", &format!("{}{pem}", other.pem())).unwrap();
        assert!(
            handshake(&server, "minio", &other.pem()).is_err(),
            "another one is named"
        );
        assert!(
            handshake(&server, "ceph", &pem).is_err(),
            "it is of another server"
        );
    }

    #[test]
    fn an_expired_self_signed_certificate_is_rejected() {
        let server = self_signed_ca(|params| {
            params.not_before = date_time_ymd(2020, 1, 1);
            params.not_after = date_time_ymd(2021, 1, 1);
        });
        let error = handshake(&server, "minio", &server.0.pem()).unwrap_err();
        assert!(error.to_string().contains("xpired"), "{error}");
    }

    #[test]
    fn a_self_signed_leaf_certificate_is_accepted() {
        let server = self_signed_ca(|params| params.is_ca = IsCa::NoCa);
        handshake(&server, "minio", &server.0.pem()).unwrap();
    }
}
