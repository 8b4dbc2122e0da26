//! Nouns that every other folder shares: ids, URLs, node names, versions and the cluster file.
//!
//! Nothing here does I/O and nothing here uses another folder of ours.

mod as_text;
mod counted;
mod drains;
mod duration;
mod endpoint;
mod etcd_faults;
mod hex;
mod ids;
mod key_algorithm;
mod kubernetes_version;
mod lint_severity;
mod metrics;
mod node_name;
mod remote_key;
mod rules;
mod sha256;
mod shell_word;
mod size;
mod snapshot_place;
mod spec;
mod subnets;
mod text;
mod urls;
mod version;
mod virtual_service;

use as_text::{serde_as_text, serialize_as_text};

pub(crate) use rules::rules;

pub use counted::counted;
pub use drains::{Drains, DrainsError};
pub use duration::{DurationError, parse_duration};
pub use endpoint::{Endpoint, EndpointError};
pub use etcd_faults::{
    Concern, ETCD_FAULTS, EtcdFault, FORGOTTEN_PROMOTIONS, HEALS_PROMOTIONS,
    NO_ADDITION_WITH_ONE_DOWN, Span, UPDATE_PROMOTES,
};
pub use hex::hex;
pub use ids::{ClusterId, MemberId, Revision};
pub use key_algorithm::{KeyAlgorithm, KeyAlgorithmError};
pub use kubernetes_version::{KubernetesVersion, KubernetesVersionError};
pub use lint_severity::LintSeverity;
pub use metrics::{
    Metric, MetricFamily, MetricKind, Readings, Sample, render as render_metrics, render_families,
};
pub use node_name::{NodeName, NodeNameError};
pub use remote_key::{RemoteKey, replace_private_keys};
pub use sha256::Sha256;
pub use shell_word::shell_word;
pub use size::bytes;
pub use snapshot_place::{ObjectPlace, PlaceError, SnapshotPlace};
pub use spec::{
    ApiserverSpec, CaFiles, Checked, CheckedFrontend, ClusterSpec, DEFAULT_VIP, DEFAULT_VIP6,
    EtcdSpec, ExtraArg, Frontend, FrontendSpec, KubernetesSpec, MemberSpec, Mistake,
    NetworkingSpec, PkiLayout, PkiSpec, Position, Probe, ProbeTrust, ProxyMode, ProxySpec,
    ResourceList, Resources, Role, ServiceSpec, Severity, SpecError, SshSpec, Topology,
    is_ssh_destination, node_path, tagged_release,
};
pub use subnets::{Subnets, SubnetsError};
pub use text::{NoText, text_of};
pub use urls::{
    ApiserverUrl, ClientUrl, EtcdUrl, Host, PeerUrl, Scheme, UrlError, without_password,
};
pub use version::{EtcdVersion, VersionError};
pub use virtual_service::{
    Forward, Persistence, PlaneChoice, RealServer, Scheduler, SchedulerFlags, ServiceKey, Settings,
    VirtualService,
};
