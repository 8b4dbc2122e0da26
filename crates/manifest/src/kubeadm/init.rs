//! The configuration with which `apply` runs `kubeadm init`, and its phases on a new master.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use etcdha_model::{ClusterSpec, without_secret};
use serde_json::{Value, json};

use super::combine::{Combined, combine};
use super::component::Component;
use super::etcd::split_image;
use super::merge::{api_of, flags};
use super::user_config::INIT;
use super::{ClusterConfiguration, KubeadmApi, UserConfig};

/// The phases of `kubeadm init` that start a control plane, apart from those that etcdha always skips.
const HOST_PHASES: [&str; 6] = [
    "certs",
    "kubeconfig",
    "control-plane",
    "kubelet-start",
    "wait-control-plane",
    "kubelet-finalize",
];

/// The phases that write to the API.
const API_PHASES: [&str; 4] = [
    "upload-config",
    "mark-control-plane",
    "bootstrap-token",
    "addon",
];

/// The documents for a master of a new cluster.
#[derive(Clone)]
pub struct InitConfig {
    /// What all nodes share.
    pub cluster: ClusterConfiguration,
    init: Value,
    components: Vec<Value>,
}

/// What a rebuilt master takes over from the one in a backup, apart from its pods.
#[derive(Clone, Default)]
pub struct RestoredSettings {
    /// The names and addresses at which clients reach the API.
    pub apiserver_names: Vec<String>,
    pub kubelet: super::KubeletConfiguration,
    pub kubelet_flags: Vec<(String, String)>,
    /// The socket of the container runtime, unless kubeadm is to look for it.
    pub cri_socket: Option<String>,
}

impl InitConfig {
    /// Adds `rendered`, the cluster file as [`super::KubeadmFile::Init`], to the user's file.
    ///
    /// # Errors
    /// One line for each field in which they disagree.
    pub fn new(user: &UserConfig, rendered: &str, spec: &ClusterSpec) -> Result<Self, String> {
        let Combined {
            cluster,
            init,
            components,
        } = combine(user, rendered, spec)?;
        let mut init = init.ok_or("a document is missing")?;
        // The checks have run before anything was changed, and etcdha writes etcd's manifest.
        let skipped = init["skipPhases"].as_array().into_iter().flatten().cloned();
        init["skipPhases"] = skipped.chain(["preflight".into(), "etcd".into()]).collect();
        if init["bootstrapTokens"].is_null() {
            // kubeadm always creates one, and nodes join with their own.
            init["bootstrapTokens"] = json!([{"ttl": "1s"}]);
        }
        set_node_address(&mut init);
        Ok(Self {
            cluster,
            init,
            components,
        })
    }

