//! Whether the snapshot schedule has to follow a change of the members.

use etcdha_host::parallel_map;
use etcdha_model::request::SnapshotRequest;

use crate::Cluster;
use crate::collect::schedules::has_schedule;
use crate::hosts::identity;

/// Returns what to do if one of the `added` members has no schedule, and the cluster should have one.
/// A host that can't be read is left out, because `status` reports it.
pub fn advice(spec: &Cluster, added: &[String]) -> Option<String> {
    if added.is_empty() {
        return None;
    }
    let nodes = identity::reachable(spec, spec.etcd_members());
    let found = parallel_map(&nodes, |node| {
        let member = spec.member(&node.name)?;
        let is_named = |name: &String| name == node.name.as_str() || name == member.etcd_name();
        Some((added.iter().any(is_named), has_schedule(node).ok()?))
    });
    let found: Vec<_> = found.into_iter().flatten().collect();
    if !found.contains(&(true, false)) {
        return None;
    }
    if spec.backup.is_some() {
        return Some(format!(
            "let the backups follow the members: {}",
            SnapshotRequest::InstallSchedule { is_declared: true }
        ));
    }
    found.contains(&(false, true)).then_some(format!(
        "a new member has no snapshot schedule, so run your {} again",
        SnapshotRequest::InstallSchedule { is_declared: true }
    ))
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;
    use etcdha_model::ClusterSpec;

    use super::*;

    #[test]
    fn a_new_member_is_advised_a_schedule_only_if_the_cluster_has_or_declares_one() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for root in &roots {
            files::ensure_dir(root.path().join("etc"), 0o755).unwrap();
        }
        let advice_with = |more: &str| {
            let text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                 etcd: {{version: 3.5.30}}\nmembers:\n\
                 - {{name: m1, address: 203.0.113.1, root: {}}}\n\
                 - {{name: m2, address: 203.0.113.2, root: {}}}\n{more}",
                roots[0].path().display(),
                roots[1].path().display()
            );
            let spec: Cluster = ClusterSpec::parse(&text).unwrap().spec.into();
            advice(&spec, &["m2".to_owned()]).unwrap_or_default()
        };
        let install = |index: usize| {
            let manifests = roots[index].path().join("etc/kubernetes/manifests");
            files::ensure_dir(&manifests, 0o755).unwrap();
            files::write_new(manifests.join("etcdha-snapshot.yaml"), b"", 0o600).unwrap();
        };
        let declared = "backup: {location: /var/backups/etcd}\n";
        assert_eq!(advice_with(""), "");
        assert!(advice_with(declared).starts_with("let the backups follow"));
        install(0);
        assert!(advice_with("").contains("install again"));
        install(1);
        assert_eq!(advice_with(declared), "");
    }
}
