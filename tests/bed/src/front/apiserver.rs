//! A mock kube-apiserver over TLS. It answers /readyz, /healthz and /livez according to a state
//! file, and every other path with its own name.
//!
//! Invariant: the file is read for every request, so a fault takes effect with the next one.

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::tls;

/// Maximum size of a request's head.
const MAX_HEAD: usize = 16 * 1024;
/// Time between the lines of a watch.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// How often the state file is polled while it says `down`.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Command-line options of the mock apiserver.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApiserverOptions {
    /// The name it answers with
    name: String,
    /// Where it listens
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: SocketAddr,
    /// Its certificate chain
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Its state: ready (also if the file is missing), unready, mute, or down before it listens
    #[arg(long, value_name = "FILE")]
    state: PathBuf,
}

/// The states of the mock apiserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Ready,
    /// Health checks get 500; everything else is answered as usual.
    Unready,
    /// Accepts requests and never responds.
    Mute,
    /// Does not listen yet.
    Down,
}

impl State {
    fn read(file: &Path) -> Result<Self> {
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::Ready),
            Err(error) => return Err(error).with_context(|| format!("read {}", file.display())),
        };
        match text.trim() {
            // An empty file is one that is being written.
            "ready" | "" => Ok(Self::Ready),
            "unready" => Ok(Self::Unready),
            "mute" => Ok(Self::Mute),
            "down" => Ok(Self::Down),
            other => anyhow::bail!(
                "{} says {other:?}, expected ready, unready, mute or down",
                file.display()
            ),
        }
    }
}

/// Serves until it is killed.
pub(crate) fn run(options: &ApiserverOptions) -> Result<()> {
    let acceptor = TlsAcceptor::from(tls::server(&options.cert, &options.key)?);
    println!("{} is ready to listen", options.name);
    while State::read(&options.state)? == State::Down {
        thread::sleep(POLL_INTERVAL);
    }
    let options = Arc::new(options.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async move {
        let listener = TcpListener::bind(options.listen)
            .await
            .with_context(|| format!("listen on {}", options.listen))?;
        println!("{} listens on {}", options.name, options.listen);
        loop {
            let (stream, peer) = listener.accept().await.context("accept")?;
            let (acceptor, options) = (acceptor.clone(), options.clone());
            tokio::spawn(async move {
                // Ignore clients that disconnect.
                let _ = serve_connection(&options, &acceptor, stream, peer).await;
            });
        }
    })
}

/// Answers the requests of one connection.
async fn serve_connection(
    options: &ApiserverOptions,
    acceptor: &TlsAcceptor,
    stream: TcpStream,
    peer: SocketAddr,
) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = acceptor.accept(stream).await?;
    let mut head = Vec::new();
    loop {
        let end = loop {
            if let Some(end) = head.windows(4).position(|four| four == b"\r\n\r\n") {
                break end + 4;
            }
            anyhow::ensure!(head.len() < MAX_HEAD, "the request is too large");
            if stream.read_buf(&mut head).await? == 0 {
                return Ok(());
            }
        };
        // No request has a body.
        let request: Vec<_> = head.drain(..end).collect();
        let request = String::from_utf8_lossy(&request);
        let path = request.split(' ').nth(1).unwrap_or("/");
        let me = format!("{} {}\n", options.name, peer.ip().to_canonical());
        let response = match (State::read(&options.state)?, path) {
            (State::Mute, _) => return std::future::pending().await,
            (State::Unready, "/readyz" | "/healthz" | "/livez") => {
                http_response("500 Internal Server Error", "[-]testbed failed\n")
            }
            (_, "/readyz" | "/healthz" | "/livez") => http_response("200 OK", "ok"),
            (_, "/watch") => {
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
                    .await?;
                loop {
                    stream.write_all(me.as_bytes()).await?;
                    stream.flush().await?;
                    tokio::time::sleep(WATCH_INTERVAL).await;
                }
            }
            _ => http_response("200 OK", &me),
        };
        stream.write_all(response.as_bytes()).await?;
        stream.flush().await?;
        if wants_close(&request) {
            return Ok(stream.shutdown().await?);
        }
    }
}

/// Whether the client wants the connection closed after the response.
fn wants_close(request: &str) -> bool {
    let mut lines = request.lines();
    let is_old = lines.next().is_some_and(|line| line.ends_with("HTTP/1.0"));
    is_old || lines.any(|line| line.eq_ignore_ascii_case("connection: close"))
}

fn http_response(status: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}
