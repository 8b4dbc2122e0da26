//! Tunnels TCP connections to servers through an agent.
//!
//! Each side buffers as much as a socket does. Beyond that there is no flow control: what a server
//! sends is bounded by its client, which speaks HTTP.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::thread;
use std::time::Duration;

use super::agent::{Job, JobResult};
use super::failure::RemoteFileError;
use super::link::{Event, JobEvents, Link, RpcError};
use super::wire::{decode, encode};
use crate::files::failed;

/// Name of the agent job that opens a tunnel.
pub(super) const JOB: &str = "dial";

/// Timeout for connecting to one address.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often to check whether the server has closed the connection.
const INTERVAL: Duration = Duration::from_millis(100);

/// Most bytes forwarded in one frame.
const CHUNK_BYTES: usize = 64 << 10;

/// Agent side: connects, and forwards in both directions until either side closes.
pub(super) fn serve_job(job: Job<'_>) -> JobResult {
    let (host, port): (String, u16) =
        decode(&job.request).map_err(|error| encode(&error.to_string()))?;
    let connected = connect(&host, port).map_err(failed("connect to", Path::new(&host)));
    let stream = connected.map_err(|error| encode(&RemoteFileError::of(&error)))?;
    (job.report_progress)(encode(&()));
    let (is_over, stream) = (&AtomicBool::new(false), &stream);
    let (more, send_bytes) = (job.more, job.send_bytes);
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
            let _ = stream.shutdown(Shutdown::Both);
        });
        let (mut from, mut chunk) = (stream, vec![0; CHUNK_BYTES]);
        while let Ok(length @ 1..) = from.read(&mut chunk) {
            send_bytes(&chunk[..length]);
        }
        is_over.store(true, Ordering::Relaxed);
        send_bytes(&[]);
    });
    Ok(encode(&()))
}

fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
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
pub(super) fn dial(link: &Arc<Link>, host: &str, port: u16) -> io::Result<UnixStream> {
    let lost = |error| match error {
        RpcError::Lost(why) => io::Error::new(io::ErrorKind::NotConnected, why),
        RpcError::Failed(why) => match decode::<RemoteFileError>(&why) {
            Ok(failure) => failure.source(),
            Err(error) => io::Error::other(error),
        },
    };
    let (id, events) = link
        .begin_job(JOB, encode(&(host, port)), &[])
        .map_err(lost)?;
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
    thread::spawn(move || forward_from_server(&events, &ours));
    Ok(theirs)
}

fn forward_from_server(events: &JobEvents, mut to: &UnixStream) {
    loop {
        match events.next() {
            Ok(Event::Bytes(bytes)) if !bytes.is_empty() && to.write_all(&bytes).is_ok() => {}
            Ok(Event::Heartbeat | Event::Progress(_)) => {}
            _ => break,
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
