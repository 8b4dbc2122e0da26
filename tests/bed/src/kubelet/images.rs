//! The stand-in's container runtime, as far as etcdha talks to one: it says that it has every image.

use std::path::Path;
use std::{fs, thread};

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use tokio::net::{UnixListener, UnixStream};

/// The name of its socket in the stand-in's state directory.
const SOCKET: &str = "runtime.sock";

/// A gRPC message of two bytes: an `ImageStatusResponse` with an image that has no fields.
const HAS_IMAGE: &[u8] = &[0, 0, 0, 0, 2, 0x0a, 0];

/// Serves until this process ends.
pub(super) fn serve(state_dir: &Path) -> Result<()> {
    let socket = state_dir.join(SOCKET);
    // A stand-in that was killed has left its socket.
    let _ = fs::remove_file(&socket);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_io().build().context("start the runtime")?;
    let listener = runtime.block_on(async { UnixListener::bind(&socket) });
    let listener = listener.with_context(|| format!("listen at {}", socket.display()))?;
    thread::spawn(move || {
        runtime.block_on(async {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream));
            }
        });
    });
    Ok(())
}

async fn answer(stream: UnixStream) -> Result<()> {
    let mut connection = h2::server::handshake(stream).await?;
    // Dropping a request that is still arriving would reset its stream.
    let mut requests = Vec::new();
    while let Some((request, mut respond)) = connection.accept().await.transpose()? {
        requests.push(request);
        let head = Response::builder().header("content-type", "application/grpc");
        let mut body = respond.send_response(head.body(())?, false)?;
        body.send_data(Bytes::from_static(HAS_IMAGE), false)?;
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from(0));
        body.send_trailers(trailers)?;
    }
    Ok(())
}
