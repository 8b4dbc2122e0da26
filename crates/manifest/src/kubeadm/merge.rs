//! Merges the cluster file's settings into a cluster's own ClusterConfiguration, field by field.
//!
//! Invariant: a merge removes no field, except the whole of `etcd` after a move to another topology.
//! Releases, images, networks and directories stay: they are kubeadm's to change.

use std::net::IpAddr;
use std::path::Path;

use etcdha_model::PkiSpec;
use serde_json::{Value, json};

use super::KubeadmApi;
use super::component::Component;
use super::component::TRUST_STORES;
use crate::EtcdSettings;
use crate::bootstrap::{EXISTING, STATE_FLAG};
use crate::etcd_flags::supersedes;
use crate::yaml::{Yaml, parse, to_value, write};

/// A ClusterConfiguration and what has been merged into it.
#[derive(Clone, Debug)]
pub struct ClusterConfiguration {
    pub(super) document: Value,
    /// One line for each field that was changed.
    pub changes: Vec<String>,
    /// One line for each difference that was left alone.
    pub skipped: Vec<String>,
}

impl ClusterConfiguration {
    /// Parses a ClusterConfiguration.
    ///
    /// # Errors
    /// Why the text is not a ClusterConfiguration in a known version.
    pub fn parse(text: &str) -> Result<(Self, KubeadmApi), String> {
        let document = parse_value(text)?;
        let api = api_of(&document)?;
        Ok((Self::of(document), api))
    }

    pub(super) fn of(document: Value) -> Self {
        Self {
            document,
            changes: Vec::new(),
            skipped: Vec::new(),
        }
    }

    /// True if its etcd is external.
    pub fn is_external(&self) -> bool {
        self.document["etcd"]["external"].is_object()
    }

    /// Returns the data directory that kubeadm gives every stacked member, unless etcd is external.
    pub fn data_dir(&self) -> Option<&str> {
        let declared = self.document["etcd"]["local"]["dataDir"].as_str();
        (!self.is_external()).then(|| declared.unwrap_or("/var/lib/etcd"))
    }

    /// Its `controlPlaneEndpoint`, whose port is optional.
    pub fn endpoint(&self) -> Option<&str> {
        let endpoint = self.document["controlPlaneEndpoint"].as_str();
        endpoint.filter(|text| !text.is_empty())
    }

    /// Sets its `controlPlaneEndpoint`.
    ///
    /// # Errors
    /// The document is no mapping.
    pub fn set_endpoint(&mut self, endpoint: &str) -> Result<(), String> {
        self.set("/controlPlaneEndpoint", &endpoint.into())
    }

    /// Returns the text at a JSON pointer, unless it is empty.
    pub fn text_at(&self, pointer: &str) -> Option<&str> {
        let text = self.document.pointer(pointer)?.as_str();
        text.filter(|text| !text.is_empty())
    }

    /// Adds names for the apiservers' certificates.
    ///
    /// # Errors
    /// The list has an unexpected type.
    pub fn add_apiserver_names(&mut self, names: &[String]) -> Result<(), String> {
        self.add_names(
            "/apiServer/certSANs",
            &json!({"apiServer": {"certSANs": names}}),
        )
    }

    /// Merges a configuration of the same version, and returns the text.
    ///
    /// # Errors
    /// A field has an unexpected type, or the result can't be written without a loss.
    pub fn merge(&mut self, desired: &Self) -> Result<String, String> {
        self.merge_fields(desired)?;
        self.text()
    }

    pub(super) fn merge_fields(&mut self, desired: &Self) -> Result<(), String> {
        let (is_moved, desired) = (
            self.is_external() != desired.is_external(),
            &desired.document,
        );
        if let Some(endpoint) = desired.get("controlPlaneEndpoint") {
            self.set("/controlPlaneEndpoint", endpoint)?;
        }
        self.add_names("/apiServer/certSANs", desired)?;
        for component in Component::ALL {
            self.merge_component(component, desired)?;
        }
        if is_moved {
            self.set("/etcd", &desired["etcd"])?;
            self.set_existing()?;
        } else {
            self.add_names("/etcd/local/serverCertSANs", desired)?;
            self.add_names("/etcd/local/peerCertSANs", desired)?;
            self.set_flags("/etcd/local/extraArgs", desired)?;
            for field in ["local/dataDir", "local/imageTag", "local/imageRepository"] {
                self.compare(&format!("/etcd/{field}"), desired);
            }
        }
        Ok(())
    }

