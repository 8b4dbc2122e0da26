//! Signs and sends requests, and retries transient failures.

use std::time::Duration;

use etcdha_model::ObjectLocation;
use hyper::Method;
use hyper::body::Bytes;
use rusty_s3::{Bucket, UrlStyle};
use url::Url;

use super::access::S3Access;
use super::error::S3Error;
use super::retry::Retries;
use super::transport::{HttpRequest, HttpResponse, Transport};
use super::xml::with_usual_namespace;

/// How long a signature is valid. It is used immediately, but clocks differ.
pub(super) const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

/// A client for one bucket.
pub struct S3Client {
    pub(super) bucket: Bucket,
    pub(super) access: S3Access,
    transport: Transport,
}

impl std::fmt::Debug for S3Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "S3Client({})", self.bucket.name())
    }
}

/// A request that is signed again for each attempt.
pub(super) struct S3Request<'a> {
    /// The operation and its object, for errors.
    pub(super) operation: String,
    pub(super) method: Method,
    /// Returns the signed URL.
    pub(super) sign: &'a (dyn Fn() -> Url + Sync),
    /// Further headers. Those that have to be signed are also part of the URL.
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Bytes,
}

impl S3Client {
    /// Creates a client without sending a request.
    ///
    /// # Errors
    /// The CA certificates or the endpoint are invalid.
    pub fn new(access: &S3Access, bucket: &str) -> Result<Self, S3Error> {
        let unexpected = |why: String| S3Error::Unexpected {
            operation: format!("reach s3://{bucket}"),
            why,
        };
        let style = if access.has_virtual_host(bucket) {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };
        let endpoint = access.endpoint.clone();
        let name = bucket.to_owned();
        let bucket = Bucket::new(endpoint, style, name, access.region.clone())
            .map_err(|error| unexpected(error.to_string()))?;
        let proxy = access.proxy.proxy_for(bucket.base_url());
        let transport = Transport::new(&access.roots, access.timeout).map_err(unexpected)?;
        Ok(Self {
            bucket,
            transport: transport.through(proxy.map_err(unexpected)?),
            access: access.clone(),
        })
    }

    /// The full name of an object of this bucket.
    pub(super) fn object_path(&self, key: &str) -> ObjectLocation {
        ObjectLocation {
            bucket: self.bucket.name().to_owned(),
            key: key.to_owned(),
        }
    }

    pub(super) fn retries(&self) -> Retries {
        Retries::new(self.access.is_unattended)
    }

    /// Sends a request, retrying transient failures, and returns a successful response.
    pub(super) async fn send(&self, request: S3Request<'_>) -> Result<HttpResponse, S3Error> {
        let mut retries = self.retries();
        loop {
            match self.send_once(&request).await {
                Ok(response) => return Ok(response),
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    /// Sends a request once.
    pub(super) async fn send_once(&self, request: &S3Request<'_>) -> Result<HttpResponse, S3Error> {
        let message = HttpRequest {
            method: request.method.clone(),
            url: (request.sign)(),
            headers: request.headers.clone(),
            body: request.body.clone(),
        };
        let sent = self.transport.send(message).await;
        let mut response = sent.map_err(|why| self.unreachable(&request.operation, why))?;
        if response.is_success() {
            return Ok(response);
        }
        let region = response.header("x-amz-bucket-region").map(str::to_owned);
        // If the body can't be read, only the explanation is lost.
        let body = response.bytes().await.unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let refused = S3Error::refused(&request.operation, response.status, &body);
        Err(refused.in_region(region, self.bucket.region()))
    }

    /// Sends a request once, and reads the whole body.
    pub(super) async fn read_once(&self, request: &S3Request<'_>) -> Result<Vec<u8>, S3Error> {
        let bytes = self.send_once(request).await?.bytes().await;
        bytes.map_err(|why| self.unreachable(&request.operation, why))
    }

    /// Like [`S3Client::send`], but returns the body, and also asks again if that is cut short.
    pub(super) async fn read(&self, request: S3Request<'_>) -> Result<Vec<u8>, S3Error> {
        let mut retries = self.retries();
        loop {
            match self.read_once(&request).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    /// Like [`S3Client::read`], for an XML document.
    pub(super) async fn read_xml(&self, request: S3Request<'_>) -> Result<String, S3Error> {
        let bytes = self.read(request).await?;
        Ok(with_usual_namespace(&String::from_utf8_lossy(&bytes)))
    }

    pub(super) fn unreachable(&self, operation: &str, why: String) -> S3Error {
        S3Error::Unreachable {
            operation: operation.to_owned(),
            endpoint: self.access.endpoint.to_string(),
            why,
        }
    }
}
