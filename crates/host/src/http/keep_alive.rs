//! A keep-alive HTTPS connection, whose closing can be awaited as an event.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use etcdha_model::Host;
use hyper::body::Bytes;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Connection;
use super::request::{HttpTls, config};
use crate::dial::{over_tls, server_name};
use crate::tcp_connect::TcpConnector;
use crate::tls_probe::insecure_config;

/// A connection is replaced at this age: a working old one does not show that the server still
/// accepts new ones.
const MAX_AGE: Duration = Duration::from_secs(60);
/// Size limit for a response body.
const MAX_BODY: usize = 64 * 1024;

/// How a server's certificate is verified.
#[derive(Clone)]
pub struct TlsTrust {
    config: Arc<ClientConfig>,
    name: Option<ServerName<'static>>,
}

/// Why the verification settings can't be built.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct TrustError {
    /// The cause.
    pub reason: String,
}

impl TlsTrust {
    /// Trusts servers signed by these CAs. Certificates are verified against `name`, or else
    /// against each server's address.
    ///
    /// # Errors
    /// The PEM files or the name can't be used.
    pub fn new(tls: &HttpTls<'_>, name: Option<&Host>) -> Result<Self, TrustError> {
        let config = config(tls).map_err(|reason| TrustError { reason })?;
        let name = name.map(server_name).transpose();
        let name = name.map_err(|error| TrustError {
            reason: error.to_string(),
        })?;
        Ok(Self {
            config: Arc::new(config),
            name,
        })
    }

    /// Accepts any certificate.
    ///
    /// # Errors
    /// As [`TlsTrust::new`].
    pub fn insecure() -> Result<Self, TrustError> {
        let config = insecure_config().map_err(|error| TrustError {
            reason: error.to_string(),
        })?;
        Ok(Self {
            config: Arc::new(config),
            name: None,
        })
    }
}

/// Why a server did not respond.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct RequestError {
    /// What kind of failure it is.
    pub kind: RequestErrorKind,
    /// The failure, as one line.
    pub text: String,
}

/// The kinds of failed requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestErrorKind {
    /// The connection was refused.
    Refused,
    /// The server is unreachable.
    Unreachable,
    /// The request timed out.
    Timeout,
    /// The server accepted a new connection and the request, but did not respond in time.
    Unresponsive,
    /// The certificate was rejected, or the handshake failed.
    Tls,
    /// The connection closed without a response.
    Broken,
}

impl RequestError {
    /// Creates an error.
    pub fn new(kind: RequestErrorKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: text.into(),
        }
    }

    pub(super) fn timed_out(timeout: Duration) -> Self {
        Self::new(
            RequestErrorKind::Timeout,
            format!("no answer within {timeout:?}"),
        )
    }

    pub(super) fn unresponsive(timeout: Duration) -> Self {
        Self::new(
            RequestErrorKind::Unresponsive,
            format!("connected, no answer within {timeout:?}"),
        )
    }

    fn broken(text: String) -> Self {
        Self::new(RequestErrorKind::Broken, text)
    }

    pub(super) fn from_connect(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                Self::new(RequestErrorKind::Refused, "connection refused")
            }
            _ => Self::new(RequestErrorKind::Unreachable, os_message(error)),
        }
    }

    fn from_handshake(error: &io::Error) -> Self {
        let kind = match error.get_ref() {
            // Errors of rustls are wrapped in the `io::Error`.
            Some(_) => RequestErrorKind::Tls,
            None => RequestErrorKind::Broken,
        };
        Self::new(kind, os_message(error))
    }
}

