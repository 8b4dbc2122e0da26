//! Single HTTP requests, with or without TLS: for etcd's `/version`, `/health` and `/readyz`,
//! the server's clock in the `Date` header, and a kube-apiserver's health and objects.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use etcdha_model::{EtcdUrl, Scheme};
use hyper::body::Bytes;
use hyper::http::request::Builder;
use hyper::{Method, Response, header};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::connection::{Body, Connection, root_cause};
use super::shared::SharedConnection;
use crate::client_key::{ClientIdentity, KeyFile};
use crate::dial::{Reading, TlsClient, dial_with};
use crate::tls_probe::insecure_config;
use crate::{ConnectionKey, Hosts};

/// Size limit for a response body. Health responses have a few hundred bytes, small Kubernetes
/// objects a few thousand.
const MAX_BODY: usize = 1024 * 1024;

/// What `http_body_util` says about a body above the limit.
const TOO_LARGE: &str = "length limit exceeded";

/// PEM contents for a TLS request.
pub struct HttpTls<'a> {
    /// CA certificates.
    pub ca: &'a [u8],
    /// Client certificate and key.
    pub identity: Option<(&'a [u8], &'a KeyFile)>,
}

/// An HTTP request. Its `Debug` shows neither token nor body.
#[derive(Clone)]
pub struct HttpRequest<'a> {
    /// `GET`, `POST`, …
    pub method: Method,
    /// Path and query.
    pub path: &'a str,
    /// A bearer token.
    pub token: Option<&'a Zeroizing<String>>,
    /// A JSON document to send; with `PATCH`, a merge patch (RFC 7386).
    pub json: Option<String>,
    /// An object in Kubernetes' protobuf to send instead.
    pub protobuf: Option<Vec<u8>>,
    /// The media type to ask for.
    pub accept: Option<&'a str>,
    /// The user that a kube-apiserver is to take the client for.
    pub impersonate: Option<&'a str>,
    /// The user for whom a front proxy sends the request.
    pub remote_user: Option<&'a str>,
    /// The size in bytes above which the response is an error.
    pub max_body: usize,
}

impl<'a> HttpRequest<'a> {
    /// Creates a `GET` request for `path`.
    pub fn get(path: &'a str) -> Self {
        Self {
            method: Method::GET,
            path,
            token: None,
            json: None,
            protobuf: None,
            accept: None,
            impersonate: None,
            remote_user: None,
            max_body: MAX_BODY,
        }
    }
}

impl fmt::Debug for HttpRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The `Date` header as Unix time in seconds, if it is present and valid.
    pub date: Option<i64>,
    /// The `Retry-After` header, if it is a number of seconds.
    pub retry_after: Option<Duration>,
    /// The body as text.
    pub body: String,
}

/// A request that got no response. The message names the root cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{method} {url}{path}: {reason}")]
pub struct HttpError {
    /// `GET`, `POST`, …
    pub method: String,
    /// The server.
    pub url: String,
    /// The requested path.
    pub path: String,
    /// The root cause.
    pub reason: String,
    /// The kind of that cause.
    pub kind: HttpErrorKind,
}

/// Why a request got no response, as far as that decides what to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpErrorKind {
    /// The time was up.
    Timeout,
    /// Nothing listens on the port.
    Refused,
    /// The connection was made, and ended before the response was complete.
    Interrupted,
    /// The response is above the size limit.
    TooLarge,
    /// Anything else, such as a certificate that is not trusted.
    Other,
}

/// An [`HttpError`] without its request.
struct Failure {
    kind: HttpErrorKind,
    reason: String,
}

impl Failure {
    fn other(reason: String) -> Self {
        let kind = HttpErrorKind::Other;
        Self { kind, reason }
    }

    fn connecting(error: &io::Error) -> Self {
        let kind = match error.kind() {
            ErrorKind::ConnectionRefused => HttpErrorKind::Refused,
            ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
            | ErrorKind::UnexpectedEof => HttpErrorKind::Interrupted,
            _ => HttpErrorKind::Other,
        };
        let reason = error.to_string();
        Self { kind, reason }
    }

    fn exchanging(reason: String) -> Self {
        let kind = if reason == TOO_LARGE {
            HttpErrorKind::TooLarge
        } else {
            HttpErrorKind::Interrupted
        };
        Self { kind, reason }
    }
}

/// Sends a `GET` request for `path` to `url`, with a timeout.
///
/// # Errors
/// As [`send`].
pub async fn get(
    hosts: &Hosts,
    url: &EtcdUrl,
    path: &str,
    tls: Option<&HttpTls<'_>>,
    timeout: Duration,
) -> Result<HttpResponse, HttpError> {
    send(hosts, url, &HttpRequest::get(path), tls, timeout).await
}

