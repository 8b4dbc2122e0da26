//! Reads the user's own files: a configuration of kubeadm, and the manifests of add-ons.

use etcdha_model::{KubernetesVersion, decode_text, yaml};
use serde_json::{Value, json};

use super::KubeadmApi;
use super::merge::{ClusterConfiguration, api_of, flags};

pub(super) const INIT: &str = "InitConfiguration";
pub(super) const CLUSTER: &str = "ClusterConfiguration";
pub(super) const JOIN: &str = "JoinConfiguration";

const KINDS: [&str; 7] = [
    INIT,
    CLUSTER,
    JOIN,
    "KubeletConfiguration",
    "KubeProxyConfiguration",
    "ResetConfiguration",
    "UpgradeConfiguration",
];

/// The maps into which etcdha writes.
const MAPS: [&str; 6] = [
    "/nodeRegistration",
    "/localAPIEndpoint",
    "/etcd",
    "/etcd/local",
    "/networking",
    "/apiServer",
];

/// The documents of the file `kubeadm.config`; none by default.
#[derive(Clone, Default)]
pub struct UserConfig {
    pub(super) documents: Vec<Value>,
    api: Option<KubeadmApi>,
}

/// It may hold tokens.
impl std::fmt::Debug for UserConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserConfig").finish_non_exhaustive()
    }
}

/// Parses a file of Kubernetes objects, and returns each with the line that it starts on.
///
/// # Errors
/// Where the file is not YAML or JSON, or has something else than objects. No value is quoted.
pub fn objects(bytes: &[u8]) -> Result<Vec<(usize, Value)>, String> {
    let mut objects = Vec::new();
    for_each_object(bytes, |line, object| {
        objects.push((line, object));
        Ok(())
    })?;
    Ok(objects)
}

/// Checks a file as [`objects`] does, with only one object in memory at a time.
///
/// # Errors
/// As [`objects`].
pub fn check_objects(bytes: &[u8]) -> Result<(), String> {
    for_each_object(bytes, |_, _| Ok(()))
}

fn for_each_object(
    bytes: &[u8],
    mut visit: impl FnMut(usize, Value) -> Result<(), String>,
) -> Result<(), String> {
    let text = decode_text(bytes).map_err(|error| error.to_string())?;
    let mut is_empty = true;
    for document in yaml::documents(&text) {
        let (line, tree) =
            document.map_err(|error| format!("line {}: {}", error.at.line, error.problem))?;
        let visited = match yaml::to_value(&tree) {
            Ok(object) if object["apiVersion"].is_string() && object["kind"].is_string() => {
                visit(line, object)
            }
            Ok(_) => Err("expected apiVersion and kind".to_owned()),
            Err(error) => Err(error.problem.to_string()),
        };
        visited.map_err(|why| format!("line {line}: {why}"))?;
        is_empty = false;
    }
    if is_empty {
        return Err("it is empty".to_owned());
    }
    Ok(())
}

