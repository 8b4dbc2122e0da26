//! What a TLS server presents: its certificates, its version, and whether it asks for a client's.
//!
//! Nothing is verified here on purpose: the point is to inspect what is wrong. So a probe must
//! never carry data: the connection is closed after the handshake.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcdha_model::Host;
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, ProtocolVersion, SignatureScheme};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::client_key::ClientIdentity;
use super::dial::{Stream, dial, over_tls, server_name};
use super::hosts::Hosts;

/// What the server presented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFacts {
    /// The certificates presented, the server's own first; DER.
    pub chain: Vec<Vec<u8>>,
    /// `TLSv1.3` or `TLSv1.2`.
    pub version: String,
    /// True if the server asked for a client certificate.
    pub asks_for_certificate: bool,
    /// DER names of the authorities whose client certificates it accepts, if it lists them.
    pub accepted_authorities: Vec<Vec<u8>>,
    /// Why the server aborted the handshake, if it did.
    pub refusal: Option<String>,
}

/// How long a server may take to reject a client certificate. In TLS 1.3 it does so after the
/// client has finished the handshake, and there is no message for "accepted".
const REJECTION_WAIT: Duration = Duration::from_millis(500);

/// Why a probe got no certificates.
#[derive(Debug, thiserror::Error)]
pub enum TlsProbeError {
    /// The connection failed.
    #[error("connect to {host} port {port}")]
    Connect {
        /// The host that was tried.
        host: Host,
        port: u16,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The handshake failed before the server presented a certificate.
    #[error("TLS handshake with {host} port {port}")]
    Handshake {
        /// The host that was tried.
        host: Host,
        port: u16,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

/// Connects, records the handshake and disconnects, with a timeout.
///
/// # Errors
/// [`TlsProbeError`]. It is not an error if the server presents its certificates and then rejects
/// ours.
pub async fn probe(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    timeout: Duration,
) -> Result<TlsFacts, TlsProbeError> {
    probe_as(hosts, host, port, None, timeout).await
}

/// As [`probe`], but presents a certificate to a server that asks for one, and waits briefly for
/// the server to reject it.
///
/// # Errors
/// As [`probe`].
pub async fn probe_as(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    identity: Option<ClientIdentity>,
    time_limit: Duration,
) -> Result<TlsFacts, TlsProbeError> {
    let connecting = timeout(time_limit, dial(hosts, host, port));
    let stream = connecting
        .await
        .unwrap_or_else(|_| Err(timed_out(time_limit)));
    let stream = stream.map_err(|source| TlsProbeError::Connect {
        host: host.clone(),
        port,
        source,
    })?;
    let recorder = Arc::new(Recorder::new(identity));
    let handshaking = handshake(host, stream, recorder.clone());
    let result = timeout(time_limit, handshaking)
        .await
        .unwrap_or_else(|_| Err(timed_out(time_limit)));
    let seen = recorder.take();
    match result {
        Ok((version, refusal)) => Ok(TlsFacts {
            version,
            refusal,
            ..seen
        }),
        Err(error) if !seen.chain.is_empty() => Ok(TlsFacts {
            refusal: Some(error.to_string()),
            ..seen
        }),
        Err(source) => Err(TlsProbeError::Handshake {
            host: host.clone(),
            port,
            source,
        }),
    }
}

fn timed_out(timeout: Duration) -> std::io::Error {
    let text = format!("no answer within {timeout:?}");
    std::io::Error::new(std::io::ErrorKind::TimedOut, text)
}

/// Returns the negotiated version, and why the server rejected our certificate, if it did.
async fn handshake(
    host: &Host,
    stream: Stream,
    recorder: Arc<Recorder>,
) -> std::io::Result<(String, Option<String>)> {
    let config = ClientConfig::builder_with_provider(recorder.provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(std::io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(recorder.clone())
        .with_client_cert_resolver(recorder.clone());
    let name = server_name(host).map_err(std::io::Error::other)?;
    let mut stream = over_tls(stream, name, Arc::new(config)).await?;
    let version = match stream.get_ref().1.protocol_version() {
        Some(ProtocolVersion::TLSv1_3) => "TLSv1.3".to_owned(),
        Some(ProtocolVersion::TLSv1_2) => "TLSv1.2".to_owned(),
        other => other.map_or_else(|| "unknown".to_owned(), |version| format!("{version:?}")),
    };
    let was_presented = recorder.identity.is_some() && recorder.take().asks_for_certificate;
    let refusal = if was_presented {
        timeout(REJECTION_WAIT, stream.read_u8()).await.ok()
    } else {
        None
    };
    let refusal = refusal.and_then(Result::err).map(|error| error.to_string());
    Ok((version, refusal))
}

/// Builds a client configuration that accepts any certificate and presents none.
///
/// # Errors
/// The provider supports none of the protocol versions.
pub(super) fn insecure_config() -> Result<ClientConfig, rustls::Error> {
    let recorder = Recorder::new(None);
    let builder = ClientConfig::builder_with_provider(recorder.provider.clone());
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(recorder));
    Ok(builder.with_no_client_auth())
}

/// Accepts everything and records what the server presented.
#[derive(Debug)]
struct Recorder {
    provider: Arc<CryptoProvider>,
    identity: Option<ClientIdentity>,
    seen: Mutex<TlsFacts>,
}

impl Recorder {
    fn new(identity: Option<ClientIdentity>) -> Self {
        let seen = TlsFacts {
            chain: Vec::new(),
            version: String::new(),
            asks_for_certificate: false,
            accepted_authorities: Vec::new(),
            refusal: None,
        };
        Self {
            identity,
            provider: Arc::new(aws_lc_rs::default_provider()),
            seen: Mutex::new(seen),
        }
    }

    fn note(&self, note: impl FnOnce(&mut TlsFacts)) {
        // The facts behind a poisoned lock are still consistent.
        note(
            &mut self
                .seen
                .lock()
                .unwrap_or_else(std::sync::PoisonError::into_inner),
        );
    }

    fn take(&self) -> TlsFacts {
        self.seen
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .clone()
    }
}

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.note(|seen| {
            let chain = std::iter::once(end_entity).chain(intermediates);
            seen.chain = chain.map(|certificate| certificate.to_vec()).collect();
        });
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

impl ResolvesClientCert for Recorder {
    fn resolve(
        &self,
        root_hint_subjects: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        self.note(|seen| {
            seen.asks_for_certificate = true;
            seen.accepted_authorities = root_hint_subjects
                .iter()
                .map(|name| name.to_vec())
                .collect();
        });
        self.identity.as_ref().map(|identity| identity.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::pki_types::pem::PemObject;
    use rustls::server::WebPkiClientVerifier;
    use rustls::version::{TLS12, TLS13};
    use rustls::{RootCertStore, ServerConfig, SupportedProtocolVersion};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::client_key::IdentityError;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns a self-signed certificate and its key, as PEM.
    fn pair() -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["m1".to_owned()]).unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    /// Serves TLS on `ip`. With `client_ca`, requires client certificates that it signed.
    async fn serve(
        ip: &str,
        version: &'static SupportedProtocolVersion,
        client_ca: Option<&str>,
    ) -> (u16, Vec<u8>) {
        let (certificate, key) = pair();
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])
            .unwrap();
        let builder = match client_ca {
            Some(ca) => {
                let mut roots = RootCertStore::empty();
                let ca = CertificateDer::from_pem_slice(ca.as_bytes()).unwrap();
                roots.add(ca).unwrap();
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build();
                builder.with_client_cert_verifier(verifier.unwrap())
            }
            None => builder.with_no_client_auth(),
        };
        let private = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let config = builder
            .with_single_cert(vec![der.clone()], private)
            .unwrap();
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(mut stream) = acceptor.accept(stream).await {
                    let _ = stream.read_u8().await;
                }
            }
        });
        (port, der.to_vec())
    }