    /// Returns the text with `initial-cluster-state=existing` for a local etcd; `None` if nothing
    /// has to change.
    ///
    /// # Errors
    /// Why it can't be edited.
    pub fn with_existing_state(text: &str) -> Result<Option<String>, String> {
        let (mut live, _) = Self::parse(text)?;
        live.set_existing()?;
        (!live.changes.is_empty()).then(|| live.text()).transpose()
    }

    /// Returns the text without those flags of a local etcd that have these values; `None` if it
    /// has none of them.
    ///
    /// # Errors
    /// Why it can't be edited.
    pub fn without_etcd_flags(text: &str, flags: &EtcdSettings) -> Result<Option<String>, String> {
        let (mut live, _) = Self::parse(text)?;
        let before = live.document.clone();
        let stays = |name: &str, value: &Value| flags.get(name).is_none_or(|it| value != it);
        match live.document.pointer_mut("/etcd/local/extraArgs") {
            Some(Value::Object(all)) => all.retain(|name, value| stays(name, value)),
            Some(Value::Array(all)) => {
                all.retain(|it| stays(it["name"].as_str().unwrap_or_default(), &it["value"]));
            }
            _ => {}
        }
        (live.document != before).then(|| live.text()).transpose()
    }

    /// Without this flag, `kubeadm upgrade` writes a manifest that bootstraps a cluster on an empty
    /// disk.
    fn set_existing(&mut self) -> Result<(), String> {
        if self.is_external() {
            return Ok(());
        }
        let version = self.document["apiVersion"].as_str().unwrap_or_default();
        let flags = if version.ends_with("v1beta2") || version.ends_with("v1beta3") {
            json!({STATE_FLAG: EXISTING})
        } else {
            json!([{"name": STATE_FLAG, "value": EXISTING}])
        };
        let desired = json!({"etcd": {"local": {"extraArgs": flags}}});
        self.set_flags("/etcd/local/extraArgs", &desired)
    }

    /// Returns its text.
    ///
    /// # Errors
    /// It can't be written without a loss.
    pub fn text(&self) -> Result<String, String> {
        let text = to_text(&self.document);
        text.ok_or_else(|| "it has a value that etcdha can't write back unchanged".to_owned())
    }

    /// Returns a field, which is created if it is missing.
    pub(super) fn field(&mut self, pointer: &str) -> Result<&mut Value, String> {
        let mut value = &mut self.document;
        for key in pointer.split('/').skip(1) {
            if value.is_null() {
                *value = json!({});
            }
            let mapping = value.as_object_mut().ok_or_else(|| unexpected(pointer))?;
            value = mapping.entry(key).or_insert(Value::Null);
        }
        Ok(value)
    }

    pub(super) fn set(&mut self, pointer: &str, new: &Value) -> Result<(), String> {
        let old = std::mem::replace(self.field(pointer)?, new.clone());
        if old != *new {
            let was = if old.is_null() {
                String::new()
            } else {
                format!(" (was {old})")
            };
            self.changes
                .push(format!("{}: {new}{was}", dotted(pointer)));
        }
        Ok(())
    }

    fn compare(&mut self, pointer: &str, desired: &Value) {
        let found = self.document.pointer(pointer);
        if let Some(new) = desired.pointer(pointer).filter(|new| Some(*new) != found) {
            let name = dotted(pointer);
            self.skipped.push(format!(
                "{name} is not set to {new}: a running etcd depends on it"
            ));
        }
    }

