//! The order in which the parts of a cluster depend on each other, and the place of each finding in it.

use etcdha_model::host::Rule as HostRule;
use etcdha_pki::check::Rule as CertificateRule;

use super::FindingId;

/// A part of a cluster. Each needs all those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    Host,
    Network,
    Runtime,
    Kubelet,
    Etcd,
    Apiserver,
    Endpoint,
    /// The scheduler and the controller manager, which may reach the API through the endpoint.
    Components,
    Nodes,
    Backups,
}

/// How close a finding is to a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Nature {
    /// Something is broken, and no other fault can have broken it, as with a deleted file.
    Damage,
    /// A program fails and says why. The reason may lie in a lower layer.
    Failure,
    /// Something does not work, and nothing says why.
    Symptom,
    /// It is a risk, a setting or a leftover, which neither explains an outage nor follows from one.
    Unrelated,
}

impl Layer {
    pub fn of_program(name: &str) -> Self {
        match name {
            "containerd" | "crio" => Self::Runtime,
            "kubelet" => Self::Kubelet,
            "etcd" => Self::Etcd,
            // With a damaged kubeconfig, the apiserver seems to be down.
            "kube-apiserver" | "kubectl" => Self::Apiserver,
            "kube-scheduler" | "kube-controller-manager" => Self::Components,
            "kube-proxy" => Self::Nodes,
            "etcdha-follow" | "etcdha-snapshot" | "etcdha-snapshot.timer" => Self::Backups,
            _ => Self::Endpoint,
        }
    }
}

impl FindingId {
    pub fn layer(self) -> Layer {
        self.place().0
    }

    pub fn nature(self) -> Nature {
        self.place().1
    }

    fn place(self) -> (Layer, Nature) {
        use Nature::{Damage, Failure, Symptom, Unrelated};
        match self {
            Self::HostUnreachable
            | Self::DiskFull
            | Self::NodeNotSetUp
            | Self::EtcdNotSetUp
            | Self::ClockDiffers
            | Self::HostRule(HostRule::SwapOn) => (Layer::Host, Damage),
            Self::HostRule(HostRule::PortClosed | HostRule::PortTaken)
            | Self::CertificateRule(CertificateRule::Expired | CertificateRule::NotYetValid) => {
                (Layer::Network, Damage)
            }
            Self::HostRule(HostRule::CgroupDriverDiffers) => (Layer::Runtime, Damage),
            Self::KubeletRenamed
            | Self::FilesDamaged
            | Self::FilesLost
            | Self::ServiceStopped
            | Self::ProgramFrozen => (Layer::Kubelet, Damage),
            Self::ServiceExits | Self::KubeletStopped => (Layer::Kubelet, Failure),
            Self::StartedEmpty
            | Self::DataInContainer
            | Self::SecondCluster
            | Self::DataDiffers
            | Self::Alarm
            | Self::WritesIgnored
            | Self::MemberRemoved
            | Self::MemberNeverStarted => (Layer::Etcd, Damage),
            Self::MemberFault => (Layer::Etcd, Failure),
            Self::EtcdUnreachable
            | Self::NoQuorum
            | Self::NoLeader
            | Self::MemberDown
            | Self::MemberRejectsClient
            | Self::EvenVoters => (Layer::Etcd, Symptom),
            Self::ManifestMissing
            | Self::ManifestInvalid
            | Self::StaleCache
            | Self::FlagsDropped => (Layer::Apiserver, Damage),
            Self::ComponentExits | Self::ComponentNotRunning | Self::ApiserverLogsError => {
                (Layer::Apiserver, Failure)
            }
            Self::ApiserverDown | Self::ApiRefuses | Self::WriteFails | Self::ApiserverSecrets => {
                (Layer::Apiserver, Symptom)
            }
            // Its server is usually a pod, which a fault in any lower layer may have stopped.
            Self::WebhookFails => (Layer::Components, Failure),
            Self::ProxyStopped | Self::EndpointFails => (Layer::Endpoint, Failure),
            Self::ComponentStuck => (Layer::Components, Failure),
            Self::NoComponentLeader | Self::ComponentUnhealthy | Self::StillStarting => {
                (Layer::Components, Symptom)
            }
            Self::WorkerWithoutNode | Self::NodeTakesNoPods | Self::PodsDoNotStart => {
                (Layer::Nodes, Failure)
            }
            Self::WorkerNotReady
            | Self::MemberNodeNotReady
            | Self::EndpointNotRedundant
            | Self::EtcdQuorum
            | Self::ApiserverUnreachable
            | Self::ApiserverKubelet
            | Self::KubeProxy
            | Self::FrontEnd
            | Self::NodeLeaseLapsed
            | Self::SystemPodFails
            | Self::ServiceFails
            | Self::PodNetworkFails
            | Self::AggregatedApiFails
            | Self::JoinFails
            | Self::EndpointUnresolved => (Layer::Nodes, Symptom),
            Self::ScheduleFails | Self::FollowerFails | Self::FollowerLags => {
                (Layer::Backups, Symptom)
            }
            _ => (Layer::Backups, Unrelated),
        }
    }
}
