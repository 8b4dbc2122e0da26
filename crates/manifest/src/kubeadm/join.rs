//! What `kubeadm join` needs: its configuration, and the files that all masters share.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_model::{KubernetesVersion, PkiSpec};
use serde_json::{Value, json};

use super::component::{Component, HostVolume, NamedFile, Provider, files_named_by, items};
use super::merge::{ClusterConfiguration, flags};
use super::{KubeadmApi, UserConfig};

/// Kubernetes' CAs and the service account key, below `certificatesDir`.
const SHARED_KEYS: [&str; 6] = [
    "ca.crt",
    "ca.key",
    "sa.pub",
    "sa.key",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
];

/// What distinguishes one joining node from the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoiningNode {
    /// The socket of its container runtime. Without it, kubeadm fails on a host that has two.
    pub cri_socket: Option<String>,
    /// The taints with which its Node is created.
    pub taints: Vec<Value>,
    /// Flags for its kubelet.
    pub kubelet_flags: Vec<(String, String)>,
}

/// The input of [`render_join`].
#[derive(Clone, Debug)]
pub struct JoinConfig<'a> {
    /// The API version to write.
    pub api: KubeadmApi,
    /// The user's own settings. They take precedence over those of `node`.
    pub user: &'a UserConfig,
    /// The name of the Node.
    pub name: &'a str,
    /// A kubeconfig on the host with the cluster's CA and a bootstrap token.
    pub discovery: &'a str,
    /// The node's settings.
    pub node: &'a JoiningNode,
    /// A directory on the host with patches, in place of the user's.
    pub patches: Option<&'a str>,
    /// Its apiserver's address, for the phases of a control plane node.
    pub apiserver: Option<SocketAddr>,
}

/// Renders a JoinConfiguration, as JSON. It holds no token and no key.
pub fn render_join(config: &JoinConfig<'_>) -> String {
    let mut document = config.user.joining("JoinConfiguration", config.api);
    let api = config.user.api().unwrap_or(config.api);
    document["discovery"] = json!({"file": {"kubeConfigPath": config.discovery}});
    let registration = &mut document["nodeRegistration"];
    registration["name"] = config.name.into();
    if registration.get("taints").is_none() {
        registration["taints"] = config.node.taints.clone().into();
    }
    if let Some(socket) = &config.node.cri_socket
        && registration.get("criSocket").is_none()
    {
        registration["criSocket"] = socket.as_str().into();
    }
    // A list that etcdha can't read is left for kubeadm to report.
    if let Some(own) = flags(registration.get("kubeletExtraArgs")) {
        let mut all = config.node.kubelet_flags.clone();
        all.retain(|(name, _)| own.iter().all(|(other, _)| other != name));
        all.extend(own);
        registration["kubeletExtraArgs"] = api.arguments(all);
    }
    if let Some(directory) = config.patches {
        document["patches"] = json!({"directory": directory});
    }
    if let Some(address) = config.apiserver {
        document["controlPlane"]["localAPIEndpoint"] =
            json!({"advertiseAddress": address.ip(), "bindPort": address.port()});
    }
    document.to_string()
}

impl ClusterConfiguration {
    /// The release that new masters run.
    pub fn version(&self) -> Option<KubernetesVersion> {
        self.document["kubernetesVersion"].as_str()?.parse().ok()
    }

    /// The image of one of Kubernetes' own programs, such as `kube-apiserver`.
    pub fn image(&self, program: &str) -> Option<String> {
        let repository = self.document["imageRepository"].as_str();
        let repository = repository.unwrap_or("registry.k8s.io");
        let tag = self.version()?.to_string().replace('+', "_");
        Some(format!("{repository}/{program}:{tag}"))
    }

    /// The value of a flag that it gives the apiservers.
    pub fn apiserver_flag(&self, name: &str) -> Option<String> {
        let all = flags(self.document.pointer("/apiServer/extraArgs"))?;
        all.into_iter()
            .rfind(|(other, _)| other == name)
            .map(|(_, value)| value)
    }

    /// The keys and certificates that all masters must have, and that are the same on them. As with
    /// `kubeadm init --upload-certs`, that includes the client pair for an external etcd.
    pub fn shared_keys(&self) -> Vec<PathBuf> {
        let (directory, external) = (self.certificates_dir(), &self.document["etcd"]["external"]);
        let etcd = ["caFile", "certFile", "keyFile"].map(|field| external[field].as_str());
        let etcd = etcd.into_iter().flatten().filter(|path| !path.is_empty());
        let local = (!self.is_external()).then_some("etcd/ca.crt");
        let all = SHARED_KEYS.into_iter().chain(etcd).chain(local);
        all.map(|name| directory.join(name)).collect()
    }

    /// The key of a stacked etcd's CA. Masters share it, unless the operator keeps it elsewhere.
    pub fn etcd_ca_key(&self) -> Option<PathBuf> {
        (!self.is_external()).then(|| self.certificates_dir().join("etcd/ca.key"))
    }