    /// Makes it the configuration of a master whose etcd already has a cluster's objects. kubeadm
    /// must then write only the host's files, because its other phases would overwrite the
    /// cluster's settings.
    ///
    /// # Errors
    /// The document has no known version of kubeadm's API.
    pub fn adapt_to_restore(&mut self, old: &RestoredSettings) -> Result<(), String> {
        self.skip_api_phases(&API_PHASES);
        let api = api_of(&self.init)?;
        let registration = &mut self.init["nodeRegistration"];
        let mut all = flags(registration.get("kubeletExtraArgs")).unwrap_or_default();
        all.extend(old.kubelet_flags.iter().cloned());
        registration["kubeletExtraArgs"] = api.arguments(all);
        if let Some(socket) = &old.cri_socket {
            registration["criSocket"] = socket.as_str().into();
        }
        if let Value::Array(names) = &mut self.cluster.document["apiServer"]["certSANs"] {
            for name in old
                .apiserver_names
                .iter()
                .map(|it| Value::from(it.as_str()))
            {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
        }
        if !old.kubelet.fields.is_empty() {
            let mut document = Value::Object(old.kubelet.fields.clone());
            document["apiVersion"] = "kubelet.config.k8s.io/v1beta1".into();
            document["kind"] = "KubeletConfiguration".into();
            self.components.retain(|it| it["kind"] != document["kind"]);
            self.components.push(document);
        }
        Ok(())
    }

    /// Returns the files for the two calls of kubeadm on a master that starts together with others. The
    /// first call ends with kubeadm's restart of the kubelet. That has found no API so far, and would
    /// wait for up to 7 s before it registers the Node, which the second call needs.
    pub fn in_two_parts(&self, is_first_master: bool) -> [String; 2] {
        let (mut host, mut api) = (self.clone(), self.clone());
        host.skip_api_phases(&API_PHASES);
        api.skip(&HOST_PHASES);
        if !is_first_master {
            api.skip_api_phases(&["upload-config/kubeadm", "bootstrap-token", "addon"]);
        }
        [host.text(), api.text()]
    }

    fn skip(&mut self, skipped: &[&str]) {
        if let Value::Array(phases) = &mut self.init["skipPhases"] {
            phases.extend(skipped.iter().copied().map(Value::from));
        }
    }

    /// Skips phases among which is the one for tokens.
    fn skip_api_phases(&mut self, skipped: &[&str]) {
        self.skip(skipped);
        // This phase needs the token, and kubeadm before 1.26 does not know its name.
        if self.cluster.version().is_none_or(|it| it.at_least(26)) {
            self.skip(&["show-join-command"]);
        }
    }

    /// Returns true if a flag of the control plane has this address as its value.
    pub fn has_address_flag(&self, address: IpAddr) -> bool {
        let sections = Component::ALL.map(|it| &self.cluster.document[it.section()]);
        let all = sections
            .into_iter()
            .filter_map(|it| flags(it.get("extraArgs")));
        all.flatten().any(|(_, value)| value.parse() == Ok(address))
    }

    /// Returns the places on the host that the control plane mounts besides kubeadm's own.
    pub fn extra_volumes(&self) -> Vec<PathBuf> {
        let lists =
            Component::ALL.map(|it| self.cluster.document[it.section()]["extraVolumes"].as_array());
        let volumes = lists.into_iter().flatten().flatten();
        volumes
            .filter_map(|it| it["hostPath"].as_str().map(Into::into))
            .collect()
    }

    /// Lets kubeadm give joining nodes this master's CA, in place of the one in the restored data. Its
    /// phase for tokens writes the ConfigMap `cluster-info`.
    pub fn publish_ca(&mut self) {
        if let Value::Array(phases) = &mut self.init["skipPhases"] {
            phases.retain(|phase| phase != "bootstrap-token");
        }
    }

    /// Sets the name of the master's Node, which goes into its certificates.
    pub fn set_node_name(&mut self, name: &str) {
        self.init["nodeRegistration"]["name"] = name.into();
    }

    /// Lets kubeadm apply the patches in this directory to the manifests that it writes.
    pub fn use_patches(&mut self, directory: &str) {
        self.init["patches"] = json!({"directory": directory});
    }

    /// The file, whose documents are JSON. It may hold the user's tokens.
    pub fn text(&self) -> String {
        let first = [&self.init, &self.cluster.document].into_iter();
        file(first.chain(&self.components))
    }

    /// Returns one line for each value in the file, without those that may be secret.
    pub fn settings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let first = [&self.init, &self.cluster.document].into_iter();
        for document in first.chain(&self.components) {
            let kind = document["kind"].as_str().unwrap_or_default();
            let fields = document.as_object().into_iter().flatten();
            for (key, value) in fields.filter(|(key, _)| *key != "kind") {
                list_values(&format!("{kind}.{key}"), value, &mut lines);
            }
        }
        lines
    }
}

fn list_values(path: &str, value: &Value, lines: &mut Vec<String>) {
    let lower = path.to_ascii_lowercase();
    // A variable may hold anything, whatever it is called.
    let is_secret = ["token", "certificatekey", "extraenvs"]
        .iter()
        .any(|word| lower.contains(word));
    match value {
        _ if is_secret => lines.push(format!("{path}=…")),
        Value::Object(fields) => {
            for (key, value) in fields {
                list_values(&format!("{path}.{key}"), value, lines);
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for (index, item) in items.iter().enumerate() {
                match item["name"].as_str().zip(item.get("value")) {
                    Some((name, value)) => list_values(&format!("{path}.{name}"), value, lines),
                    None => list_values(&format!("{path}[{index}]"), item, lines),
                }
            }
        }
        Value::String(text) => lines.push(without_secret(&format!("{path}={text}"))),
        other => lines.push(without_secret(&format!("{path}={other}"))),
    }
}

impl std::fmt::Debug for InitConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InitConfig").finish_non_exhaustive()
    }
}

