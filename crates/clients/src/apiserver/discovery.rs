//! Asks an apiserver which resources it serves.

use etcdha_model::kubernetes::ApiResource;
use futures_util::future::join_all;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::items;

/// Returns the resources of one version of a group, such as `apps/v1`. It has none if it is not served.
pub async fn resources_of(
    access: &ApiAccess,
    api_version: &str,
) -> Result<Vec<ApiResource>, ApiError> {
    let served = access.object(&ApiResource::root(api_version)).await?;
    let served = &served.unwrap_or_default()["resources"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let resources = items(served).map(|resource| {
        let (plural, kind) = (text(&resource["name"]), text(&resource["kind"]));
        let short_names = items(&resource["shortNames"]).map(text);
        ApiResource {
            api_version: api_version.to_owned(),
            other_names: short_names.chain([kind.to_lowercase()]).collect(),
            is_namespaced: resource["namespaced"] == true,
            has_status: items(served).any(|it| it["name"] == format!("{plural}/status")),
            kind,
            plural,
        }
    });
    Ok(resources.filter(|it| !it.plural.contains('/')).collect())
}

/// Finds the resource that kubectl would take a name for, such as `deploy` or `widgets.example.com`.
///
/// # Errors
/// It was not found, and some group has not answered.
pub async fn find_resource(
    access: &ApiAccess,
    name: &str,
) -> Result<Option<ApiResource>, ApiError> {
    let name = name.to_lowercase();
    let (name, group) = name
        .split_once('.')
        .map_or((&*name, None), |(name, group)| (name, Some(group)));
    let is_wanted = |own: &str| group.is_none_or(|group| group == own);
    let listed = access.object("/apis").await?.unwrap_or_default();
    // The groups come in the order of their priority, and so do the versions of each.
    let groups = items(&listed["groups"]).filter(|it| it["name"].as_str().is_some_and(is_wanted));
    let versions = groups.flat_map(|it| items(&it["versions"]));
    let versions = versions.filter_map(|it| it["groupVersion"].as_str());
    let versions = is_wanted("").then_some("v1").into_iter().chain(versions);
    let answers = join_all(versions.map(|version| resources_of(access, version))).await;
    let is_named =
        |it: &&ApiResource| it.plural == name || it.other_names.iter().any(|own| own == name);
    match answers.iter().flatten().flatten().find(is_named) {
        Some(found) => Ok(Some(found.clone())),
        None => answers
            .into_iter()
            .find_map(Result::err)
            .map_or(Ok(None), Err),
    }
}
