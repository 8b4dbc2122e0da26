//! What a master's manifests say about the fields `kubernetes`, `networking` and `apiserver.port`.

use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{KubernetesVersion, NodeName};

/// The settings in the manifests of one master. A setting that they lack is `None`.
#[derive(Clone, Debug)]
pub struct MasterSettings {
    pub node: NodeName,
    pub version: Option<String>,
    pub image_repository: Option<String>,
    pub service_subnet: Option<String>,
    pub pod_subnet: Option<String>,
    pub dns_domain: Option<String>,
    pub port: Option<String>,
}

impl MasterSettings {
    /// Reads the manifests of the apiserver and the controller manager. One that can't be parsed
    /// says nothing.
    pub fn of(node: NodeName, apiserver: &[u8], controller_manager: &[u8]) -> Self {
        let [apiserver, manager] = [apiserver, controller_manager].map(StaticPod::parse);
        let apiserver = apiserver.as_ref().ok();
        let apiserver = apiserver.and_then(|pod| Program::Apiserver.container(pod));
        let manager = manager.as_ref().ok().and_then(|pod| pod.containers.first());
        let flag = |container: Option<_>, name: &str| {
            let flags = Flags::of(container?, Program::Apiserver.dialect());
            flags.value(name).map(str::to_owned)
        };
        let image = apiserver.and_then(|container| Some(container.image.as_ref()?.value.as_str()));
        let version = image.and_then(KubernetesVersion::from_image);
        let issuer = flag(apiserver, "service-account-issuer").unwrap_or_default();
        Self {
            node,
            version: version.map(|version| version.to_string()),
            image_repository: image.and_then(|it| Some(it.rsplit_once('/')?.0.to_owned())),
            service_subnet: flag(apiserver, "service-cluster-ip-range"),
            pod_subnet: flag(manager, "cluster-cidr"),
            dns_domain: issuer
                .strip_prefix("https://kubernetes.default.svc.")
                .map(str::to_owned),
            port: flag(apiserver, "secure-port"),
        }
    }
}
