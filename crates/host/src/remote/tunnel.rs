//! Tunnels TCP connections to servers through an agent.
//!
//! Each side buffers as much as a socket does. Beyond that there is no flow control: what a server
//! sends is bounded by its client, which speaks HTTP.
//!
//! If the client's key is on the agent's host, the agent can be the end of the TLS connection. That
//! saves the round trips of the handshake, and lets it compress what the server sends.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use etcdha_model::RemoteKey;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use zstd::stream::write::Encoder;

use super::agent::{Job, JobResult};
use super::failure::RemoteFileError;
use super::keys::key_for_signing;
use super::wire::{COMPRESSION_LEVEL, decode, encode};
use crate::client_key::ClientIdentity;
use crate::dial::over_tls;
use crate::files::failed;
use crate::http::request::{HttpTls, config};

/// Name of the agent job that opens a tunnel.
pub(super) const JOB: &str = "dial";

/// Timeout for connecting to one address.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often to check whether the server has closed the connection.
const INTERVAL: Duration = Duration::from_millis(100);

/// Most bytes forwarded in one frame.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// The tunnel that a client asks for.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tunnel {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_compressed: bool,
    /// If this is set, the agent speaks TLS for the client.
    pub(crate) tls: Option<AgentTls>,
}

/// A TLS client whose key is on the agent's host. Certificates are PEM.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AgentTls {
    pub(crate) ca: Vec<u8>,
    pub(crate) identity: Option<(Vec<u8>, RemoteKey)>,
    /// The protocols to offer with ALPN.
    pub(crate) protocols: Vec<Vec<u8>>,
}

/// Passes what is written on to the client.
struct ToClient<'a>(&'a dyn Fn(&[u8]));

impl Write for ToClient<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Agent side: connects, and forwards in both directions until either side closes. It reports progress
/// when the port is open, and again after its own TLS handshake.
pub(super) fn serve_job(job: Job<'_>) -> JobResult {
    let tunnel: Tunnel = decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    let (failure_sender, failure) = mpsc::channel();
    let failed = |error| {
        let error = failed("connect to", Path::new(&tunnel.host))(error);
        encode(&RemoteFileError::of(&error))
    };
    let (stream, mut to_client) = open(&tunnel, &job, failure_sender).map_err(failed)?;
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
    });
    failure
        .try_recv()
        .map_or(Ok(encode(&())), |it| Err(failed(it)))
}

/// Returns the socket to the server, and where the server's bytes are written. `failure` gets the
/// error that ends a TLS connection.
fn open<'a>(
    tunnel: &Tunnel,
    job: &Job<'a>,
    failure: Sender<io::Error>,
) -> io::Result<(File, Box<dyn Write + 'a>)> {
    let stream = connect(&tunnel.host, tunnel.port)?;
    (job.report_progress)(encode(&()));
    let socket: OwnedFd = match &tunnel.tls {
        Some(tls) => {
            let socket = with_tls(stream, (&tunnel.host, tls), job, failure)?;
            (job.report_progress)(encode(&()));
            socket.into()
        }
        None => stream.into(),
    };
    let to_client = ToClient(job.send_bytes);
    let to_client: Box<dyn Write> = if tunnel.is_compressed {
        Box::new(Encoder::new(to_client, COMPRESSION_LEVEL)?)
    } else {
        Box::new(to_client)
    };
    Ok((socket.into(), to_client))
}

/// Completes the TLS handshake, unless the client gives up. Returns a socket for the plain text.
fn with_tls(
    stream: TcpStream,
    (host, tls): (&str, &AgentTls),
    job: &Job<'_>,
    failure: Sender<io::Error>,
) -> io::Result<UnixStream> {
    let trust = HttpTls {
        ca: &tls.ca,
        identity: None,
    };
    let mut config = config(&trust).map_err(io::Error::other)?;
    if let Some((certificate, key)) = &tls.identity {
        let identity = ClientIdentity::new(certificate, key_for_signing(job.keys, key)?);
        identity.map_err(io::Error::other)?.add_to(&mut config);
    }
    config.alpn_protocols.clone_from(&tls.protocols);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (ours, theirs) = UnixStream::pair()?;
    stream.set_nonblocking(true)?;
    ours.set_nonblocking(true)?;
    let (mut server, mut client) = runtime.block_on(async {
        let stream = Box::new(tokio::net::TcpStream::from_std(stream)?);
        let server = tokio::select! {
            server = over_tls(stream, name, Arc::new(config)) => server?,
            () = job.cancelled() => return Err(io::ErrorKind::Interrupted.into()),
        };
        io::Result::Ok((server, tokio::net::UnixStream::from_std(ours)?))
    })?;
    thread::spawn(move || {
        let (mut from_server, mut to_server) = tokio::io::split(&mut server);
        let (mut from_client, mut to_client) = client.split();
        runtime.block_on(async {
            let mut from_server =
                tokio::io::BufReader::with_capacity(CHUNK_BYTES, &mut from_server);
            // A server that rejects the client says why, even if it takes no more bytes.
            tokio::select! {
                copied = tokio::io::copy_buf(&mut from_server, &mut to_client) => {
                    drop(copied.map_err(|error| failure.send(error)));
                }
                Ok(_) = tokio::io::copy(&mut from_client, &mut to_server) => {}
            }
        });
    });
    Ok(theirs)
}

/// Writes bytes so that they arrive without waiting for more.
pub(super) fn send(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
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
