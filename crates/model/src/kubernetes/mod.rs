//! What Kubernetes has answered, as plain values. The crate `clients` makes them.

mod config_map;
mod dns;
mod extensions;
mod health;
mod names;
mod node;
mod pod;
mod process;

pub use config_map::{PUBLISHED_CAS, PublishedCa, config_map_path};
pub use dns::{ClusterDns, DEPLOYMENTS, DnsDeployment};
pub use extensions::{AggregatedApi, TriedWrite, Webhook};
pub use health::{ComponentHealth, ProbeResult, ProxySync};
pub use names::{ApiResource, ObjectBody, ObjectId};
pub use node::{ListedNode, NodeCondition, NodeRemoval, NodeState};
pub use pod::{FailingPod, PODS, Pod, PodFault};
pub use process::{EtcdFlags, ProcessIdentity};