    /// The names without which kubeadm rejects the certificates of a stacked member.
    pub fn etcd_names(&self) -> impl Iterator<Item = &str> {
        let local = &self.document["etcd"]["local"];
        let lists = ["serverCertSANs", "peerCertSANs"].map(|field| local[field].as_array());
        lists
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(Value::as_str)
    }

    /// The other files that the flags of the control plane name, such as an audit policy.
    pub fn named_files(&self) -> Vec<NamedFile> {
        let mut files = Vec::new();
        for component in Component::ALL {
            let section = &self.document[component.section()];
            let volumes = items(&section["extraVolumes"]).filter_map(|volume| {
                Some(HostVolume {
                    name: volume["name"].as_str().unwrap_or_default().to_owned(),
                    path: volume["hostPath"].as_str()?.into(),
                    mount_path: volume["mountPath"].as_str()?.into(),
                    is_read_only: volume["readOnly"] == true,
                    path_type: volume["pathType"].as_str().unwrap_or_default().to_owned(),
                })
            });
            let volumes: Vec<_> = volumes.collect();
            for (name, value) in flags(section.get("extraArgs")).into_iter().flatten() {
                files.extend(files_named_by(
                    &name,
                    &value,
                    &volumes,
                    self.certificates_dir(),
                ));
            }
        }
        files.retain(|file| file.provider == Provider::Cluster);
        files
    }

    /// Where masters have their certificates.
    pub fn certificates_dir(&self) -> &Path {
        let declared = self.document["certificatesDir"].as_str();
        Path::new(declared.unwrap_or(PkiSpec::KUBEADM_DIR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_lead_through_their_volumes_to_the_files_that_masters_share() {
        let text = "apiVersion: kubeadm.k8s.io/v1beta3
apiServer:
  extraArgs:
    audit-log-maxage: '3'
    audit-log-path: /logs/audit.log
    audit-policy-file: /policy.yaml
    encryption-provider-config: /etc/kubernetes/pki/encryption.yaml
    oidc-ca-file: /usr/share/ca-certificates/oidc.crt
    tls-sni-cert-key: /etc/kubernetes/pki/apiserver.crt,/in/sni/key.pem:example.com
  extraVolumes:
  - {hostPath: /var/log, mountPath: /logs}
  - {hostPath: /etc/audit.yaml, mountPath: /policy.yaml}
  - {hostPath: /other, mountPath: /in}
  - {hostPath: /srv/sni, mountPath: /in/sni, readOnly: true}
scheduler:
  extraArgs: {config: /etc/kubernetes/scheduler.yaml}
  extraVolumes: [{hostPath: /etc/kubernetes, mountPath: /etc/kubernetes, readOnly: true}]
";
        let (config, _) = ClusterConfiguration::parse(text).unwrap();
        let files = config.named_files().into_iter();
        let files: Vec<_> = files
            .map(|it| format!("{} {:?}", it.path.display(), it.volume))
            .collect();
        insta::assert_snapshot!(files.join("\n"), @r#"
        /etc/audit.yaml None
        /etc/kubernetes/pki/encryption.yaml None
        /srv/sni/key.pem Some("/srv/sni")
        /etc/kubernetes/scheduler.yaml None
        "#);
        assert_eq!(config.apiserver_flag("audit-log-maxage").unwrap(), "3");
        assert_eq!(config.apiserver_flag("config"), None);
    }

    #[test]
    fn the_users_own_join_settings_take_precedence() {
        let node = JoiningNode {
            cri_socket: Some("unix:///run/found.sock".to_owned()),
            taints: vec![json!({"key": "found", "effect": "NoSchedule"})],
            kubelet_flags: ["node-ip", "v"]
                .map(|name| (name.into(), "found".into()))
                .into(),
        };
        let registration = |user: &UserConfig| {
            let text = render_join(&JoinConfig {
                api: KubeadmApi::V1beta4,
                user,
                name: "m2",
                discovery: "/discovery",
                node: &node,
                patches: None,
                apiserver: None,
            });
            serde_json::from_str::<Value>(&text).unwrap()["nodeRegistration"].to_string()
        };
        insta::assert_snapshot!(registration(&UserConfig::default()), @r#"{"name":"m2","taints":[{"key":"found","effect":"NoSchedule"}],"criSocket":"unix:///run/found.sock","kubeletExtraArgs":[{"name":"node-ip","value":"found"},{"name":"v","value":"found"}]}"#);
        let own = "apiVersion: kubeadm.k8s.io/v1beta3\nkind: JoinConfiguration\n\
            nodeRegistration: {taints: [], criSocket: own, kubeletExtraArgs: {v: own}}";
        insta::assert_snapshot!(registration(&UserConfig::parse(own.as_bytes()).unwrap()), @r#"{"taints":[],"criSocket":"own","kubeletExtraArgs":{"node-ip":"found","v":"own"},"name":"m2"}"#);
    }
}
