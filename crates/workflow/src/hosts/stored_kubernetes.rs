//! Reads Kubernetes' objects from etcd's database, for the times when no apiserver can be asked.

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::StoredKubernetes;

use crate::Cluster;

/// Returns what the first member with a readable database of Kubernetes has.
pub(crate) fn read(spec: &Cluster) -> Option<StoredKubernetes> {
    super::identity::reachable(spec, spec.etcd_members())
        .iter()
        .find_map(|node| {
            let database = spec.data_dir(&node.name).join(DATABASE);
            let stored = etcdha_engine::stored_kubernetes(node, &database);
            let stored =
                stored.inspect_err(|error| tracing::debug!(%error, "a database was not read"));
            stored.ok()?.filter(|it| *it != StoredKubernetes::default())
        })
}