/// Sends a request and reads the response, with a timeout.
///
/// # Errors
/// No complete response within the size limit arrived. No status code counts as an error.
pub async fn send(
    hosts: &Hosts,
    url: &EtcdUrl,
    request: &HttpRequest<'_>,
    tls: Option<&HttpTls<'_>>,
    time_limit: Duration,
) -> Result<HttpResponse, HttpError> {
    let shared = tls.and_then(|tls| shared_connection(hosts, url, request, tls));
    let client = || TlsClient::new(tls.ok_or("no CA to verify it with")?, &[]);
    send_with(hosts, url, request, &client, shared, time_limit).await
}

/// Returns the connection that this request shares with others, if it can.
fn shared_connection(
    hosts: &Hosts,
    url: &EtcdUrl,
    request: &HttpRequest<'_>,
    tls: &HttpTls<'_>,
) -> Option<SharedConnection> {
    // A kube-apiserver closes the connection of an anonymous client after one request.
    if url.scheme == Scheme::Http || (tls.identity.is_none() && request.token.is_none()) {
        return None;
    }
    let open = || {
        let tls = TlsClient::new(tls, &[b"h2"]).ok()?;
        let hosts = hosts.without_own_connections();
        Some(SharedConnection::open(hosts, url.clone(), tls))
    };
    let connections = hosts.connections()?;
    let shared = connections.get_or_open(ConnectionKey::new(url, Some(tls)), open)?;
    // A write is sent only once, so it can't be used to find out whether the connection works.
    (request.method == Method::GET || shared.is_working()).then_some(shared)
}

/// Sends a `GET` request without credentials, and accepts any certificate. This is for the health
/// checks of servers that sign their own certificate when they start, such as kube-scheduler.
///
/// # Errors
/// As [`send`].
pub async fn get_unverified(
    hosts: &Hosts,
    url: &EtcdUrl,
    path: &str,
    time_limit: Duration,
) -> Result<HttpResponse, HttpError> {
    send_unverified(hosts, url, &HttpRequest::get(path), None, time_limit).await
}

/// Sends a request with a client certificate, and accepts any certificate of the server. The request
/// must have no token, because the server is not known.
///
/// # Errors
/// As [`send`].
pub async fn send_unverified(
    hosts: &Hosts,
    url: &EtcdUrl,
    request: &HttpRequest<'_>,
    identity: Option<ClientIdentity>,
    time_limit: Duration,
) -> Result<HttpResponse, HttpError> {
    let mut tls = insecure_config().map_err(|error| error.to_string());
    if let (Ok(config), Some(identity)) = (&mut tls, identity) {
        identity.add_to(config);
    }
    let client = || tls.clone().map(Into::into);
    send_with(hosts, url, request, &client, None, time_limit).await
}

/// Sends a request. `tls` is only called if the URL needs it, and the request gets a connection of its
/// own. That includes a read which has failed on the shared one: not every server speaks HTTP/2.
async fn send_with(
    hosts: &Hosts,
    url: &EtcdUrl,
    request: &HttpRequest<'_>,
    tls: &(dyn Fn() -> Result<TlsClient, String> + Sync),
    shared: Option<SharedConnection>,
    time_limit: Duration,
) -> Result<HttpResponse, HttpError> {
    let authority = format!("{}:{}", url.host, url.port);
    let sending = async {
        if let Some(shared) = &shared {
            let head = head_of(request).uri(format!("https://{authority}{}", request.path));
            let response = shared.send(head, body_of(request)).await;
            match read_response(response, request.max_body).await {
                Err(failure)
                    if request.method == Method::GET && failure.kind != HttpErrorKind::TooLarge => {
                }
                result => return result,
            }
        }
        let tls = match url.scheme {
            Scheme::Http => None,
            Scheme::Https => Some(tls().map_err(Failure::other)?),
        };
        let stream = dial_with(hosts, &url.host, url.port, tls.as_ref(), Reading::AtOnce).await;
        let stream = stream.map_err(|error| Failure::connecting(&error))?;
        let connection = Connection::over(stream, authority.clone()).await;
        let mut connection = connection.map_err(Failure::exchanging)?;
        let head = head_of(request).uri(request.path);
        let head = head.header(header::CONNECTION, "close");
        let response = connection.send(head, body_of(request)).await;
        read_response(response, request.max_body).await
    };
    let response = timeout(time_limit, sending).await.unwrap_or_else(|_| {
        Err(Failure {
            kind: HttpErrorKind::Timeout,
            reason: format!("no answer within {time_limit:?}"),
        })
    });
    response.map_err(|failure| HttpError {
        method: request.method.to_string(),
        url: url.to_string(),
        path: request.path.to_owned(),
        reason: failure.reason,
        kind: failure.kind,
    })
}

