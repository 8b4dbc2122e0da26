//! Tunnels TCP connections to servers through an agent.
//!
//! Each side buffers as much as a socket does. Beyond that there is no flow control: what a server
//! sends is bounded by its client, which speaks HTTP.
//!
//! A tunnel can compress what the server sends. For that the agent has to be the end of the TLS
//! connection, so the client's key must be on its host.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::thread;
use std::time::Duration;

use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use zstd::stream::write::{Decoder, Encoder};

use super::agent::{Job, JobResult};
use super::failure::RemoteFileError;
use super::keys::{KeyStore, with_keys};
use super::link::{Event, JobEvents, Link, RpcError};
use super::wire::{decode, encode};
use crate::client_key::KeyFile;
use crate::dial::over_tls;
use crate::files::failed;
use crate::http::request::{HttpTls, grpc_config};

/// Name of the agent job that opens a tunnel.
pub(super) const JOB: &str = "dial";

/// Timeout for connecting to one address.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often to check whether the server has closed the connection.
const INTERVAL: Duration = Duration::from_millis(100);

/// Most bytes forwarded in one frame.
const CHUNK_BYTES: usize = 64 << 10;

/// The fastest ordinary level of zstd, so that a fast link is not slowed down.
const COMPRESSION_LEVEL: i32 = 1;

/// The tunnel that a client asks for.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tunnel {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_compressed: bool,
    /// If this is set, the agent speaks TLS for a gRPC client.
    pub(crate) tls: Option<AgentTls>,
}

/// The PEM contents of a TLS client. Its key is a placeholder.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AgentTls {
    pub(crate) ca: Vec<u8>,
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
}

/// Passes what is written on to the client.
struct ToClient<'a>(&'a dyn Fn(&[u8]));

impl Write for ToClient<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // An empty frame would end the tunnel.
        if !bytes.is_empty() {
            self.0(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Agent side: connects, and forwards in both directions until either side closes.
pub(super) fn serve_job(job: Job<'_>) -> JobResult {
    let tunnel: Tunnel = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    let opened = open(&tunnel, job.keys, ToClient(job.send_bytes));
    let opened = opened.map_err(failed("connect to", Path::new(&tunnel.host)));
    let (stream, mut to_client) = opened.map_err(|error| encode(&RemoteFileError::of(&error)))?;
    (job.report_progress)(encode(&()));
    let (is_over, stream, more) = (&AtomicBool::new(false), &stream, job.more);
    thread::scope(|scope| {
        scope.spawn(move || {
            let mut to = stream;
            while !is_over.load(Ordering::Relaxed) {
                match more.recv_timeout(INTERVAL) {
                    Ok(bytes) if to.write_all(&bytes).is_ok() => {}
                    Err(RecvTimeoutError::Timeout) => {}
                    _ => break,
                }
            }
            // This also ends the read loop below.
            let _ = rustix::net::shutdown(stream, rustix::net::Shutdown::Both);
        });
        let (mut from, mut chunk) = (stream, vec![0; CHUNK_BYTES]);
        while let Ok(length @ 1..) = from.read(&mut chunk)
            && send(&mut to_client, &chunk[..length]).is_ok()
        {}
        is_over.store(true, Ordering::Relaxed);
        (job.send_bytes)(&[]);
    });
    Ok(encode(&()))
}

/// Returns the socket to the server, and where the server's bytes are written.
fn open<'a>(
    tunnel: &Tunnel,
    keys: &KeyStore,
    to_client: ToClient<'a>,
) -> io::Result<(File, Box<dyn Write + 'a>)> {
    let stream = connect(&tunnel.host, tunnel.port)?;
    let socket: OwnedFd = match &tunnel.tls {
        Some(tls) => with_tls(stream, &tunnel.host, tls, keys)?.into(),
        None => stream.into(),
    };
    let to_client: Box<dyn Write> = if tunnel.is_compressed {
        Box::new(Encoder::new(to_client, COMPRESSION_LEVEL)?)
    } else {
        Box::new(to_client)
    };
    Ok((socket.into(), to_client))
}

/// Completes the TLS handshake. Returns a socket for the plain text.
fn with_tls(
    stream: TcpStream,
    host: &str,
    tls: &AgentTls,
    keys: &KeyStore,
) -> io::Result<UnixStream> {
    let identity = match &tls.identity {
        Some((certificate, key)) => {
            Some((certificate, KeyFile::from(with_keys(keys, key)?.to_vec())))
        }
        None => None,
    };
    let config = grpc_config(&HttpTls {
        ca: &tls.ca,
        identity: identity
            .as_ref()
            .map(|(certificate, key)| (&certificate[..], key)),
    });
    let config = Arc::new(config.map_err(io::Error::other)?);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (ours, theirs) = UnixStream::pair()?;
    stream.set_nonblocking(true)?;
    ours.set_nonblocking(true)?;
    let (mut server, mut client) = runtime.block_on(async {
        let stream = Box::new(tokio::net::TcpStream::from_std(stream)?);
        let server = tokio::time::timeout(TIMEOUT, over_tls(stream, name, config)).await??;
        io::Result::Ok((server, tokio::net::UnixStream::from_std(ours)?))
    })?;
    thread::spawn(move || {
        let copy = tokio::io::copy_bidirectional_with_sizes;
        runtime.block_on(copy(&mut server, &mut client, CHUNK_BYTES, CHUNK_BYTES))
    });
    Ok(theirs)
}

/// Writes bytes so that they arrive without waiting for more.
fn send(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes)?;
    to.flush()
}

pub(super) fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, TIMEOUT) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Connects through an agent. Returns a socket that is tunnelled to the server.
pub(super) fn dial(link: &Arc<Link>, tunnel: &Tunnel) -> io::Result<UnixStream> {
    let lost = |error| match error {
        RpcError::Lost(why) => io::Error::new(io::ErrorKind::NotConnected, why),
        RpcError::Failed(why) => match decode::<RemoteFileError>(&why) {
            Ok(failure) => failure.source(),
            Err(error) => io::Error::other(error),
        },
    };
    let (id, events) = link.begin_job(JOB, encode(tunnel), &[]).map_err(lost)?;
    loop {
        match events.next() {
            Ok(Event::Progress(_)) => break,
            Ok(Event::Heartbeat | Event::Bytes(_)) => {}
            Ok(Event::Ended(Err(why))) => return Err(lost(RpcError::Failed(why))),
            Ok(Event::Ended(Ok(_))) | Err(_) => return Err(io::ErrorKind::NotConnected.into()),
        }
    }
    let (ours, theirs) = UnixStream::pair()?;
    let mut from = ours.try_clone()?;
    let outgoing = Arc::clone(link);
    thread::spawn(move || {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut chunk) {
            if outgoing.send_bytes(id, &chunk[..length]).is_err() {
                break;
            }
        }
        outgoing.cancel(id);
    });
    let is_compressed = tunnel.is_compressed;
    thread::spawn(move || {
        if !is_compressed {
            forward_from_server(&events, &ours);
        } else if let Ok(decoder) = Decoder::new(&ours) {
            forward_from_server(&events, decoder);
        }
        ours.shutdown(Shutdown::Both)
    });
    Ok(theirs)
}

fn forward_from_server(events: &JobEvents, mut to: impl Write) {
    loop {
        match events.next() {
            Ok(Event::Bytes(bytes)) if !bytes.is_empty() && send(&mut to, &bytes).is_ok() => {}
            Ok(Event::Heartbeat | Event::Progress(_)) => {}
            _ => break,
        }
    }
}