impl UserConfig {
    /// Parses the file.
    ///
    /// # Errors
    /// Where it is not a configuration of kubeadm.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let mut config = Self::default();
        for_each_object(bytes, |_, mut document| {
            drop_nulls(&mut document);
            config.add(document)
        })?;
        Ok(config)
    }

    fn add(&mut self, document: Value) -> Result<(), String> {
        let kind = document["kind"].as_str().unwrap_or_default();
        if !KINDS.contains(&kind) {
            return Err(format!("found a {kind}, expected {}", KINDS.join(", ")));
        }
        if self.document(kind).is_some() {
            return Err(format!("found a second {kind}"));
        }
        if [INIT, CLUSTER, JOIN].contains(&kind) {
            let api = api_of(&document)?;
            if self.api.replace(api).is_some_and(|other| other != api) {
                return Err("found two apiVersions of kubeadm, expected one".to_owned());
            }
            let is_wrong = |at: &&&str| document.pointer(at).is_some_and(|it| !it.is_object());
            if let Some(at) = MAPS.iter().find(is_wrong) {
                return Err(format!("{} is not a map", at[1..].replace('/', ".")));
            }
        }
        self.documents.push(document);
        Ok(())
    }

    /// The version of kubeadm's API that it uses.
    pub fn api(&self) -> Option<KubeadmApi> {
        self.api
    }

    /// The release of Kubernetes that it names.
    pub fn version(&self) -> Option<KubernetesVersion> {
        self.document(CLUSTER)?["kubernetesVersion"]
            .as_str()?
            .parse()
            .ok()
    }

    /// The repository that it names for Kubernetes' images.
    pub fn image_repository(&self) -> Option<&str> {
        let repository = self.document(CLUSTER)?["imageRepository"].as_str();
        repository.filter(|it| !it.is_empty())
    }

    /// The repository that it names for etcd's image alone.
    pub fn etcd_image_repository(&self) -> Option<&str> {
        let repository = self.document(CLUSTER)?["etcd"]["local"]["imageRepository"].as_str();
        repository.filter(|it| !it.is_empty())
    }

    /// The directory on each joining host that has the user's own patches for kubeadm.
    pub fn join_patches(&self) -> Option<&str> {
        self.document(JOIN)?["patches"]["directory"].as_str()
    }

    /// The taints that it gives joining nodes, if it names any.
    pub fn join_taints(&self) -> Option<&Vec<Value>> {
        self.document(JOIN)?["nodeRegistration"]["taints"].as_array()
    }

    /// Names its networks and its flags of the control plane that a cluster's configuration lacks or
    /// has with other values. Other fields are not compared, because kubeadm rewrites them.
    pub fn settings_missing_in(&self, live: &ClusterConfiguration) -> Vec<String> {
        let Some(own) = self.document(CLUSTER) else {
            return Vec::new();
        };
        let mut missing = Vec::new();
        for name in ["serviceSubnet", "podSubnet", "dnsDomain"] {
            let declared = own["networking"][name].as_str().filter(|it| !it.is_empty());
            if declared.is_some() && declared != live.text_at(&format!("/networking/{name}")) {
                missing.push(format!("networking.{name}"));
            }
        }
        for component in ["apiServer", "controllerManager", "scheduler"] {
            let [declared, stored] = [own, &live.document]
                .map(|it| flags(it[component].get("extraArgs")).unwrap_or_default());
            // `apply` takes a master's own address out when the cluster grows.
            let is_missing = |flag: &&(String, String)| {
                !stored.contains(flag) && flag.1.parse::<std::net::IpAddr>().is_err()
            };
            let names = declared.iter().filter(is_missing);
            missing.extend(names.map(|(name, _)| format!("--{name} of {component}")));
        }
        missing
    }

    /// Returns the mode of kube-proxy, if it sets one.
    pub fn proxy_mode(&self) -> Option<&str> {
        self.document("KubeProxyConfiguration")?["mode"].as_str()
    }

    pub(super) fn document(&self, kind: &str) -> Option<&Value> {
        self.documents.iter().find(|it| it["kind"] == kind)
    }

    /// Returns true if it has settings for the first master only, or other ones for nodes that join.
    pub fn singles_out_first_master(&self) -> bool {
        let own_fields = [
            "/localAPIEndpoint/advertiseAddress",
            "/nodeRegistration/name",
            "/nodeRegistration/kubeletExtraArgs",
            "/patches",
        ];
        let has_own = |init: &Value| own_fields.iter().any(|it| init.pointer(it).is_some());
        self.document(JOIN).is_some() || self.document(INIT).is_some_and(has_own)
    }

    /// A document of `kind` with the settings for a node other than the first: those of the
    /// JoinConfiguration, or else the first node's container runtime.
    pub(super) fn joining(&self, kind: &str, api: KubeadmApi) -> Value {
        let api = self.api.filter(|_| kind == JOIN).unwrap_or(api);
        let version = format!("kubeadm.k8s.io/{}", api.as_str());
        let mut document = json!({"apiVersion": version, "kind": kind, "nodeRegistration": {}});
        let own = self.document(JOIN);
        if let Some(Value::Object(fields)) = own.filter(|_| kind == JOIN) {
            let shared = fields.iter().filter(|(name, _)| *name != "controlPlane");
            shared.for_each(|(name, value)| document[name] = value.clone());
        }
        for name in ["criSocket", "imagePullPolicy", "ignorePreflightErrors"] {
            let source = own.or(self.document(INIT));
            if let Some(value) = source.and_then(|it| it["nodeRegistration"].get(name)) {
                document["nodeRegistration"][name] = value.clone();
            }
        }
        document
    }
}

/// To kubeadm, a key without a value is a missing key.
pub(super) fn drop_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, value| !value.is_null());
        fields.values_mut().for_each(drop_nulls);
    }
}