/// Builds a TLS client configuration from the trusted CAs and the optional client identity.
///
/// # Errors
/// The PEM contents are invalid.
pub fn config(tls: &HttpTls<'_>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(tls.ca) {
        let certificate = certificate.map_err(|error| format!("CA file: {error}"))?;
        roots
            .add(certificate)
            .map_err(|error| format!("CA file: {error}"))?;
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let Some((certificate, key)) = tls.identity else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = ClientIdentity::from_pem(certificate, key);
    let identity = identity.map_err(|error| format!("{error}: {}", root_cause(&error)))?;
    let resolver = SingleCertAndKey::from(identity.0);
    Ok(builder.with_client_cert_resolver(Arc::new(resolver)))
}

fn head_of(request: &HttpRequest<'_>) -> Builder {
    let mut head = hyper::Request::builder().method(request.method.clone());
    if let Some(token) = request.token {
        let bearer = Zeroizing::new(format!("Bearer {}", token.as_str()));
        head = head.header(header::AUTHORIZATION, bearer.as_str());
    }
    if let Some(accept) = request.accept {
        head = head.header(header::ACCEPT, accept);
    }
    if let Some(user) = request.impersonate {
        head = head.header("impersonate-user", user);
    }
    if let Some(user) = request.remote_user {
        head = head.header("x-remote-user", user);
    }
    if request.method == Method::PATCH {
        head = head.header(header::CONTENT_TYPE, "application/merge-patch+json");
    } else if request.json.is_some() {
        head = head.header(header::CONTENT_TYPE, "application/json");
    } else if request.protobuf.is_some() {
        head = head.header(header::CONTENT_TYPE, "application/vnd.kubernetes.protobuf");
    }
    head
}

fn body_of(request: &HttpRequest<'_>) -> Bytes {
    let json = request.json.clone().map(String::into_bytes);
    let body = json.or_else(|| request.protobuf.clone());
    body.unwrap_or_default().into()
}

async fn read_response(
    response: Result<Response<Body>, String>,
    max_body: usize,
) -> Result<HttpResponse, Failure> {
    let (head, body) = response.map_err(Failure::exchanging)?.into_parts();
    let body = body.read(max_body).await.map_err(Failure::exchanging)?;
    let date = head.headers.get(header::DATE);
    let retry_after = head.headers.get(header::RETRY_AFTER);
    let retry_after = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
    Ok(HttpResponse {
        status: head.status.as_u16(),
        retry_after: retry_after.map(Duration::from_secs),
        date: date.and_then(|value| parse_date(value.to_str().ok()?)),
        body: String::from_utf8_lossy(&body).into_owned(),
    })
}