/// A host that is to become a master.
#[derive(Clone, Copy, Debug)]
pub struct NewMaster<'a> {
    /// The user's own settings.
    pub user: &'a UserConfig,
    /// The API version to write.
    pub api: KubeadmApi,
    /// The name of its Node.
    pub name: &'a str,
    /// The address of its apiserver.
    pub apiserver: SocketAddr,
    /// The socket of its container runtime, unless kubeadm is to look for it.
    pub cri_socket: Option<&'a str>,
}

impl NewMaster<'_> {
    fn init_document(&self) -> Value {
        let mut init = self.user.joining(INIT, self.api);
        let registration = &mut init["nodeRegistration"];
        registration["name"] = self.name.into();
        if let Some(socket) = self.cri_socket
            && registration.get("criSocket").is_none()
        {
            registration["criSocket"] = socket.into();
        }
        init["localAPIEndpoint"] =
            json!({"advertiseAddress": self.apiserver.ip(), "bindPort": self.apiserver.port()});
        init
    }
}

impl ClusterConfiguration {
    /// The file with which `kubeadm init phase control-plane` writes a new master's manifests, as
    /// its join would.
    pub fn for_rendering(&self, master: &NewMaster<'_>) -> String {
        file([&master.init_document(), &self.document].into_iter())
    }

    /// The file for `kubeadm init phase preflight` on a new master, which needs no cluster.
    pub fn preflight(&self, master: &NewMaster<'_>, etcd_image: &str) -> String {
        let init = master.init_document();
        let mut cluster = self.document.clone();
        // kubeadm would take a worker's ca.crt for an incomplete external CA.
        cluster["certificatesDir"] = "/nonexistent".into();
        set_checked_addresses(&mut cluster, master.apiserver.ip());
        if let Some((repository, tag)) = split_image(etcd_image)
            && let Some(Value::Object(local)) = cluster.pointer_mut("/etcd/local")
        {
            local.insert("imageRepository".into(), repository.into());
            local.insert("imageTag".into(), tag.into());
        }
        file([&init, &cluster].into_iter())
    }
}

/// Puts `own` in place of another host's address in the flags at which kubeadm checks its ports.
///
/// Since 1.37 it binds to these addresses, and reports every error as a port that is in use
/// (`InitNodeChecks` in kubeadm's `preflight/checks.go`).
fn set_checked_addresses(cluster: &mut Value, own: IpAddr) {
    let Ok(api) = api_of(cluster) else { return };
    let is_on_one_host = |address: IpAddr| !address.is_unspecified() && !address.is_loopback();
    for component in ["apiServer", "controllerManager", "scheduler"] {
        let Some(arguments) = cluster.pointer_mut(&format!("/{component}/extraArgs")) else {
            continue;
        };
        let Some(mut all) = flags(Some(&*arguments)) else {
            continue;
        };
        for (name, value) in &mut all {
            if matches!(name.as_str(), "advertise-address" | "bind-address")
                && value.parse().is_ok_and(is_on_one_host)
            {
                *value = own.to_string();
            }
        }
        *arguments = api.arguments(all);
    }
}

/// Without `--node-ip`, a kubelet registers the address of the interface with the default route.
fn set_node_address(init: &mut Value) {
    let address = init["localAPIEndpoint"]["advertiseAddress"].as_str();
    let own = flags(init["nodeRegistration"].get("kubeletExtraArgs"));
    if let (Some(address), Some(mut all), Ok(api)) = (address, own, api_of(init))
        && all.iter().all(|(name, _)| name != "node-ip")
    {
        all.push(("node-ip".to_owned(), address.to_owned()));
        init["nodeRegistration"]["kubeletExtraArgs"] = api.arguments(all);
    }
}