    fn add_names(&mut self, pointer: &str, desired: &Value) -> Result<(), String> {
        let mut names = list(self.document.pointer(pointer)).ok_or_else(|| unexpected(pointer))?;
        let mut added = list(desired.pointer(pointer)).unwrap_or_default();
        added.retain(|name| !names.contains(name));
        if !added.is_empty() {
            let shown: Vec<_> = added.iter().filter_map(Value::as_str).collect();
            self.changes
                .push(format!("{}: add {}", dotted(pointer), shown.join(", ")));
            names.extend(added);
            *self.field(pointer)? = names.into();
        }
        Ok(())
    }

    /// Sets the desired flags by name. Up to v1beta3 they are a mapping, since v1beta4 a list.
    pub(super) fn set_flags(&mut self, pointer: &str, desired: &Value) -> Result<(), String> {
        let is_list = desired.pointer(pointer).is_some_and(Value::is_array);
        let desired = flags(desired.pointer(pointer)).unwrap_or_default();
        let mut all = flags(self.document.pointer(pointer)).ok_or_else(|| unexpected(pointer))?;
        let (before, mut seen) = (self.changes.len(), Vec::new());
        for (name, _) in &desired {
            let (old, new) = (values(&all, name), values(&desired, name));
            if old == new || seen.contains(&name) {
                continue;
            }
            seen.push(name);
            let flag = format!("{}: --{name}={}", dotted(pointer), new.join(" "));
            if let Some(why) = new
                .iter()
                .find_map(|value| self.why_unusable(pointer, name, value))
            {
                self.skipped.push(format!("{flag} is left out: {why}"));
                continue;
            }
            if let Some(other) = other_spelling(&all, name, &new) {
                let why = format!("etcd would exit because --{other} is there, too");
                self.skipped.push(format!("{flag} is left out: {why}"));
                continue;
            }
            let was = if old.is_empty() {
                String::new()
            } else {
                format!(" (was {})", old.join(" "))
            };
            self.changes.push(format!("{flag}{was}"));
            all.retain(|(other, _)| other != name);
            all.extend(new.into_iter().map(|value| (name.clone(), value)));
        }
        if self.changes.len() > before {
            let all = all.into_iter();
            *self.field(pointer)? = if is_list {
                all.map(|(name, value)| json!({"name": name, "value": value}))
                    .collect()
            } else {
                all.collect()
            };
        }
        Ok(())
    }

    /// Says why a flag would keep the pod that kubeadm writes from starting on some node.
    fn why_unusable(&self, pointer: &str, name: &str, value: &str) -> Option<&'static str> {
        if value
            .parse()
            .is_ok_and(|ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified())
        {
            return Some("all nodes would get this one address");
        }
        let names_file = ["file", "path", "dir", "config"]
            .iter()
            .any(|it| name.ends_with(it));
        if !names_file || !value.starts_with('/') {
            return None;
        }
        let text = |pointer| self.document.pointer(pointer).and_then(Value::as_str);
        let certificates = Path::new(text("/certificatesDir").unwrap_or(PkiSpec::KUBEADM_DIR));
        let path = Path::new(value);
        let is_mounted = if pointer.starts_with("/etcd") {
            let data = text("/etcd/local/dataDir").unwrap_or("/var/lib/etcd");
            path.starts_with(certificates.join("etcd")) || path.starts_with(data)
        } else {
            let volumes = self
                .document
                .pointer(&pointer.replace("extraArgs", "extraVolumes"));
            let volumes = volumes.and_then(Value::as_array);
            let extra = volumes
                .into_iter()
                .flatten()
                .filter_map(|it| it["mountPath"].as_str());
            path.starts_with(certificates)
                || extra.chain(TRUST_STORES).any(|it| path.starts_with(it))
        };
        (!is_mounted).then_some("kubeadm mounts no volume there")
    }
}

pub(super) fn api_of(document: &Value) -> Result<KubeadmApi, String> {
    let version = document["apiVersion"].as_str().unwrap_or_default();
    let is_it = |api: &KubeadmApi| version.strip_prefix("kubeadm.k8s.io/") == Some(api.as_str());
    let api = KubeadmApi::ALL.into_iter().find(is_it);
    api.ok_or_else(|| format!("found apiVersion {version:?}, expected v1beta2 to v1beta4"))
}

