//! Sends HTTP/1.1 requests. The request body is held in memory; the response body is streamed.
//!
//! Only reads share connections, because they can be sent again if the server has closed one.
//!
//! Invariant: nothing waits forever. Connecting, the response head and each chunk of the body have
//! a timeout.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use etcdha_host::dial::{Stream, over_tls};
use etcdha_host::http::{Body, Connection};
use etcdha_host::locked;
use hyper::body::Bytes;
use hyper::{HeaderMap, Method, Request};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use url::{Position, Url};

use super::proxy::Proxy;
use super::trust;

/// The largest response that is read into memory. A page of a thousand names is 400 KiB.
const MAX_TEXT: usize = 8 << 20;

/// The slowest upload rate that the timeout allows for, in bytes per second.
const MIN_UPLOAD_RATE: u64 = 64 << 10;

/// How long a connection is kept without a request. A firewall may forget it without a word.
const MAX_IDLE: Duration = Duration::from_secs(5);

/// The connections that wait for a request, each with the end of its last one.
type Idle = Arc<Mutex<Vec<(Connection, Instant)>>>;

/// Sends requests to one server.
pub(crate) struct Transport {
    idle: Idle,
    tls: Option<Arc<ClientConfig>>,
    proxy: Option<Proxy>,
    io_timeout: Duration,
}

/// A request.
pub(crate) struct HttpRequest {
    pub(crate) method: Method,
    /// The signed URL. It grants access, so it is never shown.
    pub(crate) url: Url,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Bytes,
}

/// A response whose body has not been read yet.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    body: Body,
    /// Closes when the response is dropped, so that a cancelled request can't arrive later as a
    /// part of an upload that has been removed.
    connection: Option<Connection>,
    /// Where the connection goes instead, once the body of a read has ended.
    idle: Option<Idle>,
    io_timeout: Duration,
}

impl Transport {
    /// Prepares requests; `roots` are CA certificates (PEM), needed for https.
    pub(crate) fn new(roots: &[u8], io_timeout: Duration) -> Result<Self, String> {
        let tls = match roots {
            [] => None,
            ca => Some(Arc::new(trust::config(ca)?)),
        };
        Ok(Self {
            idle: Idle::default(),
            tls,
            proxy: None,
            io_timeout,
        })
    }

    /// Sends all requests through this proxy, if there is one.
    pub(super) fn through(self, proxy: Option<Proxy>) -> Self {
        Self { proxy, ..self }
    }

    /// Sends a request and waits for the response head.
    ///
    /// # Errors
    /// Why there is no response.
    pub(crate) async fn send(&self, message: HttpRequest) -> Result<HttpResponse, String> {
        if message.method == Method::GET
            && let Some(connection) = self.take_idle()
            && let Ok(response) = self.exchange(connection, &message).await
        {
            return Ok(response);
        }
        let (url, stream) = (&message.url, self.connect(&message.url).await?);
        let authority = url[Position::BeforeHost..Position::AfterPort].to_owned();
        let connection = Connection::over(stream, authority).await?;
        self.exchange(connection, &message).await
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = locked(&self.idle);
        idle.retain(|(_, since)| since.elapsed() < MAX_IDLE);
        idle.pop().map(|(connection, _)| connection)
    }

    async fn connect(&self, url: &Url) -> Result<Stream, String> {
        let host = url.host_str().unwrap_or_default().to_owned();
        let port = url.port_or_known_default().unwrap_or(443);
        // In a URL, an IPv6 address is in brackets.
        let name = host
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        let stream = match &self.proxy {
            Some(proxy) => {
                let authority = format!("{host}:{port}");
                let connected = timeout(self.io_timeout, proxy.tunnel(&authority)).await;
                connected.map_err(|_| proxy.describe(&self.timeout_message()))??
            }
            None => {
                let connecting = TcpStream::connect((name.as_str(), port));
                let connected = timeout(self.io_timeout, connecting).await;
                let connected = connected.map_err(|_| self.timeout_message())?;
                connected.map_err(|error| error.to_string())?
            }
        };
        // Requests are written in full, so Nagle's algorithm would only add delay.
        let _ = stream.set_nodelay(true);
        match (url.scheme(), &self.tls) {
            ("http", _) => Ok(Box::new(stream)),
            (_, None) => Err("no CA to verify it with".to_owned()),
            (_, Some(tls)) => {
                let name = ServerName::try_from(name).map_err(|error| error.to_string())?;
                let connecting = over_tls(Box::new(stream), name, tls.clone());
                let stream = match timeout(self.io_timeout, connecting).await {
                    Ok(connected) => connected.map_err(|error| error.to_string())?,
                    Err(_) => return Err(self.timeout_message()),
                };
                Ok(Box::new(stream))
            }
        }
    }

    fn timeout_message(&self) -> String {
        format!("no answer within {:?}", self.io_timeout)
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        message: &HttpRequest,
    ) -> Result<HttpResponse, String> {
        let (url, is_read) = (&message.url, message.method == Method::GET);
        // hyper leaves the length of an empty body out, and Google's store refuses such a POST.
        let needs_length = message.body.is_empty() && message.method == Method::POST;
        let mut head = Request::builder()
            .method(&message.method)
            .uri(&url[Position::BeforePath..Position::AfterQuery]);
        if !is_read {
            head = head.header(hyper::header::CONNECTION, "close");
        }
        if needs_length {
            head = head.header(hyper::header::CONTENT_LENGTH, 0);
        }
        for (name, value) in &message.headers {
            head = head.header(*name, value);
        }
        let sending = Duration::from_secs(message.body.len() as u64 / MIN_UPLOAD_RATE);
        let io_timeout = self.io_timeout + sending;
        let sent = timeout(io_timeout, connection.send(head, message.body.clone())).await;
        let response = sent.map_err(|_| format!("no answer within {io_timeout:?}"))??;
        let (head, body) = response.into_parts();
        Ok(HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            body,
            connection: Some(connection),
            idle: is_read.then(|| Arc::clone(&self.idle)),
            io_timeout: self.io_timeout,
        })
    }
}

impl HttpResponse {
    /// True for 2xx.
    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// A header's text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// Reads the next chunk of the body; `None` at its end.
    ///
    /// # Errors
    /// The connection closed early or timed out.
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>, String> {
        let chunk = timeout(self.io_timeout, self.body.chunk()).await;
        let chunk = chunk.map_err(|_| format!("no data received for {:?}", self.io_timeout))??;
        if let (None, Some(idle)) = (&chunk, &self.idle) {
            locked(idle).extend(self.connection.take().map(|it| (it, Instant::now())));
        }
        Ok(chunk)
    }

    /// The whole body.
    ///
    /// # Errors
    /// As [`HttpResponse::chunk`], or the body exceeds `MAX_TEXT` bytes.
    pub(crate) async fn bytes(&mut self) -> Result<Vec<u8>, String> {
        let mut all = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if all.len() + chunk.len() > MAX_TEXT {
                return Err(format!("the answer has more than {MAX_TEXT} bytes"));
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all)
    }
}
