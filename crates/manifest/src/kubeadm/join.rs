//! What `kubeadm join` needs: its configuration, and the files that all masters share.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_model::KubernetesVersion;
use serde_json::{Value, json};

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

/// How the paths of a master's own certificates begin, below `certificatesDir`.
const OWN_CERTIFICATES: [&str; 3] = ["apiserver", "front-proxy-client", "etcd/"];

/// Flags that name what a component writes.
const OUTPUT_FLAGS: [&str; 4] = ["audit-log-path", "cert-dir", "log-dir", "log-file"];

/// The input of [`render_join`].
#[derive(Clone, Debug)]
pub struct JoinConfig<'a> {
    /// The API version to write.
    pub api: KubeadmApi,
    /// The user's own settings.
    pub user: &'a UserConfig,
    /// The name of the Node.
    pub name: &'a str,
    /// A kubeconfig on the host with the cluster's CA and a bootstrap token.
    pub discovery: &'a str,
    /// True if it is to become a master, and so should get no pods meanwhile.
    pub is_tainted: bool,
    /// Its apiserver's address, for the phases of a control plane node.
    pub apiserver: Option<SocketAddr>,
}

/// Renders a JoinConfiguration, as JSON. It holds no token and no key.
pub fn render_join(config: &JoinConfig<'_>) -> String {
    let mut document = config.user.joining("JoinConfiguration", config.api);
    document["discovery"] = json!({"file": {"kubeConfigPath": config.discovery}});
    document["nodeRegistration"]["name"] = config.name.into();
    if config.is_tainted {
        document["nodeRegistration"]["taints"] =
            json!([{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]);
    }
    if let Some(address) = config.apiserver {
        document["controlPlane"]["localAPIEndpoint"] =
            json!({"advertiseAddress": address.ip(), "bindPort": address.port()});
    }
    document.to_string()
}

/// A file that a flag of a control plane component names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// Its path on the host.
    pub path: PathBuf,
    /// The read-only volume that it is in. It may refer to other files there.
    pub volume: Option<PathBuf>,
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
        for component in ["apiServer", "controllerManager", "scheduler"] {
            let component = &self.document[component];
            for (name, value) in flags(component.get("extraArgs")).into_iter().flatten() {
                // Some flags take lists, such as CERT,KEY:NAME.
                let paths = value.split([',', ':']).map(Path::new);
                let inputs = paths.filter(|_| !OUTPUT_FLAGS.contains(&name.as_str()));
                files.extend(inputs.filter_map(|path| self.on_host(component, path)));
            }
        }
        files
    }

    /// Where masters have their certificates.
    pub fn certificates_dir(&self) -> &Path {
        let declared = self.document["certificatesDir"].as_str();
        Path::new(declared.unwrap_or("/etc/kubernetes/pki"))
    }

    fn on_host(&self, component: &Value, in_pod: &Path) -> Option<NamedFile> {
        let volumes = component["extraVolumes"].as_array().into_iter().flatten();
        let mounts = volumes.filter_map(|volume| {
            let rest = in_pod.strip_prefix(volume["mountPath"].as_str()?).ok()?;
            let source = Path::new(volume["hostPath"].as_str()?);
            Some((rest, source, volume["readOnly"] == true))
        });
        let certificates = self.certificates_dir();
        let file = match mounts.min_by_key(|(rest, ..)| rest.components().count()) {
            Some((rest, source, is_read_only)) => NamedFile {
                // A volume may be the file itself.
                path: source.components().chain(rest.components()).collect(),
                volume: (is_read_only && !certificates.starts_with(source))
                    .then(|| source.to_owned()),
            },
            None if in_pod.starts_with(certificates) => NamedFile {
                path: in_pod.to_owned(),
                volume: None,
            },
            None => return None,
        };
        let name = file.path.strip_prefix(certificates).ok();
        let name = name.and_then(Path::to_str).unwrap_or_default();
        let is_own = OWN_CERTIFICATES.iter().any(|own| name.starts_with(own));
        (!is_own).then_some(file)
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
}