/// Writes a document as YAML, if that reads back as the same document.
pub(super) fn to_text(document: &Value) -> Option<String> {
    let text = write(&Yaml::of(document)?);
    (parse_value(&text).as_ref() == Ok(document)).then_some(text)
}

pub(super) fn parse_value(text: &str) -> Result<Value, String> {
    let tree = parse(text.as_bytes()).map_err(|error| error.to_string())?;
    to_value(&tree).map_err(|error| error.to_string())
}

fn dotted(pointer: &str) -> String {
    pointer.trim_start_matches('/').replace('/', ".")
}

fn unexpected(pointer: &str) -> String {
    format!(
        "{} is not written the way kubeadm writes it",
        dotted(pointer)
    )
}

fn list(value: Option<&Value>) -> Option<Vec<Value>> {
    match value {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(value) => value.as_array().cloned(),
    }
}

pub(super) fn flags(value: Option<&Value>) -> Option<Vec<(String, String)>> {
    let pair = |name: &str, value: &Value| Some((name.to_owned(), value.as_str()?.to_owned()));
    match value {
        Some(Value::Object(flags)) => flags
            .iter()
            .map(|(name, value)| pair(name, value))
            .collect(),
        value => list(value)?
            .iter()
            .map(|it| pair(it["name"].as_str()?, &it["value"]))
            .collect(),
    }
}

pub(super) fn values(flags: &[(String, String)], name: &str) -> Vec<String> {
    let named = flags.iter().filter(|(other, _)| other == name);
    named.map(|(_, value)| value.clone()).collect()
}

/// Finds the flag that is the experimental spelling of `name`, or its newer one.
fn other_spelling<'a>(
    flags: &'a [(String, String)],
    name: &str,
    values: &[String],
) -> Option<&'a str> {
    let found = flags.iter().find(|(other, other_value)| {
        supersedes(other, other_value, name) || values.iter().any(|it| supersedes(name, it, other))
    });
    found.map(|(other, _)| other.as_str())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LIVE: &str = "\
apiServer:
  certSANs:
  - old.test
  extraArgs:
  - name: audit-policy-file
    value: /etc/kubernetes/audit/policy.yaml
  extraVolumes:
  - hostPath: /etc/kubernetes/audit
    mountPath: /etc/kubernetes/audit
    readOnly: true
apiVersion: kubeadm.k8s.io/v1beta4
controllerManager:
  extraArgs:
  - name: terminated-pod-gc-threshold
    value: \"100\"
dns: {}
etcd:
  local:
    dataDir: /var/lib/etcd
