//! Fuzzes `ClusterConfiguration` merging. Merging a configuration with itself must change nothing.

use etcdha_manifest::kubeadm::{ClusterConfiguration, InitConfig, UserConfig, objects};
use etcdha_model::{ClusterSpec, EtcdSpec, Topology};

/// What the cluster file adds to a user's configuration.
const OWN: &str = "{apiVersion: kubeadm.k8s.io/v1beta4, kind: InitConfiguration, nodeRegistration: {name: a}}
---
{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, apiServer: {certSANs: [a]}, etcd: {local: {}}}";

pub(crate) fn run(bytes: &[u8]) {
    let spec = ClusterSpec::new("a", Topology::Stacked, EtcdSpec::default());
    if let Ok(config) = UserConfig::parse(bytes).and_then(|user| InitConfig::new(&user, OWN, &spec)) {
        let _ = objects(config.text().as_bytes());
    }
    if let Ok(Some(edited)) = ClusterConfiguration::with_existing_state(crate::text(bytes)) {
        assert_eq!(ClusterConfiguration::with_existing_state(&edited), Ok(None));
    }
    if let Ok((desired, _)) = ClusterConfiguration::parse(crate::text(bytes)) {
        let mut live = desired.clone();
        if live.merge(&desired).is_ok() {
            assert!(live.changes.is_empty());
        }
    }
}
