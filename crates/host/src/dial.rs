//! Connects to a cluster's servers, directly or through one of its hosts that is reached by ssh. In
//! that case the firewall rules and the name resolution of that host apply.
//!
//! All connections have one type, whatever their transport, so that protocol code is instantiated
//! only once in the binary.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use etcdha_model::{Host, RemoteKey};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::batched_socket::BatchedSocket;
use super::hosts::{Hosts, Routes};
use super::http::request::{HttpTls, config};
use super::remote::{AgentTls, Opening, RemoteHost, Tunnel, TunnelStream};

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
    /// Much data is expected, so it is compressed before it crosses ssh. With TLS, that needs the
    /// client's key on a host with `ssh:`.
    Compressed,
}

/// How a client speaks TLS.
#[derive(Clone)]
pub struct TlsClient {
    config: Arc<ClientConfig>,
    /// The same for an agent, unless the configuration is a special one.
    for_agent: Option<AgentTls>,
    /// The host that has the client's key, if it is reached by ssh.
    key_holder: Option<Arc<RemoteHost>>,
}

impl TlsClient {
    /// A client that offers these protocols with ALPN.
    ///
    /// # Errors
    /// The PEM contents are invalid.
    pub fn new(tls: &HttpTls<'_>, protocols: &[&[u8]]) -> Result<Self, String> {
        let mut config = config(tls)?;
        config.alpn_protocols = Vec::from_iter(protocols.iter().map(|it| it.to_vec()));
        let key_holder = tls.identity.and_then(|(_, key)| key.holder.clone());
        let identity = tls.identity.and_then(|(certificate, key)| {
            Some((certificate.to_vec(), RemoteKey::all_in(&key.pem).pop()?))
        });
        // A key of this machine stays here.
        let for_agent = (identity.is_some() == tls.identity.is_some()).then(|| AgentTls {
            ca: tls.ca.to_vec(),
            identity,
            protocols: config.alpn_protocols.clone(),
        });
        Ok(Self {
            config: Arc::new(config),
            for_agent,
            key_holder,
        })
    }

    /// Returns what this host needs to speak TLS in the client's place, if it has the client's key.
    fn on(&self, host: &Arc<RemoteHost>) -> Option<AgentTls> {
        let holder = self.key_holder.as_ref();
        self.for_agent
            .clone()
            .filter(|_| holder.is_some_and(|holder| holder == host))
    }
}

impl From<ClientConfig> for TlsClient {
    fn from(config: ClientConfig) -> Self {
        Self {
            config: Arc::new(config),
            for_agent: None,
            key_holder: None,
        }
    }
}

/// Connects to a port.
///
/// # Errors
/// The error of the last route that was tried.
pub async fn dial(hosts: &Hosts, host: &Host, port: u16) -> io::Result<Stream> {
    dial_with(hosts, host, port, None, Reading::AtOnce).await
}

/// Connects to a port, and completes the TLS handshake if there is a client for it. The server is
/// verified against `host`.
///
/// # Errors
/// As [`dial`], or the handshake fails.
pub async fn dial_with(
    hosts: &Hosts,
    host: &Host,
    port: u16,
    tls: Option<&TlsClient>,
    reading: Reading,
) -> io::Result<Stream> {
    let routes = hosts.routes_to(host, port);
    let tunnel = |tls, is_compressed| Tunnel {
        host: host.bare(),
        port,
        is_compressed,
        tls,
    };
    if let Reading::Compressed = reading
        && let Some(proxy) = compressing_host(&routes, tls)
    {
        let for_agent = tls.and_then(|tls| tls.for_agent.clone());
        // An ordinary connection takes its place, or finds the reason.
        match through(proxy, tunnel(for_agent, true), None)
            .await
            .flatten()
        {
            Ok(stream) => return Ok(stream),
            Err(error) => tracing::debug!("{host} port {port}: {error}"),
        }
    }
    let name = tls.map(|_| server_name(host)).transpose();
    let handshake = name.map_err(io::Error::other)?.zip(tls);
    for proxy in &routes.proxies {
        let for_agent = tls.and_then(|tls| tls.on(proxy));
        let own = handshake.clone().filter(|_| for_agent.is_none());
        match through(proxy, tunnel(for_agent, false), own).await {
            Ok(connected) => return connected,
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
    let stream: Stream = match reading {
        Reading::AtOnce | Reading::Compressed => Box::new(stream),
        Reading::InBatches => Box::new(BatchedSocket::new(stream)?),
    };
    begin_handshake(stream, handshake).await
}

/// Returns a host that sees the server's bytes as plain text, so that it can compress them.
fn compressing_host<'a>(
    routes: &'a Routes,
    tls: Option<&'a TlsClient>,
) -> Option<&'a Arc<RemoteHost>> {
    let nearest = routes.proxies.first()?;
    let Some(tls) = tls else {
        return Some(nearest);
    };
    let holder = tls.key_holder.as_ref().unwrap_or(nearest);
    // A loopback address leads to the server on one host only.
    (tls.for_agent.is_some() && (routes.allows_direct || holder == nearest)).then_some(holder)
}

/// The server's name and the client, for a handshake that this machine makes.
type Handshake<'a> = Option<(ServerName<'static>, &'a TlsClient)>;

/// Connects through a host. The outer error is about this route, and the inner one about the handshake.
async fn through(
    proxy: &Arc<RemoteHost>,
    tunnel: Tunnel,
    handshake: Handshake<'_>,
) -> io::Result<io::Result<Stream>> {
    tracing::info!(
        "{}: connect to {} port {}",
        proxy.name(),
        tunnel.host,
        tunnel.port
    );
    let (proxy, has_agent_tls) = (Arc::clone(proxy), tunnel.tls.is_some());
    let opening = async {
        let dialing = tokio::task::spawn_blocking(move || proxy.dial(&tunnel));
        let (stream, mut opening): (TunnelStream, Opening) = dialing.await??;
        // The first message of the handshake travels with the request for the tunnel.
        let stream = begin_handshake(Box::new(stream), handshake);
        opening.next().await.map(|()| (stream, opening))
    };
    let (stream, mut opening) = timeout(PROXY_TIMEOUT, opening).await??;
    if has_agent_tls && let Err(error) = opening.next().await {
        return Ok(Err(error));
    }
    Ok(stream.await)
}

/// Starts the handshake at once, if there is one, and returns its result. It has a thread of its own,
/// because it blocks while another host signs. That would hold up all requests that the caller awaits
/// together.
fn begin_handshake(
    stream: Stream,
    handshake: Handshake<'_>,
) -> impl Future<Output = io::Result<Stream>> + use<> {
    let (mut sender, receiver) = oneshot::channel::<io::Result<Stream>>();
    match handshake {
        None => drop(sender.send(Ok(stream))),
        Some((name, tls)) => {
            let (runtime, config) = (Handle::current(), Arc::clone(&tls.config));
            tokio::task::spawn_blocking(move || {
                runtime.block_on(async {
                    tokio::select! {
                        stream = over_tls(stream, name, config) => {
                            drop(sender.send(stream.map(|it| Box::new(it) as Stream)));
                        }
                        () = sender.closed() => {}
                    }
                });
            });
        }
    }
    async { receiver.await.map_err(io::Error::other)? }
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
