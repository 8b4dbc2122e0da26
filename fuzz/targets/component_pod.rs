//! Fuzzes the comparison of control plane pods. A pod never differs from itself.

use std::path::Path;

use etcdha_host::named_paths;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, HostChange};

const STOCK: &[u8] = include_bytes!("../../tests/data/control-plane/kube-apiserver.yaml");

pub(crate) fn run(bytes: &[u8]) {
    let parse = |bytes| ComponentPod::parse(Component::Apiserver, bytes);
    let pki = Path::new("/etc/kubernetes/pki");
    let stock = parse(STOCK).expect("the stock manifest is valid");
    for path in named_paths::in_text(&String::from_utf8_lossy(bytes)) {
        stock.file_named_in(pki, &path, pki);
    }
    let Ok(pod) = parse(bytes) else {
        return;
    };
    assert!(pod.differences(&pod).is_empty());
    pod.named_files(pki);
    let change = HostChange {
        old_name: "m2",
        new_name: "m3",
        old_addresses: &[[10, 0, 0, 12].into()],
        new_addresses: &[[10, 0, 0, 13].into()],
        other_addresses: &[],
        direct_hosts: &[],
        is_stacked: true,
is_successor: false,
    };
    if let Ok(wanted) = pod.adapted(&change, &stock) {
        wanted.differences(&stock);
        wanted.patch(&stock);
    }
}
