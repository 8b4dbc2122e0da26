//! Types shared by all other crates: ids, URLs, node names, versions and the cluster file.
//!
//! This crate does no I/O.

mod as_text;
mod cadence;
mod compression;
mod counted;
mod drains;
mod duration;
mod endpoint;
pub mod etcd;
mod etcd_faults;
mod explanation;
mod file_text;
mod finding;
mod fix;
mod hex;
pub mod host;
mod html;
mod ids;
mod key_algorithm;
pub mod kubernetes;
mod kubernetes_version;
mod metrics;
mod no_proxy;
mod node_name;
mod refusal;
mod refusal_id;
mod remote_key;
pub mod request;
mod rules;
mod secrets;
mod sha256;
mod shell_word;
mod size;
mod snapshot_location;
mod spec;
mod ssh_destination;
mod subnets;
pub mod systemd;
mod text;
mod urls;
mod version;
mod virtual_service;
pub mod yaml;

use as_text::{serde_as_text, serialize_as_text};
pub use cadence::{Cadence, CadenceError};
pub use compression::{Compression, CompressionError};
pub use counted::{counted, some_of};
pub use drains::{Drains, DrainsError, without_drained};
pub use duration::{DurationError, minutes_meant_as_months, parse_duration};
pub use endpoint::{Endpoint, EndpointError};
pub use etcd_faults::{
    ETCD_FAULTS, EtcdFault, FORGOTTEN_PROMOTIONS, FaultScope, KILLED_WHILE_DEFRAGMENTING,
    NO_ADDITION_WITH_ONE_DOWN, PROMOTION_REPAIR_RELEASE, PatchRange, UPDATE_PROMOTES,
};
pub use explanation::{Explanation, reference_table};
pub use file_text::FileText;
pub use finding::{Finding, Severity};
pub use fix::Fix;
pub use hex::hex;
pub use html::Html;
pub use ids::{ClusterId, MemberId, Revision};
pub use key_algorithm::{KeyAlgorithm, KeyAlgorithmError};
pub use kubernetes_version::{KubernetesVersion, KubernetesVersionError};
pub use metrics::{
    Metric, MetricFamily, MetricKind, MetricValues, Sample, render as render_metrics,
    render_families,
};
pub use no_proxy::no_proxy_covers;
pub use node_name::{NodeName, NodeNameError};
pub use refusal::Refusal;
pub use refusal_id::RefusalId;
pub use remote_key::{RemoteKey, replace_private_keys};
pub use secrets::{
    SecretBytes, is_recorded_as, is_withheld, recorded_sha256, recorded_text, serialize_recorded,
    withheld, without_credentials, without_private_keys, without_secret,
};
pub use sha256::Sha256;
pub use shell_word::shell_word;
pub use size::bytes;
pub use snapshot_location::{LocationError, ObjectLocation, SnapshotLocation};
pub use spec::Section;
pub use spec::{AddressingStyle, BackupSpec, Interval, KeepSpec, StoreSpec, TimeOfDay};
pub use spec::{
    ApiserverSpec, CaFiles, CheckedFrontend, CheckedSpec, ClusterSpec, ComponentFile,
    ComponentSpec, DEFAULT_VIP, DEFAULT_VIP6, Diagnostic, DrainTimeout, EtcdSpec, ExtraArg,
    ExtraVolume, Frontend, FrontendSpec, KubeadmSpec, KubernetesSpec, MemberSpec, MemberState,
    NetworkingSpec, OutsideProxy, PairFiles, PkiFiles, PkiLayout, PkiSpec, Probe, ProbeTrust,
    ProxyMode, ProxySpec, ResourceList, Resources, Role, ServiceSpec, SpecError, SshSpec, Topology,
    UpgradeSpec, node_path, tagged_release,
};
pub use ssh_destination::{SSH_DESTINATION_FORMS, SshDestination, is_ssh_destination};
pub use subnets::{Subnets, SubnetsError};
pub use text::{InvalidText, decode_text, file_text, replace_word};
pub use urls::{
    ApiserverUrl, ClientUrl, EtcdUrl, Host, PeerUrl, Scheme, UrlError, without_password,
};
pub use version::{EtcdVersion, VersionError};
pub use virtual_service::{
    Forward, Persistence, PlaneChoice, RealServer, Scheduler, SchedulerFlags, ServiceKey, Settings,
    VirtualService,
};
pub use yaml::Position;
