//! Downloads a file over HTTP or HTTPS, directly from this machine.

use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;
use std::time::Duration;

use hyper::Method;
use hyper::body::Bytes;
use url::{Position, Url};

use crate::s3::transport::{HttpRequest, HttpResponse, Transport};
use crate::s3::{AccessError, roots};

/// Timeout for connecting, and for each part of the response.
const TIMEOUT: Duration = Duration::from_secs(30);

const MAX_REDIRECTS: usize = 10;

/// An `http` or `https` URL. It is shown without its query, which may hold a signature.
#[derive(Clone, PartialEq, Eq)]
pub struct DownloadUrl(Url);

impl FromStr for DownloadUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).map_err(|error| error.to_string())?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err("expected a URL that begins with http:// or https://".to_owned());
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err("expected no user and no password in the URL".to_owned());
        }
        Ok(Self(url))
    }
}

impl fmt::Display for DownloadUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0[..Position::AfterPath])
    }
}

impl fmt::Debug for DownloadUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Writes the file at `url` to `output`. `progress` gets the bytes so far, and their total, which
/// is 0 if the server does not tell it.
///
/// # Errors
/// The server does not send the whole file, or `output` can't be written.
pub async fn download(
    url: &DownloadUrl,
    output: &mut impl Write,
    progress: &dyn Fn(u64, u64),
) -> io::Result<()> {
    let mut response = follow(url.0.clone()).await.map_err(io::Error::other)?;
    let total = response.header("content-length");
    let (mut done, total) = (0, total.and_then(|it| it.parse().ok()).unwrap_or(0));
    while let Some(chunk) = response.chunk().await.map_err(io::Error::other)? {
        output.write_all(&chunk)?;
        done += chunk.len() as u64;
        progress(done, total);
    }
    Ok(())
}

async fn follow(mut url: Url) -> Result<HttpResponse, String> {
    for _ in 0..=MAX_REDIRECTS {
        let response = get(url.clone()).await?;
        let location = match (response.status, response.header("location")) {
            (200, _) => return Ok(response),
            (301..=303 | 307 | 308, Some(location)) => url.join(location),
            (status, _) => return Err(format!("the server answered {status}, expected 200")),
        };
        let next = location.map_err(|error| format!("invalid redirect: {error}"))?;
        if next.scheme() != "https" && next.scheme() != url.scheme() {
            let (from, to) = (url.scheme(), next.scheme());
            return Err(format!("the server redirects from {from} to {to}"));
        }
        url = next;
    }
    Err(format!("more than {MAX_REDIRECTS} redirects"))
}

async fn get(url: Url) -> Result<HttpResponse, String> {
    let roots = (url.scheme() == "https").then(|| roots(None)).transpose();
    let roots = roots.map_err(|error| match error {
        AccessError::NoRoots(_) => "no CA certificates: name their file in SSL_CERT_FILE".into(),
        error => error.to_string(),
    })?;
    let request = HttpRequest {
        method: Method::GET,
        url,
        headers: Vec::new(),
        body: Bytes::new(),
    };
    let transport = Transport::new(&roots.unwrap_or_default(), TIMEOUT)?;
    transport.send(request).await
}