/// Returns the OS error message without its code.
fn os_message(error: &io::Error) -> String {
    let text = error.to_string();
    let (words, _) = text.split_once(" (os error").unwrap_or((&text, ""));
    let mut letters = words.chars();
    let first = letters.next().map(|it| it.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// An open connection. Its `Drop` closes it.
pub struct KeepAliveConnection {
    connection: Connection,
    opened: Instant,
}

impl KeepAliveConnection {
    /// Connects and completes the TLS handshake.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    async fn open(
        connector: TcpConnector,
        trust: &TlsTrust,
        on_connect: impl FnOnce(),
    ) -> Result<Self, RequestError> {
        let stream = connector
            .connect()
            .await
            .map_err(|error| RequestError::from_connect(&error))?;
        on_connect();
        Self::handshake(stream, connector.to, trust).await
    }

    /// Completes the TLS and HTTP handshakes over an open TCP connection.
    ///
    /// # Errors
    /// A handshake fails.
    pub(super) async fn handshake(
        stream: TcpStream,
        address: SocketAddr,
        trust: &TlsTrust,
    ) -> Result<Self, RequestError> {
        let name = match &trust.name {
            Some(name) => name.clone(),
            None => ServerName::IpAddress(address.ip().into()),
        };
        let stream = over_tls(Box::new(stream), name, trust.config.clone()).await;
        let stream = stream.map_err(|error| RequestError::from_handshake(&error))?;
        let connection = Connection::over(Box::new(stream), address.to_string()).await;
        Ok(Self {
            connection: connection.map_err(RequestError::broken)?,
            opened: Instant::now(),
        })
    }

    /// Sends a `GET` request and returns the status code.
    ///
    /// # Errors
    /// No response arrives. The connection is unusable afterwards.
    pub(crate) async fn get(&mut self, path: &str) -> Result<u16, RequestError> {
        let request = hyper::Request::builder().uri(path);
        let response = self.connection.send(request, Bytes::new()).await;
        let (head, body) = response.map_err(RequestError::broken)?.into_parts();
        body.read(MAX_BODY).await.map_err(RequestError::broken)?;
        Ok(head.status.as_u16())
    }

    /// True if the connection is open and young enough for the next request.
    pub fn is_fresh(&self) -> bool {
        self.connection.is_open() && self.opened.elapsed() < MAX_AGE
    }

    /// Waits until the connection closes.
    pub async fn closed(&mut self) {
        self.connection.closed().await;
    }
}

/// Sends a `GET` request over the keep-alive connection if it is fresh. Otherwise, or if it closes
/// during the request, opens a new one. Calls `on_connect` once a new TCP connection is
/// established, which the server's kernel does however busy its programs are.
///
/// # Errors
/// No response arrives in time. The connection is dropped then.
pub async fn get_status(
    cached: &mut Option<KeepAliveConnection>,
    connector: impl Into<TcpConnector>,
    trust: &TlsTrust,
    path: &str,
    time_limit: Duration,
    on_connect: impl FnOnce(),
) -> Result<u16, RequestError> {
    let (mut is_connected, connector) = (false, connector.into());
    let sending = async {
        if let Some(connection) = cached.as_mut().filter(|it| it.is_fresh())
            && let Ok(status) = connection.get(path).await
        {
            return Ok(status);
        }
        let mut connection = KeepAliveConnection::open(connector, trust, on_connect).await?;
        is_connected = true;
        let status = connection.get(path).await?;
        *cached = Some(connection);
        Ok(status)
    };
    let response = timeout(time_limit, sending).await;
    let response = response.unwrap_or_else(|_| {
        Err(if is_connected {
            RequestError::unresponsive(time_limit)
        } else {
            RequestError::timed_out(time_limit)
        })
    });
    if response.is_err() {
        *cached = None;
    }
    response
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::ServerConfig;
    use rustls::crypto::aws_lc_rs;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Serves `responses` requests on each connection, then closes it. Returns the address and the
    /// certificate.
    async fn serve(responses: usize) -> (SocketAddr, String) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
            )
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let mut status = 199;
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let Ok(mut stream) = acceptor.accept(stream).await else {
                    continue;
                };
                for _ in 0..responses {
                    let mut request = [0; 2048];
                    let _ = stream.read(&mut request).await.unwrap();
                    status += 1;
                    let response = format!("HTTP/1.1 {status} X\r\nContent-Length: 2\r\n\r\nok");
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
                let _ = stream.shutdown().await;
            }
        });
        (address, certificate.pem())
    }

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn a_connection_is_reused_and_its_closing_can_be_awaited() {
        let (address, ca) = serve(2).await;
        let tls = HttpTls {
            ca: ca.as_bytes(),
            identity: None,
        };
        let trust = TlsTrust::new(&tls, None).unwrap();
        let mut cached = None;
        assert_eq!(
            get_status(&mut cached, address, &trust, "/readyz", TIMEOUT, || {}).await,
            Ok(200)
        );
        assert_eq!(
            get_status(&mut cached, address, &trust, "/readyz", TIMEOUT, || {}).await,
            Ok(201)
        );
        timeout(TIMEOUT, cached.as_mut().unwrap().closed())
            .await
            .unwrap();
        assert!(!cached.as_ref().unwrap().is_fresh());
        // A new connection replaces it.
        assert_eq!(
            get_status(&mut cached, address, &trust, "/readyz", TIMEOUT, || {}).await,
            Ok(202)
        );
    }

    #[tokio::test]
    async fn an_untrusted_server_is_rejected_unless_insecure() {
        let (address, _) = serve(9).await;
        let (_, other) = serve(1).await;
        let tls = HttpTls {
            ca: other.as_bytes(),
            identity: None,
        };
        let trust = TlsTrust::new(&tls, None).unwrap();
        let mut cached = None;
        let refused = get_status(&mut cached, address, &trust, "/readyz", TIMEOUT, || {}).await;
        assert!(
            refused.as_ref().is_err_and(
                |it| it.kind == RequestErrorKind::Tls && it.text.contains("certificate")
            ),
            "{refused:?}"
        );
        let insecure = TlsTrust::insecure().unwrap();
        assert!(
            get_status(&mut cached, address, &insecure, "/readyz", TIMEOUT, || {})
                .await
                .is_ok()
        );
    }
}
