//! Writes whole objects of any kind, and reads their metadata.

use etcdha_host::http::request::HttpRequest;
use etcdha_model::kubernetes::ObjectBody;
use hyper::Method;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::pages::Pages;
use super::rewrite::METADATA;

/// An apiserver takes objects of 3 MiB, whose JSON can be larger.
const MAX_OBJECT_BYTES: usize = 8 << 20;

/// What a request does with an object.
#[derive(Clone)]
pub enum ObjectRequest {
    Read,
    Create(ObjectBody),
    Replace(ObjectBody),
    Patch(Value),
}

impl ApiAccess {
    /// Sends a request, and returns the object as it is afterwards.
    pub async fn whole_object(
        &self,
        path: &str,
        request: ObjectRequest,
    ) -> Result<Value, ApiError> {
        self.request_object(path, request, None).await
    }

    /// Like [`Self::whole_object`], but it returns only the object's metadata.
    pub async fn metadata(&self, path: &str, request: ObjectRequest) -> Result<Value, ApiError> {
        let object = self.request_object(path, request, Some(METADATA)).await?;
        Ok(object["metadata"].clone())
    }

    /// Lists a collection, and keeps what `keep` makes of each object's metadata.
    pub async fn list_metadata<T>(
        &self,
        path: &str,
        keep: impl Fn(&Value) -> T,
    ) -> Result<Vec<T>, ApiError> {
        let pages = Pages::new(self, path).of_metadata();
        pages.collect(|object| keep(&object["metadata"])).await
    }

    async fn request_object(
        &self,
        path: &str,
        request: ObjectRequest,
        accept: Option<&str>,
    ) -> Result<Value, ApiError> {
        let (method, body) = match request {
            ObjectRequest::Read => (Method::GET, None),
            ObjectRequest::Create(body) => (Method::POST, Some(body)),
            ObjectRequest::Replace(body) => (Method::PUT, Some(body)),
            ObjectRequest::Patch(patch) => {
                (Method::PATCH, Some(ObjectBody::Json(patch.to_string())))
            }
        };
        let mut request = HttpRequest {
            method,
            accept: accept.or(Some("application/json")),
            max_body: MAX_OBJECT_BYTES,
            ..HttpRequest::get(path)
        };
        match body {
            Some(ObjectBody::Protobuf(bytes)) => request.protobuf = Some(bytes),
            Some(ObjectBody::Json(text)) => request.json = Some(text),
            None => {}
        }
        let response = self.send_checked(request).await?;
        serde_json::from_str(&response.body).map_err(|error| ApiError::Unreadable {
            request: path.to_owned(),
            reason: error.to_string(),
        })
    }
}
