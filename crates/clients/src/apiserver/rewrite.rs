//! Has an apiserver store objects again, so that they get its present encryption key.
//!
//! An empty patch is enough: the apiserver writes an unchanged object if it has read it with another key
//! than its first (`GuaranteedUpdate` in `apiserver/pkg/storage/etcd3`). Such a patch conflicts with no
//! other writer, and the objects' contents are never sent.

use etcdha_host::http::request::HttpRequest;
use futures_util::future::join_all;
use hyper::Method;
use serde_json::Value;

use super::access::ApiAccess;
use super::discovery::find_resource;
use super::error::ApiError;
use super::pages::Pages;

pub(super) const METADATA: &str = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";

/// The number of requests that are under way at a time.
const PARALLEL: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writing {
    Stored,
    /// The object passes through conversion and admission, and is not stored.
    DryRun,
}

/// Rewrites all objects of a resource, such as `secrets` or `widgets.example.com`. Returns the error for
/// the first object that could not be written, after it has tried all others.
///
/// # Errors
/// The objects can't be listed.
pub async fn rewrite_all(
    access: &ApiAccess,
    resource: &str,
    writing: Writing,
) -> Result<Option<ApiError>, ApiError> {
    // With its dot, a name without a group means only the core group.
    let name = if resource.contains('.') {
        resource.to_owned()
    } else {
        format!("{resource}.")
    };
    let Some(resource) = find_resource(access, &name).await? else {
        return Ok(None);
    };
    let collection = resource.collection("");
    let mut pages = Pages::new(access, &collection).of_metadata();
    let mut first_error = None;
    let rewrite = async |object: &Value| {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
        let path = format!("{}/{name}", resource.collection(namespace));
        rewrite_object(access, &path, writing).await
    };
    while let Some(objects) = pages.next_page().await? {
        for objects in objects.chunks(PARALLEL) {
            let results = join_all(objects.iter().map(&rewrite)).await;
            first_error = first_error.or(results.into_iter().find_map(Result::err));
        }
    }
    Ok(first_error)
}

/// Rewrites one object. It is no error if that does not exist.
pub async fn rewrite_object(
    access: &ApiAccess,
    path: &str,
    writing: Writing,
) -> Result<(), ApiError> {
    let path = match writing {
        Writing::Stored => path.to_owned(),
        Writing::DryRun => format!("{path}?dryRun=All"),
    };
    let request = HttpRequest {
        method: Method::PATCH,
        json: Some("{}".to_owned()),
        accept: Some(METADATA),
        ..HttpRequest::get(&path)
    };
    access.document(request).await.map(drop)
}
