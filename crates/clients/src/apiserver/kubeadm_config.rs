//! The ConfigMap from which `kubeadm join` and `kubeadm upgrade` write a node's manifests.

use etcdha_host::http::request::HttpRequest;
use hyper::Method;
use serde_json::Value;

use super::access::ApiAccess;
use super::error::ApiError;

const PATH: &str = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
const FIELD: &str = "/data/ClusterConfiguration";

/// The object as it was read.
#[derive(Clone, Debug)]
pub struct KubeadmConfigMap(Value);

impl KubeadmConfigMap {
    /// Reads it; `None` in a cluster that kubeadm did not create.
    pub async fn read(access: &ApiAccess) -> Result<Option<Self>, ApiError> {
        Ok(access.object(PATH).await?.map(Self))
    }

    /// Its ClusterConfiguration.
    pub fn text(&self) -> &str {
        self.0
            .pointer(FIELD)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    /// Replaces the ClusterConfiguration. Fails if the object has changed since it was read.
    pub async fn replace(mut self, access: &ApiAccess, text: &str) -> Result<(), ApiError> {
        if let Some(field) = self.0.pointer_mut(FIELD) {
            *field = text.into();
        }
        let request = HttpRequest {
            method: Method::PUT,
            json: Some(self.0.to_string()),
            ..HttpRequest::get(PATH)
        };
        access.send_checked(request).await.map(drop)
    }
}
