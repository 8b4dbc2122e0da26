//! Connects to a cluster's servers, directly or through one of its hosts that is reached by ssh. In
//! that case the firewall rules and the name resolution of that host apply.
//!
//! All connections have one type, whatever their transport, so that protocol code is instantiated
//! only once in the binary.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use etcdha_model::Host;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::batched_socket::BatchedSocket;
use super::hosts::Hosts;
use super::http::request::HttpTls;
use super::remote::{AgentTls, RemoteHost, Tunnel};

/// Timeout for connecting through one host, before the next route is tried.
const PROXY_TIMEOUT: Duration = Duration::from_secs(3);

/// A bidirectional byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// An open connection.
pub type Stream = Box<dyn Duplex>;

/// When a connection's bytes are read.
#[derive(Clone, Copy, Debug)]
pub enum Reading {
    AtOnce,
    /// Small messages are delayed a little, so that many are read together. This has no effect on a
    /// connection through ssh.
    InBatches,
    /// Much data is expected, so it is compressed before it crosses ssh: see [`dial_compressed`].
    Compressed,
}

/// Connects to a port.
///
/// # Errors
/// The error of the last route that was tried.
pub async fn dial(hosts: &Hosts, host: &Host, port: u16) -> io::Result<Stream> {
    connect(hosts, host, port, Reading::AtOnce).await
}

async fn connect(hosts: &Hosts, host: &Host, port: u16, reading: Reading) -> io::Result<Stream> {
    let routes = hosts.routes_to(host, port);
    for proxy in routes.proxies {
        let tunnel = Tunnel {
            host: host.bare(),
            port,
            ..Tunnel::default()
        };
        match through(proxy, tunnel).await {
            Ok(stream) => return Ok(stream),
            // A refusal comes from the server itself, so it is final on any route.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(error),
            Err(error) => tracing::debug!("{host} port {port}: {error}"),
        }
    }
    if !routes.allows_direct {
        return Err(io::ErrorKind::HostUnreachable.into());
    }
    let connected = match host {
        Host::Ip(ip) => TcpStream::connect((*ip, port)).await,
        Host::Dns(name) => TcpStream::connect((name.as_str(), port)).await,
    };
    let stream = connected?;
    stream.set_nodelay(true)?;
    Ok(match reading {
        Reading::AtOnce | Reading::Compressed => Box::new(stream),
        Reading::InBatches => Box::new(BatchedSocket::new(stream)?),
    })
}

async fn through(proxy: Arc<RemoteHost>, tunnel: Tunnel) -> io::Result<Stream> {
    tracing::info!(
        "{}: connect to {} port {}",
        proxy.name(),
        tunnel.host,
        tunnel.port
    );
    let dialing = tokio::task::spawn_blocking(move || proxy.dial(&tunnel));
    let stream = timeout(PROXY_TIMEOUT, dialing).await???;
    stream.set_nonblocking(true)?;
    Ok(Box::new(UnixStream::from_std(stream)?))
}

/// Connects a gRPC client through a host that compresses what the server sends. With `tls`, that host
/// also speaks TLS to the server.
///
/// Returns `None` if the server is not reached through ssh, the client's key is on no such host, or the
/// connection fails. An ordinary connection then takes its place, or finds the reason.
pub async fn dial_compressed(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    tls: Option<HttpTls<'_>>,
) -> Option<Stream> {
    let routes = hosts.routes_to(host, port);
    let nearest = routes.proxies.first()?;
    let identity = tls.as_ref().and_then(|tls| tls.identity);
    let proxy = match identity {
        // A loopback address leads to the server on one host only.
        Some((_, key)) => key
            .holder
            .as_ref()
            .filter(|it| routes.allows_direct || *it == nearest)?,
        None => nearest,
    };
    let tunnel = Tunnel {
        host: host.bare(),
        port,
        is_compressed: true,
        tls: tls.as_ref().map(|tls| AgentTls {
            ca: tls.ca.to_vec(),
            identity: identity.map(|(certificate, key)| (certificate.to_vec(), key.pem.to_vec())),
        }),
    };
    let stream = through(Arc::clone(proxy), tunnel).await;
    stream
        .inspect_err(|error| tracing::debug!("{host} port {port}: {error}"))
        .ok()
}

/// Connects to a port and completes the TLS handshake. The server is verified against `host`.
///
/// # Errors
/// As [`dial`], or the handshake fails.
pub async fn dial_tls(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    config: Arc<ClientConfig>,
) -> io::Result<Stream> {
    dial_with(hosts, host, port, Some(config), Reading::AtOnce).await
}

/// Connects to a port, with TLS if a configuration is given.
///
/// # Errors
/// As [`dial_tls`].
pub async fn dial_with(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
    reading: Reading,
) -> io::Result<Stream> {
    let Some(config) = tls else {
        return connect(hosts, host, port, reading).await;
    };
    let name = server_name(host).map_err(io::Error::other)?;
    let stream = connect(hosts, host, port, reading).await?;
    Ok(Box::new(
        on_own_thread(over_tls(stream, name, config)).await?,
    ))
}

/// A handshake blocks while another host signs. On the caller's thread, that would hold up all
/// requests that the caller awaits together.
async fn on_own_thread(
    handshake: impl Future<Output = io::Result<TlsStream<Stream>>> + Send + 'static,
) -> io::Result<TlsStream<Stream>> {
    let (mut sender, receiver) = oneshot::channel();
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                stream = handshake => drop(sender.send(stream)),
                () = sender.closed() => {}
            }
        });
    });
    receiver.await.map_err(io::Error::other)?
}

/// Completes the TLS handshake over an open connection.
///
/// # Errors
/// The handshake fails.
pub async fn over_tls(
    stream: Stream,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
) -> io::Result<TlsStream<Stream>> {
    TlsConnector::from(config).connect(name, stream).await
}

/// Returns the name that a server's certificate is verified against.
///
/// # Errors
/// The DNS name is not valid in a certificate.
pub(super) fn server_name(
    host: &Host,
) -> Result<ServerName<'static>, rustls::pki_types::InvalidDnsNameError> {
    match host {
        Host::Ip(ip) => Ok(ServerName::IpAddress((*ip).into())),
        Host::Dns(name) => ServerName::try_from(name.clone()),
    }
}
