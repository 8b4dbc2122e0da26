//! Fuzzes `ClusterConfiguration` merging. Merging a configuration with itself must change nothing.

use etcdha_manifest::kubeadm::ClusterConfiguration;

pub(crate) fn run(bytes: &[u8]) {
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