fn file<'a>(documents: impl Iterator<Item = &'a Value>) -> String {
    Vec::from_iter(documents.map(|document| format!("{document}\n"))).join("---\n")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kubeadm::{
        JoinConfig, KubeadmConfig, KubeadmEtcd, KubeadmFile, render_join, render_kubeadm,
    };

    const SPEC: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
        etcd: {version: 3.6.5}\nkubernetes: {version: v1.34.3}\npki: {leafValidity: 5y}\n\
        apiserver: {controlPlaneEndpoint: 'api:6443', extraArgs: [{name: v, value: '7'}]}\n\
        members: [{name: m1, address: 10.0.0.11}]\n";
    const HEAD: &str = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ";

    fn init(user: &str) -> Result<InitConfig, String> {
        let spec = ClusterSpec::parse(SPEC).unwrap().spec;
        let config = KubeadmConfig {
            spec: &spec,
            api: KubeadmApi::V1beta4,
            etcd: KubeadmEtcd::Local {
                server_sans: Vec::new(),
                peer_sans: Vec::new(),
            },
        };
        let rendered = render_kubeadm(&config, KubeadmFile::Init(&spec.members[0])).unwrap();
        InitConfig::new(&UserConfig::parse(user.as_bytes())?, &rendered, &spec)
    }

    #[test]
    fn the_users_fields_stay_and_the_cluster_files_are_added() {
        let user = format!(
            "\u{feff}# mine\r\n---\r\n{HEAD}InitConfiguration\nskipPhases: [addon/coredns]\n\
             nodeRegistration:\n--- # next\n{HEAD}ClusterConfiguration\nkubernetesVersion: 1.34.3\n\
             networking: {{dnsDomain: a.b}}\napiServer: {{certSANs: [x]}}\n---\n\
             {{apiVersion: v1, kind: KubeletConfiguration, memoryThrottlingFactor: 0.5}}\n---\n\
             {HEAD}JoinConfiguration\n---\n"
        );
        let config = init(&user).unwrap();
        let documents = crate::kubeadm::objects(config.text().as_bytes()).unwrap();
        let [(_, init), (_, cluster), (_, kubelet)] = &documents[..] else {
            panic!("{documents:?}");
        };
        assert_eq!(
            init["skipPhases"],
            json!(["addon/coredns", "preflight", "etcd"])
        );
        assert_eq!(init["nodeRegistration"]["name"], "m1");
        assert_eq!(cluster["networking"]["dnsDomain"], "a.b");
        assert_eq!(
            cluster["apiServer"]["certSANs"],
            json!(["x", "m1", "10.0.0.11", "api"])
        );
        assert_eq!(cluster["certificateValidityPeriod"], "43800h0m0s");
        assert_eq!(kubelet["memoryThrottlingFactor"], 0.5);
    }

    #[test]
    fn a_file_that_is_wrong_or_disagrees_is_an_error() {
        for (rest, expected) in [
            (
                "ClusterConfiguration\ncontrolPlaneEndpoint: b:1",
                "is \"b:1\", but etcdha uses \"api:6443\"",
            ),
            (
                "ClusterConfiguration\netcd: {external: {}}",
                "etcd.external is set",
            ),
            (
                "ClusterConfiguration\netcd: {local: {extraArgs: []}}",
                "extraArgs is set",
            ),
            ("ClusterConfiguration\netcd: 3", "line 1: etcd is not a map"),
            (
                "InitConfiguration\nnodeRegistration: {name: m2}",
                "nodeRegistration.name is",
            ),
            (
                "InitConfiguration\n---\na: 1\na: 2",
                "line 5: the key \"a\" a second time",
            ),
            (
                "InitConfiguration\n---\n[1]",
                "line 3: expected apiVersion and kind",
            ),
            ("Pod", "found a Pod"),
        ] {
            let error = init(&format!("{HEAD}{rest}")).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(init("# nothing").unwrap_err(), "it is empty");
    }

    #[test]
    fn every_conflict_is_reported_with_the_key_of_the_cluster_file() {
        let user = format!(
            "{HEAD}ClusterConfiguration\nkubernetesVersion: stable-1.33\n\
             etcd: {{local: {{dataDir: /data/etcd, imageRepository: r}}}}\n\
             apiServer: {{extraArgs: [{{name: v, value: '30'}}]}}\n"
        );
        let error = init(&user).unwrap_err();
        assert_eq!(error.lines().count(), 4, "{error}");
        for expected in [
            "--v has another",
            "set kubernetes.version",
            "set etcd.dataDir",
            "set etcd.image",
        ] {
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn equal_flags_and_a_label_that_includes_the_release_are_no_conflicts() {
        for label in ["stable", "stable-1", "stable-1.34"] {
            let user = format!(
                "{HEAD}ClusterConfiguration\nkubernetesVersion: {label}\n\
                 apiServer: {{extraArgs: [{{name: v, value: '7'}}]}}\n"
            );
            let cluster = init(&user).unwrap().cluster;
            assert_eq!(cluster.version().unwrap().to_string(), "v1.34.3");
            assert_eq!(cluster.skipped.len(), 1);
        }
    }

    #[test]
    fn the_merged_settings_are_listed_without_secrets() {
        let user = format!(
            "{HEAD}InitConfiguration\nbootstrapTokens: [{{token: hush}}]\ncertificateKey: hush\n---\n\
             {HEAD}ClusterConfiguration\napiServer:\n  extraEnvs: [{{name: A, value: hush}}]\n  \
             extraArgs: [{{name: own, value: '2'}}, {{name: issuer, value: 'https://a:hush@b'}}]\n"
        );
        let lines = init(&user).unwrap().settings().join("\n");
        for line in [
            "ClusterConfiguration.apiServer.extraArgs.own=2",
            "InitConfiguration.localAPIEndpoint.advertiseAddress=",
        ] {
            assert!(lines.contains(line) && !lines.contains("hush"), "{lines}");
        }
    }

    #[test]
    fn a_join_has_the_users_settings_without_their_secrets() {
        let user = format!(
            "{HEAD}JoinConfiguration\ndiscovery: {{tlsBootstrapToken: hush}}\n\
             controlPlane: {{certificateKey: hush}}\nnodeRegistration: {{criSocket: /a}}"
        );
        let text = render_join(&JoinConfig {
            api: KubeadmApi::V1beta3,
            user: &UserConfig::parse(user.as_bytes()).unwrap(),
            name: "m2",
            discovery: "/d",
            node: &crate::kubeadm::JoiningNode::default(),
            patches: None,
            apiserver: "10.0.0.12:6443".parse().ok(),
        });
        assert!(text.contains("v1beta4") && text.contains("\"/a\"") && !text.contains("hush"));
    }

    #[test]
    fn the_ports_of_a_new_master_are_checked_at_its_own_address() {
        let user = UserConfig::parse(format!("{HEAD}InitConfiguration").as_bytes()).unwrap();
        for api in [KubeadmApi::V1beta3, KubeadmApi::V1beta4] {
            let on_host = |address: &str| {
                let component = |flags: &[(&str, &str)]| {
                    let flags = flags
                        .iter()
                        .map(|&(name, value)| (name.into(), value.into()));
                    json!({"extraArgs": api.arguments(flags.collect())})
                };
                json!({
                    "apiVersion": format!("kubeadm.k8s.io/{}", api.as_str()),
                    "kind": "ClusterConfiguration",
                    "certificatesDir": "/nonexistent",
                    "apiServer": component(&[
                        ("advertise-address", address),
                        ("bind-address", "0.0.0.0"),
                        ("external-hostname", "10.0.0.11"),
                    ]),
                    "controllerManager": component(&[("bind-address", address)]),
                    "scheduler": component(&[("bind-address", "127.0.0.1")]),
                })
            };
            let master = NewMaster {
                user: &user,
                api,
                name: "m2",
                apiserver: "10.0.0.12:6443".parse().unwrap(),
                cri_socket: None,
            };
            let stored = ClusterConfiguration::of(on_host("10.0.0.11"));
            let text = stored.preflight(&master, "etcd:3.6.5-0");
            let checked: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
            assert_eq!(checked, on_host("10.0.0.12"));
        }
    }

    proptest! {
        #[test]
        fn no_file_causes_a_panic(
            kind in "(Init|Cluster|Join|KubeProxy)Configuration",
            body in "((etcd|local|apiServer|extraArgs|skipPhases|nodeRegistration|a): |[\\[\\]{},1 \n]|\n---\n){0,12}",
        ) {
            let _ = init(&format!("{HEAD}{kind}\n{body}")).map(|config| config.text());
        }
    }
}