/// Parses `Sat, 21 Nov 2026 07:55:00 GMT` (RFC 9110 section 5.6.7).
fn parse_date(text: &str) -> Option<i64> {
    let time = jiff::fmt::strtime::parse("%a, %d %b %Y %H:%M:%S GMT", text).ok()?;
    let time = time
        .to_datetime()
        .ok()?
        .to_zoned_datetime(jiff::tz::TimeZone::UTC)
        .ok()?;
    Some(time.timestamp().as_second())
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::server::WebPkiClientVerifier;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::remote::tests::connected_host;

    async fn serve(response: &'static str) -> EtcdUrl {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap())
            .parse()
            .unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
        });
        url
    }

    #[tokio::test]
    async fn an_oversized_response_is_rejected() {
        let response = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(MAX_BODY + 1));
        let url = serve(response.leak()).await;
        let error = get(
            &Hosts::default(),
            &url,
            "/version",
            None,
            Duration::from_secs(20),
        )
        .await;
        let error = error.unwrap_err();
        assert_eq!(error.kind, HttpErrorKind::TooLarge, "{error}");
    }

    #[tokio::test]
    async fn status_date_and_body_are_read() {
        let url = serve(
            "HTTP/1.1 503 Service Unavailable\r\nDate: Sat, 21 Nov 2026 07:55:00 GMT\r\n\
             Retry-After: 3\r\nContent-Length: 2\r\n\r\nno",
        )
        .await;
        let response = get(
            &Hosts::default(),
            &url,
            "/readyz",
            None,
            Duration::from_secs(5),
        )
        .await
        .unwrap();
        let expected = HttpResponse {
            status: 503,
            date: Some(1_795_247_700),
            retry_after: Some(Duration::from_secs(3)),
            body: "no".to_owned(),
        };
        assert_eq!(response, expected);
    }

    #[tokio::test]
    async fn a_server_that_does_not_speak_http_is_an_error() {
        let url = serve("SSH-2.0-OpenSSH\r\n\r\n").await;
        let error = get(&Hosts::default(), &url, "/", None, Duration::from_secs(5))
            .await
            .unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("GET {url}/: ")),
            "{error}"
        );
    }

    /// Serves TLS on `ip`, one request per connection, to clients that its CA signed. Returns the
    /// URL, the CA certificate, and a client certificate and key.
    async fn serve_tls(ip: &str) -> (EtcdUrl, String, (String, KeyFile)) {
        let ca_key = KeyPair::generate().unwrap();
        let mut ca_params = CertificateParams::new(vec![]).unwrap();
        ca_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = ca_params.self_signed(&ca_key).unwrap();
        let issuer = Issuer::from_params(&ca_params, &ca_key);
        let issue = |names: Vec<String>| {
            let key = KeyPair::generate().unwrap();
            let params = CertificateParams::new(names).unwrap();
            (params.signed_by(&key, &issuer).unwrap(), key)
        };
        let (server, server_key) = issue(vec![ip.to_owned()]);
        let (client, client_key) = issue(vec![]);
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_single_cert(
                vec![server.der().clone()],
                PrivateKeyDer::try_from(server_key.serialize_der()).unwrap(),
            )
            .unwrap();
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(Arc::new(config));
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else {
                    continue;
                };
                let mut request = [0; 1024];
                let size = stream.read(&mut request).await.unwrap();
                let host = String::from_utf8_lossy(&request[..size]).to_lowercase();
                let host = host.lines().find(|line| line.starts_with("host:"));
                let body = host.unwrap_or_default();
                let response = format!(
                    "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let client_key = KeyFile::from(client_key.serialize_pem().into_bytes());
        (url.parse().unwrap(), ca.pem(), (client.pem(), client_key))
    }

    #[tokio::test]
    async fn a_host_that_speaks_tls_with_its_own_key_gives_the_same_answers_and_errors() {
        let (url, ca, accepted) = serve_tls("127.0.0.1").await;
        let (_, other_ca, rejected) = serve_tls("127.0.0.1").await;
        let (host, dir) = (connected_host(), tempfile::tempdir().unwrap());
        let (through_host, file) = (Hosts::as_seen_from(&host).unwrap(), dir.path().join("key"));
        for (ca, (client, key)) in [(&ca, &accepted), (&ca, &rejected), (&other_ca, &accepted)] {
            let ask = async |hosts: &Hosts, key: &KeyFile| {
                let tls = HttpTls {
                    ca: ca.as_bytes(),
                    identity: Some((client.as_bytes(), key)),
                };
                get(hosts, &url, "/", Some(&tls), Duration::from_secs(30)).await
            };
            let direct = ask(&Hosts::default(), key).await;
            let der = PrivateKeyDer::from_pem_slice(&key.pem).unwrap();
            for stored in [&key.pem[..], der.secret_der()] {
                crate::files::write_atomic(&file, stored, 0o600).unwrap();
                let on_host = KeyFile::read(host.path(&file)).unwrap();
                assert_eq!(ask(&through_host, &on_host).await, direct);
            }
            assert_eq!(ask(&through_host, key).await, direct);
        }
    }

    #[tokio::test]
    async fn tls_is_verified_both_ways_over_both_families() {
        let timeout = Duration::from_secs(5);
        for ip in ["127.0.0.1", "::1"] {
            let (url, ca, (client, key)) = serve_tls(ip).await;
            let tls = HttpTls {
                ca: ca.as_bytes(),
                identity: Some((client.as_bytes(), &key)),
            };
            let response = get(&Hosts::default(), &url, "/version", Some(&tls), timeout)
                .await
                .unwrap();
            let host = url.to_string().replace("https://", "host: ");
            assert_eq!((response.status, response.body), (200, host));

            let anonymous = HttpTls {
                identity: None,
                ..tls
            };
            let error = get(
                &Hosts::default(),
                &url,
                "/version",
                Some(&anonymous),
                timeout,
            )
            .await;
            let reason = error.unwrap_err().reason;
            assert!(reason.contains("CertificateRequired"), "{reason}");

            let (_, other_ca, _) = serve_tls(ip).await;
            let other_ca = HttpTls {
                ca: other_ca.as_bytes(),
                identity: Some((client.as_bytes(), &key)),
            };
            let error = get(
                &Hosts::default(),
                &url,
                "/version",
                Some(&other_ca),
                timeout,
            )
            .await;
            let reason = error.unwrap_err().reason;
            assert!(reason.contains("invalid peer certificate"), "{reason}");
        }
    }
}
