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
use super::nodes::items;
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
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let Some(root) = root_of(access, group, plural).await? else {
        return Ok(None);
    };
    let collection = format!("{root}/{plural}");
    let mut pages = Pages::new(access, &collection).of_metadata();
    let mut first_error = None;
    let rewrite = async |object: &Value| {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let path = match object["metadata"]["namespace"].as_str() {
            Some(namespace) => format!("{root}/namespaces/{namespace}/{plural}/{name}"),
            None => format!("{collection}/{name}"),
        };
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

/// Returns the path of a version that serves the resource. A group's preferred version need not have
/// all of its resources.
async fn root_of(
    access: &ApiAccess,
    group: &str,
    plural: &str,
) -> Result<Option<String>, ApiError> {
    if group.is_empty() {
        return Ok(Some("/api/v1".to_owned()));
    }
    let found = access.object(&format!("/apis/{group}")).await?;
    for version in items(&found.unwrap_or_default()["versions"]) {
        let name = version["groupVersion"].as_str().unwrap_or_default();
        let root = format!("/apis/{name}");
        let served = access.object(&root).await?.unwrap_or_default();
        if items(&served["resources"]).any(|it| it["name"] == plural) {
            return Ok(Some(root));
        }
    }
    Ok(None)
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