kubernetesVersion: v1.34.3
";

    fn merged(live: &str, desired: &str) -> Result<(String, ClusterConfiguration), String> {
        let (mut live, api) = ClusterConfiguration::parse(live)?;
        let desired = format!("apiVersion: kubeadm.k8s.io/{}\n{desired}", api.as_str());
        let text = live.merge(&ClusterConfiguration::parse(&desired)?.0)?;
        Ok((text, live))
    }

    #[test]
    fn only_the_fields_concerned_change() {
        let desired = "kubernetesVersion: v1.30.0\ncontrolPlaneEndpoint: lb:6443\n\
            apiServer: {certSANs: [lb], extraArgs: [{name: audit-log-path, value: /etc/kubernetes/audit/log},\n  \
            {name: oidc-ca-file, value: /opt/ca.crt}, {name: bind-address, value: 10.0.0.11}]}\n\
            etcd: {local: {dataDir: /data, extraArgs: [{name: snapshot-count, value: '5'}]}}\n";
        let (text, result) = merged(LIVE, desired).unwrap();
        let log = "  - name: audit-log-path\n    value: /etc/kubernetes/audit/log\n";
        let count = "    extraArgs:\n    - name: snapshot-count\n      value: \"5\"\n";
        let expected = LIVE
            .replace("  - old.test\n", "  - old.test\n  - lb\n")
            .replace("  extraVolumes:", &format!("{log}  extraVolumes:"))
            .replace("kubernetesVersion", &format!("{count}kubernetesVersion"))
            + "controlPlaneEndpoint: lb:6443\n";
        assert_eq!(parse_value(&text), parse_value(&expected));
        assert_eq!(
            (result.changes.len(), result.skipped.len()),
            (4, 3),
            "{result:?}"
        );
        let (again, result) = merged(&text, desired).unwrap();
        assert!(again == text && result.changes.is_empty());
    }

    #[test]
    fn flags_are_a_mapping_before_v1beta4() {
        let live = "apiVersion: kubeadm.k8s.io/v1beta3\napiServer: {extraArgs: {a: x, b: x}}\n";
        let (text, result) = merged(live, "apiServer: {extraArgs: {b: z}}").unwrap();
        let flags = &parse_value(&text).unwrap()["apiServer"]["extraArgs"];
        assert_eq!(*flags, json!({"a": "x", "b": "z"}));
        assert_eq!(result.changes, ["apiServer.extraArgs: --b=z (was x)"]);
    }

    #[test]
    fn no_flag_of_etcd_ends_up_in_both_spellings() {
        let etcd = |flag: &str| format!("etcd: {{local: {{extraArgs: {{{flag}}}}}}}\n");
        for (old, new) in [
            (
                "experimental-corrupt-check-time: 1h",
                "corrupt-check-time: 1h",
            ),
            (
                "experimental-initial-corrupt-check: 'true'",
                "feature-gates: InitialCorruptCheck=true",
            ),
        ] {
            for (live, desired) in [(old, new), (new, old)] {
                let live = format!("apiVersion: kubeadm.k8s.io/v1beta3\n{}", etcd(live));
                let (_, result) = merged(&live, &etcd(desired)).unwrap();
                assert_eq!((result.changes.len(), result.skipped.len()), (0, 1));
            }
        }
    }

    #[test]
    fn a_local_etcd_gets_the_state_existing_once() {
        let edit = ClusterConfiguration::with_existing_state;
        let old = LIVE.replace("v1beta4", "v1beta3");
        let list = "[{name: initial-cluster-state, value: existing}]";
        for (before, flags) in [(LIVE, list), (&old, "{initial-cluster-state: existing}")] {
            let expected =
                before.replace("  local:\n", &format!("  local:\n    extraArgs: {flags}\n"));
            for before in [before, &expected.replace("existing", "new")] {
                let after = edit(before).unwrap().unwrap();
                assert_eq!(parse_value(&after), parse_value(&expected));
                assert_eq!(edit(&after), Ok(None));
            }
        }
        let external = LIVE.replace("local:", "external:");
        assert_eq!(edit(&external), Ok(None));
        let (moved_back, _) = merged(&external, "etcd: {local: {dataDir: /d}}").unwrap();
        assert_eq!(edit(&moved_back), Ok(None));
    }

    #[test]
    fn another_topology_replaces_etcd_alone() {
        let (text, _) = merged(LIVE, "etcd: {external: {endpoints: [e]}}").unwrap();
        let expected = LIVE.replace(
            "local:\n    dataDir: /var/lib/etcd",
            "external: {endpoints: [e]}",
        );
        assert_eq!(parse_value(&text), parse_value(&expected));
    }

    proptest! {
        #[test]
        fn other_fields_keep_their_meaning_or_the_text_is_refused(
            rest in "(extraArgs|on|010|~|[-:,{}\\[\\] '\n]|\n  ){0,16}",
        ) {
            let live = format!("{LIVE}scheduler:\n  {rest}");
            if let Ok((text, _)) = merged(&live, "apiServer: {certSANs: [lb]}") {
                let [old, new] = [live, text].map(|text| parse_value(&text).unwrap());
                prop_assert_eq!(&old["scheduler"], &new["scheduler"]);
            }
        }
    }
}
