//! Checks that a quote from a pod's log or the kubelet's journal is always one short line.

use etcdha_host::node::pod_log::{MAX_QUOTE_CHARS, start_time, kubelet_reason, reason, rejected_peer, service_failure};

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let _ = start_time(text);
    let _ = rejected_peer(text);
    let of_pod = reason(text).map(|reason| reason.text);
    let of_kubelet = kubelet_reason(text, "etcd", "etcd.yaml");
    for quoted in of_pod.into_iter().chain(of_kubelet).chain(service_failure(text)) {
        assert!(quoted.chars().count() <= MAX_QUOTE_CHARS && !quoted.contains(char::is_control));
    }
}
