//! A mock Kubernetes API for read-only clients: serves lists and watches from files.
//!
//! `GET /…/NAME` returns `DIR/NAME.json`. With `watch=` in the query, it stays open and streams
//! each line appended to `DIR/NAME.watch` from then on, which is how tests make changes. Other
//! requests are accepted and discarded.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Maximum size of a request.
const MAX_REQUEST: usize = 256 * 1024;
/// How often files are polled for new lines.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Command-line options of the server.
#[derive(Debug, Clone, Args)]
pub(crate) struct ListsOptions {
    /// Where it listens, without TLS
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: SocketAddr,
    /// The files
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
}

/// Serves until it is killed.
pub(crate) fn run(options: &ListsOptions) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind(options.listen)
            .await
            .with_context(|| format!("listen on {}", options.listen))?;
        println!("listens on {}", options.listen);
        loop {
            let (stream, _) = listener.accept().await.context("accept")?;
            let dir = options.dir.clone();
            tokio::spawn(async move {
                // Ignore clients that disconnect.
                let _ = serve_connection(&dir, stream).await;
            });
        }
    })
}

/// Answers the requests of one connection.
async fn serve_connection(dir: &Path, mut stream: TcpStream) -> Result<()> {
    let mut bytes = Vec::new();
    while let Some(head) = request(&mut stream, &mut bytes).await? {
        let mut words = head.split(' ');
        let (method, target) = (words.next().unwrap_or(""), words.next().unwrap_or("/"));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let name = path.rsplit('/').next().unwrap_or("");
        if method != "GET" {
            stream
                .write_all(http_response("201 Created", "{}").as_bytes())
                .await?;
        } else if query.contains("watch=") {
            return watch(&dir.join(format!("{name}.watch")), &mut stream).await;
        } else {
            let response = match std::fs::read_to_string(dir.join(format!("{name}.json"))) {
                Ok(text) => http_response("200 OK", &text),
                Err(_) => http_response("404 Not Found", "{}"),
            };
            stream.write_all(response.as_bytes()).await?;
        }
    }
    Ok(())
}

/// Reads one request with its body, and returns its head.
async fn request(stream: &mut TcpStream, bytes: &mut Vec<u8>) -> Result<Option<String>> {
    loop {
        let text = String::from_utf8_lossy(bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                let is_it = name.eq_ignore_ascii_case("content-length");
                is_it.then(|| value.trim().parse::<usize>().ok())?
            });
            let length = length.unwrap_or(0);
            if body.len() >= length {
                bytes.drain(..(head.len() + 4 + length).min(bytes.len()));
                return Ok(Some(head.to_owned()));
            }
        }
        anyhow::ensure!(bytes.len() < MAX_REQUEST, "the request is too large");
        if stream.read_buf(bytes).await? == 0 {
            return Ok(None);
        }
    }
}

/// Streams each line appended to the file, until the client disconnects.
async fn watch(file: &Path, stream: &mut TcpStream) -> Result<()> {
    let head =
        "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await?;
    let complete_length = |text: &str| text.rfind('\n').map_or(0, |end| end + 1);
    let mut seen = complete_length(&std::fs::read_to_string(file).unwrap_or_default());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let end = complete_length(&text);
        if let Some(added) = text.get(seen..end).filter(|added| !added.is_empty()) {
            let chunk = format!("{:x}\r\n{added}\r\n", added.len());
            stream.write_all(chunk.as_bytes()).await?;
            seen = end;
        }
    }
}

fn http_response(status: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}
