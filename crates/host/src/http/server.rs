//! A minimal HTTP/1.1 server for monitoring on this host: no TLS, no state, and only the request's
//! path is read.
//!
//! Invariant: browsers neither cache a response nor sniff its content type.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Limit on concurrent connections; further ones wait.
const MAX_CONNECTIONS: usize = 16;

/// The Content Security Policy of everything but HTML.
const DENY_ALL_POLICY: &str = "default-src 'none'; frame-ancestors 'none'";

/// Longest lifetime of a connection.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the content for a path; `None` for 404.
pub type Handler = dyn Fn(&str) -> Option<Content> + Send + Sync;

/// A response body and its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// The content type.
    pub kind: ContentKind,
    /// True for status 200, false for 503.
    pub is_healthy: bool,
    pub body: String,
}

/// The content type of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentKind {
    /// Prometheus' exposition format 0.0.4, or any other plain text.
    Plain,
    Json,
    /// An HTML page with its Content Security Policy (level 3).
    Html {
        policy: &'static str,
    },
}

impl From<String> for Content {
    fn from(body: String) -> Self {
        Self {
            kind: ContentKind::Plain,
            is_healthy: true,
            body,
        }
    }
}

/// Listens on an address.
///
/// # Errors
/// The address is in use, or does not belong to this host.
pub async fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    TcpListener::bind(address).await
}

/// Serves requests until the future is dropped.
pub async fn serve(listener: TcpListener, handler: Arc<Handler>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else {
            return;
        };
        let Ok((stream, _)) = listener.accept().await else {
            // For instance too many open files, which may be temporary.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let handler = handler.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| {
                let response = respond(&request, &*handler);
                async move { Ok::<_, Infallible>(response) }
            });
            let connection = http1::Builder::new()
                .keep_alive(false)
                .serve_connection(TokioIo::new(stream), service);
            // A bad request gets no response and is not reported.
            let _ = timeout(TIMEOUT, connection).await;
            drop(permit);
        });
    }
}

fn respond(request: &Request<Incoming>, handler: &Handler) -> Response<Full<Bytes>> {
    let found = match *request.method() {
        Method::GET | Method::HEAD => handler(request.uri().path()).ok_or(StatusCode::NOT_FOUND),
        _ => Err(StatusCode::METHOD_NOT_ALLOWED),
    };
    let (status, text) = match found {
        Ok(text) if text.is_healthy => (StatusCode::OK, text),
        Ok(text) => (StatusCode::SERVICE_UNAVAILABLE, text),
        Err(status) => (status, format!("{status}\n").into()),
    };
    let (kind, policy) = match text.kind {
        ContentKind::Plain => ("text/plain; version=0.0.4; charset=utf-8", DENY_ALL_POLICY),
        ContentKind::Json => ("application/json", DENY_ALL_POLICY),
        ContentKind::Html { policy } => ("text/html; charset=utf-8", policy),
    };
    let mut response = Response::new(Full::new(Bytes::from(text.body)));
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    for (name, value) in headers {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http;

    #[tokio::test]
    async fn a_known_path_is_served_and_others_are_not_found() {
        let listener = listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let url = url.parse().unwrap();
        let handler = |path: &str| (path == "/metrics").then(|| "up 1\n".to_owned().into());
        tokio::spawn(serve(listener, Arc::new(handler)));
        let timeout = Duration::from_secs(5);
        let found = http::request::get(&crate::Hosts::default(), &url, "/metrics", None, timeout)
            .await
            .unwrap();
        assert_eq!((found.status, found.body.as_str()), (200, "up 1\n"));
        let none = http::request::get(&crate::Hosts::default(), &url, "/secrets", None, timeout)
            .await
            .unwrap();
        assert_eq!(none.status, 404);
    }
}
