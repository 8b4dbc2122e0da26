//! The gRPC channel to one member: an HTTP/2 connection that adds the auth token to every call.
//!
//! The client library can only get a token by asking the member itself, which a learner refuses. So
//! the token is added here, below the library, which also covers the calls that bypass it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use etcdha_host::Hosts;
use etcdha_host::dial::{Stream, dial, dial_tls};
use etcdha_model::{ClientUrl, EtcdUrl, Host, Scheme};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri};
use tonic::transport::{Channel, Endpoint};
use tower::BoxError;

use super::access::ClusterAccess;
use super::error::{ClusterError, innermost};

/// The HTTP/2 flow control window. With the default of 64 KiB, a snapshot stream would keep waiting
/// for window updates.
const WINDOW_BYTES: u32 = 1 << 20;

/// The header that carries a token (`TokenFieldNameGRPC` in etcd's `api/v3rpc/rpctypes`).
const TOKEN: &str = "token";

/// Connects and completes the TLS handshake, so that a rejected certificate is reported as such.
///
/// # Errors
/// [`ClusterError::Connect`] with the innermost reason.
pub(super) async fn connect(
    endpoint: &ClientUrl,
    access: &ClusterAccess,
) -> Result<Channel, ClusterError> {
    let fail = |cause: String| ClusterError::Connect {
        endpoint: endpoint.clone(),
        cause,
    };
    let url = &endpoint.0;
    let tls = match (url.scheme, &access.tls) {
        (Scheme::Http, _) => None,
        (Scheme::Https, None) => return Err(fail("no CA to verify it with".to_owned())),
        (Scheme::Https, Some(tls)) => Some(Arc::new(tls.config().map_err(fail)?)),
    };
    let builder = library_endpoint(url)
        .map_err(fail)?
        .connect_timeout(access.timeout)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let (hosts, host, port) = (access.hosts.clone(), url.host.clone(), url.port);
    let connector =
        tower::service_fn(move |_: Uri| open(hosts.clone(), host.clone(), port, tls.clone()));
    match tokio::time::timeout(access.timeout, builder.connect_with_connector(connector)).await {
        Ok(connected) => connected.map_err(|error| fail(innermost(&error))),
        Err(_) => Err(fail(format!("no answer within {:?}", access.timeout))),
    }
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
    hosts: Hosts,
    host: Host,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
) -> io::Result<TokioIo<Stream>> {
    let stream = match tls {
        Some(config) => dial_tls(&hosts, &host, port, config).await,
        None => dial(&hosts, &host, port).await,
    };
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