    #[tokio::test]
    async fn a_server_is_described_whether_or_not_it_wants_a_certificate() {
        let (ca, _) = pair();
        for (version, name) in [(&TLS12, "TLSv1.2"), (&TLS13, "TLSv1.3")] {
            for client_ca in [None, Some(ca.as_str())] {
                let (port, der) = serve("127.0.0.1", version, client_ca).await;
                let host: Host = "127.0.0.1".parse().unwrap();
                let facts = probe(&Hosts::default(), &host, port, TIMEOUT)
                    .await
                    .unwrap();
                assert_eq!(facts.chain, [der]);
                assert_eq!(facts.asks_for_certificate, client_ca.is_some());
                assert_eq!(
                    facts.accepted_authorities.len(),
                    usize::from(client_ca.is_some())
                );
                // TLS 1.2 rejects during the handshake, TLS 1.3 after it.
                let refused_at_once = client_ca.is_some() && name == "TLSv1.2";
                assert_eq!(facts.refusal.is_some(), refused_at_once);
                if !refused_at_once {
                    assert_eq!(facts.version, name);
                }
            }
        }
    }

    #[tokio::test]
    async fn a_rejected_client_certificate_is_reported() {
        let (good, good_key) = pair();
        let (bad, bad_key) = pair();
        for version in [&TLS12, &TLS13] {
            let (port, _) = serve("127.0.0.1", version, Some(&good)).await;
            let host: Host = "localhost".parse().unwrap();
            for (certificate, key, accepted) in [(&good, &good_key, true), (&bad, &bad_key, false)]
            {
                let identity = ClientIdentity::from_pem(
                    certificate.as_bytes(),
                    &key.as_bytes().to_vec().into(),
                );
                let (hosts, identity) = (Hosts::default(), identity.unwrap());
                let facts = probe_as(&hosts, &host, port, Some(identity), TIMEOUT);
                let refusal = facts.await.unwrap().refusal;
                assert_eq!(refusal.is_none(), accepted, "{refusal:?}");
            }
        }
        let error = ClientIdentity::from_pem(good.as_bytes(), &bad_key.as_bytes().to_vec().into())
            .unwrap_err();
        assert!(matches!(error, IdentityError::Pair(_)), "{error}");
        let error =
            ClientIdentity::from_pem(b"", &good_key.as_bytes().to_vec().into()).unwrap_err();
        assert!(matches!(error, IdentityError::Certificate(_)), "{error}");
    }

    #[tokio::test]
    async fn ipv6_servers_are_reached() {
        let (port, der) = serve("::1", &TLS13, None).await;
        let host: Host = "[::1]".parse().unwrap();
        assert_eq!(
            probe(&Hosts::default(), &host, port, TIMEOUT)
                .await
                .unwrap()
                .chain,
            [der]
        );
    }

    #[tokio::test]
    async fn connect_and_handshake_errors_are_distinguished() {
        let timeout = Duration::from_millis(500);
        let host: Host = "127.0.0.1".parse().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let silent = probe(&Hosts::default(), &host, port, timeout)
            .await
            .unwrap_err();
        assert!(
            matches!(silent, TlsProbeError::Handshake { .. }),
            "{silent}"
        );
        drop(listener);
        let refused = probe(&Hosts::default(), &host, port, timeout)
            .await
            .unwrap_err();
        assert!(
            matches!(refused, TlsProbeError::Connect { .. }),
            "{refused}"
        );
    }
}
