//! The client's end of a tunnel (`tunnel.rs`). It can be written to before the agent has connected, so
//! that the first bytes do not wait for a round trip.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::thread;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use zstd::stream::write::Decoder;

use super::failure::RemoteFileError;
use super::link::{Event, JobEvents, Link};
use super::tunnel::{CHUNK_BYTES, JOB, Tunnel, send};
use super::wire::{decode, encode};
use crate::locked;

/// Why the agent has ended the tunnel, until somebody has been told.
type Failure = Arc<Mutex<Option<io::Error>>>;

/// A connection to a server through an agent.
pub(crate) struct TunnelStream {
    socket: tokio::net::UnixStream,
    failure: Failure,
}

/// Tells when the agent has opened the port, and then when it has completed its TLS handshake.
pub(crate) struct Opening(UnboundedReceiver<io::Result<()>>);

impl Opening {
    /// Waits for the next of these.
    pub(crate) async fn next(&mut self) -> io::Result<()> {
        let next = self.0.recv().await;
        next.unwrap_or_else(|| Err(io::ErrorKind::NotConnected.into()))
    }
}

/// Asks the agent for a tunnel, and does not wait for its answer. It has to be called within a runtime.
pub(super) fn dial(link: &Arc<Link>, tunnel: &Tunnel) -> io::Result<(TunnelStream, Opening)> {
    let (ours, theirs) = UnixStream::pair()?;
    theirs.set_nonblocking(true)?;
    let stream = TunnelStream {
        socket: tokio::net::UnixStream::from_std(theirs)?,
        failure: Failure::default(),
    };
    let mut from = ours.try_clone()?;
    let mut to: Box<dyn Write + Send> = Box::new(ours.try_clone()?);
    if tunnel.is_compressed {
        to = Box::new(Decoder::new(to)?);
    }
    let begun = link.begin_job(JOB, encode(tunnel), &[]);
    let (id, events) = begun.map_err(|_| io::ErrorKind::NotConnected)?;
    let outgoing = Arc::clone(link);
    thread::spawn(move || {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut chunk)
            && outgoing.send_bytes(id, &chunk[..length]).is_ok()
        {}
        outgoing.cancel(id);
    });
    let ((progress, opening), failure) = (unbounded_channel(), Arc::clone(&stream.failure));
    thread::spawn(move || {
        if let Some(error) = forward_from_server(&events, to, &progress) {
            *locked(&failure) = Some(error.source());
            let _ = progress.send(Err(error.source()));
        }
        ours.shutdown(Shutdown::Both)
    });
    Ok((stream, Opening(opening)))
}

/// Returns the error with which the agent has ended the tunnel, if any.
fn forward_from_server(
    events: &JobEvents,
    mut to: impl Write,
    progress: &UnboundedSender<io::Result<()>>,
) -> Option<RemoteFileError> {
    loop {
        match events.next().ok()? {
            Event::Bytes(bytes) => send(&mut to, &bytes).ok()?,
            Event::Progress(_) => drop(progress.send(Ok(()))),
            Event::Heartbeat => {}
            Event::Ended(result) => return decode(&result.err()?).ok(),
        }
    }
}

impl TunnelStream {
    /// The socket only shows that the tunnel has ended, and not why.
    fn failure_or<T>(&self, result: io::Result<T>) -> Poll<io::Result<T>> {
        Poll::Ready(locked(&self.failure).take().map_or(result, Err))
    }
}

impl AsyncRead for TunnelStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.socket).poll_read(context, buffer));
        if buffer.filled().len() > before {
            return Poll::Ready(read);
        }
        self.failure_or(read)
    }
}

impl AsyncWrite for TunnelStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match ready!(Pin::new(&mut self.socket).poll_write(context, bytes)) {
            Err(error) => self.failure_or(Err(error)),
            written => Poll::Ready(written),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
