//! The address, CA and client credentials for a kube-apiserver.

use std::fmt;
use std::time::Duration;

use etcdha_host::client_key::KeyFile;
use etcdha_host::http::request::{HttpError, HttpRequest, HttpResponse, HttpTls};
use etcdha_host::{Hosts, http};
use etcdha_model::ApiserverUrl;
use hyper::Method;
use serde_json::Value;
use zeroize::Zeroizing;

use super::error::ApiError;
use super::repeat::Repeat;

/// The trusted CA and the client's credentials. `Debug` shows neither key nor token.
#[derive(Clone)]
pub struct Credentials {
    /// The CA certificates that verify the server, PEM.
    pub ca: Vec<u8>,
    /// Client certificate and key, PEM.
    pub identity: Option<(Vec<u8>, KeyFile)>,
    /// A bearer token.
    pub token: Option<Zeroizing<String>>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl Credentials {
    /// Returns true if the client can authenticate. An anonymous client sees only health checks.
    pub fn has_identity(&self) -> bool {
        self.identity.is_some() || self.token.is_some()
    }
}

/// Everything needed to send requests to one kube-apiserver.
#[derive(Clone, Debug)]
pub struct ApiAccess {
    /// Its URL. The server's certificate is verified against this host.
    pub url: ApiserverUrl,
    /// The hosts through which it is dialled.
    pub hosts: Hosts,
    /// The trusted CA and the client's credentials.
    pub credentials: Credentials,
    /// The timeout of one request.
    pub timeout: Duration,
}

impl ApiAccess {
    /// Sends a request with the configured credentials.
    ///
    /// # Errors
    /// No complete response arrived. An error status is not an error here.
    pub(super) async fn send(&self, request: HttpRequest<'_>) -> Result<HttpResponse, HttpError> {
        let identity = self.credentials.identity.as_ref();
        let tls = HttpTls {
            ca: &self.credentials.ca,
            identity: identity.map(|(certificate, key)| (certificate.as_slice(), key)),
        };
        let request = HttpRequest {
            token: self.credentials.token.as_ref(),
            ..request
        };
        http::request::send(&self.hosts, &self.url.0, &request, Some(&tls), self.timeout).await
    }

    /// Like `send`, but treats any status other than 2xx as an error, and repeats a read whose
    /// failure may pass. A write is sent once, because it may have taken effect.
    pub(super) async fn send_checked(
        &self,
        request: HttpRequest<'_>,
    ) -> Result<HttpResponse, ApiError> {
        let request_line = format!("{} {}{}", request.method, self.url, request.path);
        let response = if request.method == Method::GET {
            self.send_repeating(request, Repeat::AnyFailure).await?
        } else {
            self.send(request).await?
        };
        match response.status {
            200..300 => Ok(response),
            _ => Err(ApiError::refused(&request_line, &response)),
        }
    }

    /// Reads an object; `None` if it does not exist.
    pub async fn object(&self, path: &str) -> Result<Option<Value>, ApiError> {
        self.document(HttpRequest::get(path)).await
    }

    /// Adds an object to a collection.
    pub async fn create(&self, path: &str, object: &Value) -> Result<(), ApiError> {
        self.change(Method::POST, path, Some(object)).await
    }

    /// Applies a merge patch. If that has `metadata.resourceVersion`, it fails with 409 for any
    /// other version of the object.
    pub async fn patch(&self, path: &str, patch: &Value) -> Result<(), ApiError> {
        self.change(Method::PATCH, path, Some(patch)).await
    }

    /// Deletes an object or a collection. Succeeds if it does not exist.
    pub async fn delete(&self, path: &str) -> Result<(), ApiError> {
        match self.change(Method::DELETE, path, None).await {
            Err(error) if error.status() == Some(404) => Ok(()),
            result => result,
        }
    }

    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(), ApiError> {
        let request = HttpRequest {
            method,
            json: body.map(Value::to_string),
            ..HttpRequest::get(path)
        };
        self.send_checked(request).await.map(drop)
    }

    /// Sends a request and parses the response; `None` if there is no such object.
    pub(super) async fn document(
        &self,
        request: HttpRequest<'_>,
    ) -> Result<Option<Value>, ApiError> {
        let path = request.path;
        match self.send_checked(request).await {
            Ok(response) => {
                serde_json::from_str(&response.body).map_err(|error| ApiError::Unreadable {
                    request: format!("GET {path}"),
                    reason: error.to_string(),
                })
            }
            Err(error) if error.status() == Some(404) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
