//! What `kubeadm join` needs: its configuration, and the files that all masters share.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_model::KubernetesVersion;
use serde_json::{Value, json};

use super::KubeadmApi;
use super::merge::{ClusterConfiguration, flags};

/// The CAs and the service account key, below `certificatesDir`.
const SHARED_KEYS: [&str; 8] = [
    "ca.crt",
    "ca.key",
    "sa.pub",
    "sa.key",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "etcd/ca.crt",
    "etcd/ca.key",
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
    /// The name of the Node.
    pub name: &'a str,
    /// A kubeconfig on the host with the cluster's CA and a bootstrap token.
    pub discovery: &'a str,
    /// True if it is to become a master, and so should get no pods meanwhile.
    pub is_tainted: bool,
    /// Its apiserver's address, for the phases of a control plane node.
    pub apiserver: Option<SocketAddr>,
}

/// Renders a JoinConfiguration, as JSON. It holds no secret.
pub fn render_join(config: &JoinConfig<'_>) -> String {
    let mut document = json!({
        "apiVersion": format!("kubeadm.k8s.io/{}", config.api.as_str()),
        "kind": "JoinConfiguration",
        "discovery": {"file": {"kubeConfigPath": config.discovery}},
        "nodeRegistration": {"name": config.name},
    });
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

    /// True if it gives the apiservers this flag.
    pub fn has_apiserver_flag(&self, name: &str) -> bool {
        let all = flags(self.document.pointer("/apiServer/extraArgs"));
        all.into_iter().flatten().any(|(other, _)| other == name)
    }

    /// The keys and certificates that are the same on all masters of a stacked cluster.
    pub fn shared_keys(&self) -> Vec<PathBuf> {
        let directory = self.certificates_dir();
        SHARED_KEYS.map(|name| directory.join(name)).into()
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
        assert!(config.has_apiserver_flag("oidc-ca-file") && !config.has_apiserver_flag("config"));
    }
}
