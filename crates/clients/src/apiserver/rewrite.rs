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
use super::error::ApiError;
use super::pages::Pages;

const METADATA: &str = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";

/// The number of requests that are under way at a time.
const PARALLEL: usize = 8;

/// Rewrites all objects of a resource, such as `secrets` or `widgets.example.com`. Returns the error for
/// the first object that could not be written, after it has tried all others.
///
/// # Errors
/// The objects can't be listed.
pub async fn rewrite_all(access: &ApiAccess, resource: &str) -> Result<Option<ApiError>, ApiError> {
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let mut root = "/api/v1".to_owned();
    if !group.is_empty() {
        let found = access
            .object(&format!("/apis/{group}"))
            .await?
            .unwrap_or_default();
        let Some(version) = found["preferredVersion"]["groupVersion"].as_str() else {
            return Ok(None);
        };
        root = format!("/apis/{version}");
    }
    let collection = format!("{root}/{plural}");
    let mut pages = Pages::new(access, &collection).of_metadata();
    let mut first_error = None;
    while let Some(objects) = pages.next_page().await? {
        for objects in objects.chunks(PARALLEL) {
            let results = join_all(
                objects
                    .iter()
                    .map(|object| rewrite(access, &root, plural, object)),
            )
            .await;
            first_error = first_error.or(results.into_iter().find_map(Result::err));
        }
    }
    Ok(first_error)
}

async fn rewrite(
    access: &ApiAccess,
    root: &str,
    plural: &str,
    object: &Value,
) -> Result<(), ApiError> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let path = match object["metadata"]["namespace"].as_str() {
        Some(namespace) => format!("{root}/namespaces/{namespace}/{plural}/{name}"),
        None => format!("{root}/{plural}/{name}"),
    };
    let request = HttpRequest {
        method: Method::PATCH,
        json: Some("{}".to_owned()),
        accept: Some(METADATA),
        ..HttpRequest::get(&path)
    };
    // An object that was deleted meanwhile is no error.
    access.document(request).await.map(drop)
}
