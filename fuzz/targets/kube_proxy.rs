//! Checks that no metrics, log or configuration of kube-proxy causes a panic.

use etcdha_clients::apiserver::{sync_in_metrics, sync_with_log};
use etcdha_clients::apiserver::KubeProxy;
use etcdha_model::kubernetes::ProxySync;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    assert!(!KubeProxy::metrics_address(text).ip().is_unspecified());
    let _ = sync_with_log(sync_in_metrics(text), text);
    let _ = sync_with_log(ProxySync::Unknown(String::new()), text);
}
