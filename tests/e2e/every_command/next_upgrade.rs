//! Finds the flags that the next `kubeadm upgrade` would change, by letting kubeadm write the manifests
//! from its ConfigMap.

use std::collections::BTreeSet;
use std::fs;

use etcdha_testbed::Host;
use serde_json::Value;

use super::open_work::OpenWork;
use crate::kubernetes::masters::Masters;

const RENDER: &str = r#"
rm -rf /root/rendered; mkdir /root/rendered; cd /root/rendered
kubectl --kubeconfig /etc/kubernetes/admin.conf --server https://$1:6443 -n kube-system \
    get configmap kubeadm-config -o 'jsonpath={.data.ClusterConfiguration}' >config
printf '\n---\napiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nlocalAPIEndpoint: {advertiseAddress: %s}\n' $1 >>config
export KUBEADM_INIT_DRYRUN_DIR=$PWD
kubeadm init phase control-plane all --config config --dry-run >/dev/null
kubeadm init phase etcd local --config config --dry-run >/dev/null
for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do
    cp $(find . -name $pod.yaml | head -n 1) $pod
done"#;

const PODS: [&str; 4] = [
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

pub(super) fn changed_flags(hosts: &Masters) -> OpenWork {
    let is_master =
        |host: &&Host| host.is_up() && host.manifest_path("kube-apiserver.yaml").exists();
    let mut changed = OpenWork::new();
    for master in hosts.bed.hosts().iter().filter(is_master) {
        let address = master.address().to_string();
        master
            .check(&["sh", "-ec", RENDER, "sh", &address])
            .unwrap();
        for pod in PODS {
            let files = [
                master.manifest_path(&format!("{pod}.yaml")),
                master.path("/root/rendered").join(pod),
            ];
            let [now, then] = files.map(|file| flags(&fs::read_to_string(file).unwrap(), &address));
            let differences = now.symmetric_difference(&then);
            changed.extend(differences.map(|it| format!("kubeadm upgrade changes {it} of {pod}")));
        }
        master.check(&["rm", "-r", "/root/rendered"]).unwrap();
    }
    changed
}

/// Leaves out what makes no difference: the order of servers, the address by which a master reaches
/// itself, and the flags that only a member without data reads.
fn flags(manifest: &str, own_address: &str) -> BTreeSet<String> {
    let pod: Value = serde_saphyr::from_str(manifest).unwrap();
    let command = pod["spec"]["containers"][0]["command"].as_array().unwrap();
    let mut flags = BTreeSet::new();
    for flag in command.iter().filter_map(Value::as_str) {
        match flag.strip_prefix("--etcd-servers=") {
            Some(list) => flags.extend(
                list.replace("127.0.0.1", own_address)
                    .split(',')
                    .map(str::to_owned),
            ),
            None if flag.starts_with("--initial-cluster") => {}
            None => drop(flags.insert(flag.to_owned())),
        }
    }
    flags
}
