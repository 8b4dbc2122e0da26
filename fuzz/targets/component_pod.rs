//! Fuzzes the comparison of control plane pods. A pod never differs from itself.

use std::path::Path;

use etcdha_manifest::kubeadm::component::{Component, ComponentPod, HostChange};

const STOCK: &[u8] = include_bytes!("../../tests/data/control-plane/kube-apiserver.yaml");

pub(crate) fn run(bytes: &[u8]) {
    let parse = |bytes| ComponentPod::parse(Component::Apiserver, bytes);
    let (Ok(pod), Ok(stock)) = (parse(bytes), parse(STOCK)) else {
        return;
    };
    assert!(pod.differences(&pod).is_empty());
    pod.named_files(Path::new("/etc/kubernetes/pki"));
    let change = HostChange {
        old_name: "m2",
        new_name: "m3",
        old_addresses: &[[10, 0, 0, 12].into()],
        new_addresses: &[[10, 0, 0, 13].into()],
        other_addresses: &[],
        direct_hosts: &[],
    };
    if let Ok(wanted) = pod.adapted(&change, &stock) {
        wanted.differences(&stock);
        wanted.patch(&stock);
    }
}
