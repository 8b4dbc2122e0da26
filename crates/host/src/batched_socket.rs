//! A TCP connection that is read in batches, for a server that sends many small messages.
//!
//! Waking a reader for each message costs both sides more than the message itself. So this reader
//! pauses whenever it has caught up, and the kernel collects what arrives meanwhile. A timer above
//! tokio's own socket would not do that, because the runtime would still wake for each packet.

use std::io::{self, Read as _, Write as _};
use std::mem::take;
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

/// The longest time by which a message is delayed.
const PAUSE: Duration = Duration::from_millis(20);

/// No pause follows a batch of this size, because the server may be waiting to send more.
const LARGE_BATCH_BYTES: usize = 256 << 10;

pub(crate) struct BatchedSocket {
    /// It does not block, and the runtime does not watch it.
    socket: std::net::TcpStream,
    reader: Reader,
    /// The runtime watches this duplicate while a write waits for space.
    writer: Option<TcpStream>,
    /// The bytes that were read since the socket was last empty.
    batch_bytes: usize,
}

enum Reader {
    Reading,
    Pausing(Pin<Box<Sleep>>),
    /// The runtime watches this duplicate of the socket for the next bytes.
    Listening(TcpStream),
}

impl BatchedSocket {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        Ok(Self {
            socket: stream.into_std()?,
            reader: Reader::Reading,
            writer: None,
            batch_bytes: 0,
        })
    }

    /// Decides how to wait after the socket has turned out to be empty.
    fn end_batch(&mut self) -> io::Result<Reader> {
        if (1..LARGE_BATCH_BYTES).contains(&take(&mut self.batch_bytes)) {
            return Ok(Reader::Pausing(Box::pin(sleep(PAUSE))));
        }
        self.watched_duplicate().map(Reader::Listening)
    }

    fn watched_duplicate(&self) -> io::Result<TcpStream> {
        TcpStream::from_std(self.socket.try_clone()?)
    }
}

impl AsyncRead for BatchedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match &mut self.reader {
                Reader::Reading => {}
                Reader::Pausing(pause) => ready!(pause.as_mut().poll(context)),
                Reader::Listening(socket) => ready!(socket.poll_read_ready(context))?,
            }
            self.reader = Reader::Reading;
            match self.socket.read(buffer.initialize_unfilled()) {
                Ok(count) => {
                    buffer.advance(count);
                    self.batch_bytes = self.batch_bytes.saturating_add(count);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.reader = self.end_batch()?;
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for BatchedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(socket) = &self.writer {
                ready!(socket.poll_write_ready(context))?;
                self.writer = None;
            }
            match self.socket.write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.writer = Some(self.watched_duplicate()?);
                }
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.socket.shutdown(Shutdown::Write))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::*;

    async fn connected() -> (BatchedSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (server, _) = listener.accept().await.unwrap();
        (BatchedSocket::new(client.unwrap()).unwrap(), server)
    }

    #[tokio::test]
    async fn a_message_that_follows_another_waits_for_the_pause_but_not_for_more_messages() {
        let (mut client, mut server) = connected().await;
        server.write_u8(1).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 1);
        for silence in [Duration::ZERO, PAUSE * 3] {
            let begun = Instant::now();
            let (read, ()) = tokio::join!(biased; client.read_u8(), async {
                sleep(silence).await;
                server.write_u8(2).await.unwrap();
            });
            assert_eq!(read.unwrap(), 2);
            assert!(begun.elapsed() >= PAUSE);
        }
    }

    #[tokio::test]
    async fn more_than_the_kernel_holds_passes_both_ways_up_to_the_end() {
        let (client, server) = connected().await;
        tokio::spawn(async {
            let (mut from, mut to) = server.into_split();
            tokio::io::copy(&mut from, &mut to).await.unwrap();
        });
        let (sent, mut received) = (b"0123456789".repeat(1 << 20), Vec::new());
        let (mut from, mut to) = tokio::io::split(client);
        let (read, ()) = tokio::join!(from.read_to_end(&mut received), async {
            to.write_all(&sent).await.unwrap();
            to.shutdown().await.unwrap();
        });
        assert_eq!(read.unwrap(), sent.len());
        assert!(received == sent);
    }
}
