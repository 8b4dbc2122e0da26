//! Reads the CAs that the ConfigMap `cluster-info` gives to joining nodes.

use etcdha_inventory::control_plane::ConfigMap;
use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::ApiClient;
use etcdha_steps::certificate_file::{Chain, chains};

use crate::apiserver::api::Api;
use crate::maintenance::RollingRequest;

/// Returns `None` if the cluster has no such ConfigMap, or if there is no kubeconfig to ask with.
///
/// # Errors
/// Why it can't be read.
pub(super) async fn read_authorities(request: &RollingRequest) -> Result<Option<Chain>, String> {
    let find = |kubeconfig| Api::find(&request.spec, kubeconfig, ApiClient::TIMEOUT);
    // The step that edits the ConfigMap prefers a master's own kubeconfig, too.
    let api = match (find(None)?, request.kubeconfig.as_deref()) {
        (None, named @ Some(_)) => find(named)?,
        (api, _) => api,
    };
    let Some(api) = api else {
        return Ok(None);
    };
    let [namespace, name, key] = ConfigMap::ClusterInfo.location();
    let path = &config_map_path(namespace, name);
    let found = api
        .query(|access| async move { access.object(path).await })
        .await?
        .unwrap_or_default();
    let text = found["data"][key].as_str();
    text.map(|text| Ok(chains(text.as_bytes())?.concat()))
        .transpose()
}
