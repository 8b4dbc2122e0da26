//! Black-box tests of the cluster file: diagnostics, round trips and the schema.

mod backup;
mod diagnostics;
mod frontend;
mod round_trip;
mod schema;
mod schema_frontend;

/// The shortest valid file.
pub(super) const GOOD: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
members:
  - {name: m1, address: 10.0.0.11}
";
