//! Checks that no metrics, log or configuration of kube-proxy causes a panic.

use etcdha_clients::apiserver::{KubeProxy, ProxySync};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    assert!(!KubeProxy::metrics_address(text).ip().is_unspecified());
    let _ = ProxySync::from_metrics(text).with_log(text);
    let _ = ProxySync::Unknown(String::new()).with_log(text);
}
