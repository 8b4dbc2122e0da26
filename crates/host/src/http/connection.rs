//! A client connection over any stream. Errors are the text of their root cause.

use std::error::Error;

use http_body_util::{BodyExt, Full};
use hyper::Response;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use tokio::task::JoinHandle;

use crate::dial::Stream;

/// An open connection. Dropping it closes it at once, so that a cancelled request can't arrive
/// later.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: JoinHandle<()>,
    authority: String,
}

/// The body of a response. It can be read while its connection is open.
pub struct Body(pub(super) Incoming);

impl Connection {
    /// Starts HTTP on `stream`. `authority` goes into the `Host` header.
    ///
    /// # Errors
    /// The stream fails.
    pub async fn over(stream: Stream, authority: String) -> Result<Self, String> {
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(|error| root_cause(&error))?;
        // The request that is affected reports a failure.
        let driver = tokio::spawn(async move { drop(connection.await) });
        Ok(Self {
            sender,
            driver,
            authority,
        })
    }

    /// Sends a request, and waits for the head of the response.
    ///
    /// # Errors
    /// The request is invalid, or no response arrives.
    pub async fn send(&mut self, request: Builder, body: Bytes) -> Result<Response<Body>, String> {
        let request = request
            .header(HOST, &self.authority)
            .header(USER_AGENT, "etcdha");
        let request = request
            .body(Full::new(body))
            .map_err(|error| root_cause(&error))?;
        self.sender
            .ready()
            .await
            .map_err(|error| root_cause(&error))?;
        let response = self.sender.send_request(request).await;
        Ok(response.map_err(|error| root_cause(&error))?.map(Body))
    }

    /// True while it can be used.
    pub(super) fn is_open(&self) -> bool {
        !self.driver.is_finished() && !self.sender.is_closed()
    }

    /// Waits until it closes.
    pub(super) async fn closed(&mut self) {
        // A cancelled task counts as closed, too.
        let _ = (&mut self.driver).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Body {
    /// Reads the next chunk; `None` at the end.
    ///
    /// # Errors
    /// The connection closed early.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, String> {
        while let Some(frame) = self.0.frame().await {
            if let Ok(bytes) = frame.map_err(|error| root_cause(&error))?.into_data() {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    /// Reads all of it, if it has at most `limit` bytes.
    pub(super) async fn read(self, limit: usize) -> Result<Bytes, String> {
        let body = http_body_util::Limited::new(self.0, limit).collect().await;
        Ok(body.map_err(|error| root_cause(&*error))?.to_bytes())
    }
}

/// hyper itself only says "connection error".
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    last.to_string()
}
