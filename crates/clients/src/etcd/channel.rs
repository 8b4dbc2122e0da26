//! The gRPC channel to one member: an HTTP/2 connection that adds the auth token to every call.
//!
//! The client library can only get a token by asking the member itself, which a learner refuses. So
//! the token is added here, below the library, which also covers the calls that bypass it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use etcdha_host::ConnectionKey;
use etcdha_host::dial::{Reading, Stream, TlsClient, dial_with};
use etcdha_model::etcd::{ClusterError, NO_CLIENT_CERTIFICATE, Rejection, TLS_ALERT};
use etcdha_model::{ClientUrl, EtcdUrl, Scheme};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri};
use tonic::transport::{Channel, Endpoint};
use tower::BoxError;

use super::access::ClusterAccess;
use super::connection::innermost;

/// The HTTP/2 flow control window. With the default of 64 KiB, a stream would keep waiting for window
/// updates.
const WINDOW_BYTES: u32 = 1 << 20;

/// The window for a snapshot, which is all that can arrive in one round trip.
const BULK_WINDOW_BYTES: u32 = 4 << 20;

/// The header that carries a token (`TokenFieldNameGRPC` in etcd's `api/v3rpc/rpctypes`).
const TOKEN: &str = "token";

/// How long a member may take to reject a client certificate.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects and completes the TLS handshake, so that a rejected certificate is reported as such. All
/// calls of an observation share one connection.
///
/// # Errors
/// [`ClusterError::Connect`] with the innermost reason.
pub(super) async fn connect(
    endpoint: &ClientUrl,
    access: &ClusterAccess,
    reading: Reading,
) -> Result<Channel, ClusterError> {
    if let Reading::Compressed = reading {
        return open_channel(endpoint, access, reading).await;
    }
    let key = ConnectionKey::new(endpoint, access.tls.as_ref().map(Into::into).as_ref());
    let Some(connections) = access.hosts.connections() else {
        return open_channel(endpoint, access, reading).await;
    };
    if let Some(channel) = connections.get_or_open(key.clone(), || None) {
        return Ok(channel);
    }
    let channel = open_channel(endpoint, access, reading).await?;
    connections.get_or_open(key, || Some(channel.clone()));
    Ok(channel)
}

async fn open_channel(
    endpoint: &ClientUrl,
    access: &ClusterAccess,
    reading: Reading,
) -> Result<Channel, ClusterError> {
    // A fault of the settings, or silence, says nothing about the member.
    let fail = |cause: String| ClusterError::Connect {
        endpoint: endpoint.clone(),
        cause,
        rejection: None,
    };
    let url = &endpoint.0;
    let tls = match (url.scheme, &access.tls) {
        (Scheme::Http, _) => None,
        (Scheme::Https, None) => return Err(fail("no CA to verify it with".to_owned())),
        (Scheme::Https, Some(tls)) => Some(tls.client().map_err(fail)?),
    };
    let window = match reading {
        Reading::Compressed => BULK_WINDOW_BYTES,
        Reading::AtOnce | Reading::InBatches => WINDOW_BYTES,
    };
    let builder = library_endpoint(url)
        .map_err(fail)?
        .connect_timeout(access.timeout)
        .initial_stream_window_size(window)
        .initial_connection_window_size(window);
    let (for_connector, url) = (access.clone(), url.clone());
    let connector = tower::service_fn(move |_: Uri| {
        open(for_connector.clone(), url.clone(), tls.clone(), reading)
    });
    match tokio::time::timeout(access.timeout, builder.connect_with_connector(connector)).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => {
            let cause = innermost(&error);
            let signs = ["Broken pipe", "Connection reset", TLS_ALERT];
            let alert = if signs.iter().any(|sign| cause.contains(sign)) {
                Box::pin(tls_alert(endpoint, access)).await
            } else {
                None
            };
            let cause = alert.unwrap_or(cause);
            Err(ClusterError::Connect {
                endpoint: endpoint.clone(),
                rejection: Rejection::in_message(&cause),
                cause,
            })
        }
        Err(_) => Err(fail(format!("no answer within {:?}", access.timeout))),
    }
}

/// Finds out whether a connection broke because the member rejects the client certificate.
///
/// In TLS 1.3 the server's alert comes after the client has finished its handshake. A client that
/// writes at once often sees only a broken connection, so this one connects again and only reads.
pub(super) async fn tls_alert(endpoint: &ClientUrl, access: &ClusterAccess) -> Option<String> {
    let url = &endpoint.0;
    if url.scheme != Scheme::Https {
        return None;
    }
    let tls = access.tls.as_ref()?;
    let client = tls.client().ok()?;
    let reading = async {
        let stream = dial_with(
            &access.hosts,
            &url.host,
            url.port,
            Some(&client),
            Reading::AtOnce,
        );
        stream.await?.read_u8().await
    };
    let read = tokio::time::timeout(ALERT_TIMEOUT.min(access.timeout), reading).await;
    let message = innermost(&read.ok()?.err()?);
    if !message.contains(TLS_ALERT) {
        return None;
    }
    Some(match tls.identity {
        Some(_) => message,
        None => format!("{message} ({NO_CLIENT_CERTIFICATE})"),
    })
}

/// We open the connections ourselves, including TLS. The library treats all as plain text, and only
/// sends the real scheme to the server.
fn library_endpoint(url: &EtcdUrl) -> Result<Endpoint, String> {
    let plain = EtcdUrl {
        scheme: Scheme::Http,
        ..url.clone()
    };
    let endpoint = Endpoint::from_shared(plain.to_string()).map_err(|error| innermost(&error))?;
    let origin = url.to_string().parse::<Uri>();
    Ok(endpoint.origin(origin.map_err(|error| innermost(&error))?))
}

async fn open(
    access: ClusterAccess,
    url: EtcdUrl,
    tls: Option<TlsClient>,
    reading: Reading,
) -> io::Result<TokioIo<Stream>> {
    let stream = dial_with(&access.hosts, &url.host, url.port, tls.as_ref(), reading).await;
    stream.map(TokioIo::new)
}

/// A channel that adds the auth token, if any, to every call.
#[derive(Clone)]
pub(super) struct AuthChannel {
    channel: Channel,
    token: Option<HeaderValue>,
}

impl AuthChannel {
    /// Adds `token` to every call over `channel`.
    pub(super) fn new(channel: Channel, token: Option<HeaderValue>) -> Self {
        Self { channel, token }
    }

    /// Wraps this channel for the client library.
    pub(super) fn for_client(&self) -> etcd_client::Channel {
        etcd_client::Channel::Custom(tower::util::BoxCloneSyncService::new(self.clone()))
    }
}

impl Service<Request<Body>> for AuthChannel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Service::poll_ready(&mut self.channel, context).map_err(Into::into)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert(TOKEN, token.clone());
        }
        let answering = self.channel.call(request);
        Box::pin(async move { Ok(answering.await?) })
    }
}
