//! An HTTP/2 connection that many requests use at the same time. A TLS handshake costs a server far
//! more than most requests do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use etcdha_model::EtcdUrl;
use http_body_util::Full;
use hyper::Response;
use hyper::body::Bytes;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::header::USER_AGENT;
use hyper::http::request::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::connection::{Body, root_cause};
use crate::Hosts;
use crate::dial::{Reading, TlsClient, dial_with};

/// It is opened in the background, and closed when its last clone is dropped.
#[derive(Clone)]
pub(super) struct SharedConnection(Arc<State>);

struct State {
    /// The channel closes if the connection can't be made, or ends.
    sender: watch::Receiver<Option<SendRequest<Full<Bytes>>>>,
    driver: JoinHandle<Option<()>>,
    has_answered: AtomicBool,
}

impl SharedConnection {
    /// `tls` must offer the protocol `h2`.
    pub(super) fn open(hosts: Hosts, url: EtcdUrl, tls: TlsClient) -> Self {
        let (publisher, sender) = watch::channel(None);
        // A request that fails here is sent on a connection of its own, which finds the reason.
        let driver = tokio::spawn(async move {
            let stream = dial_with(&hosts, &url.host, url.port, Some(&tls), Reading::AtOnce).await;
            drop((hosts, tls));
            let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream.ok()?));
            let (sender, connection) = handshake.await.ok()?;
            publisher.send_replace(Some(sender));
            connection.await.ok()
        });
        Self(Arc::new(State {
            sender,
            driver,
            has_answered: AtomicBool::new(false),
        }))
    }

    /// True if the server is known to speak HTTP/2, and has not closed the connection.
    pub(super) fn is_working(&self) -> bool {
        let sender = self.0.sender.borrow();
        self.0.has_answered.load(Ordering::Relaxed)
            && sender.as_ref().is_some_and(|sender| !sender.is_closed())
    }

    /// Sends a request with an absolute URL, and waits for the head of the response.
    pub(super) async fn send(
        &self,
        request: Builder,
        body: Bytes,
    ) -> Result<Response<Body>, String> {
        let mut opened = self.0.sender.clone();
        let sender = opened.wait_for(Option::is_some).await.ok();
        let mut sender = sender.and_then(|it| it.clone()).ok_or("not connected")?;
        let request = request.header(USER_AGENT, "etcdha").body(Full::new(body));
        let request = request.map_err(|error| root_cause(&error))?;
        let response = sender.send_request(request).await;
        let response = response.map_err(|error| root_cause(&error))?;
        self.0.has_answered.store(true, Ordering::Relaxed);
        Ok(response.map(Body))
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.driver.abort();
    }
}
