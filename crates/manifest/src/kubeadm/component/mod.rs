//! The pod of a control plane component: what a running master has, against what kubeadm would
//! write for a new one.
//!
//! The pods are compared as whole documents, so a field that etcdha has never heard of is carried
//! over like any other. `adapt.rs` replaces what belongs to the running master's host, `compare.rs`
//! lists the differences and makes the patch for kubeadm, `files.rs` finds what the pod needs on
//! its host, and `adopt.rs` records the differences in kubeadm's configuration. `declared.rs` gives
//! the pod and that configuration what the cluster file declares, and `upgrade.rs` takes the pod to
//! another release.

use etcdha_model::{ClusterSpec, ComponentSpec, KubernetesVersion};

mod adapt;
mod adopt;
mod compare;
mod declared;
mod files;
mod flex_volumes;
mod previous;
#[cfg(test)]
mod tests;
mod upgrade;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::user_config::drop_nulls;
use crate::flags::file_name;
use crate::yaml::{parse, to_value};
use crate::{ATTEMPT_ANNOTATION, ManifestError};

pub use adapt::{HostChange, NotAdaptable};
pub use compare::Difference;
pub use declared::DeclaredNames;
pub(super) use files::files_named_by;
pub use files::{CONFIGURATION_FLAGS, HostVolume, NamedFile, Provider};
pub use flex_volumes::{FLEX_VOLUME_FLAG, WRITABLE_FLEX_VOLUME_DIR};
pub use upgrade::upgraded_manifest;

/// The directories of trusted CAs that kubeadm mounts if the host has them. They differ between
/// distributions, so each host keeps its own.
pub(super) const TRUST_STORES: [&str; 7] = [
    "/etc/ca-certificates",
    "/etc/pki",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/certs",
    "/etc/ssl/certs",
    "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates",
];

/// A program of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Component {
    /// kube-apiserver.
    Apiserver,
    /// kube-controller-manager.
    ControllerManager,
    /// kube-scheduler.
    Scheduler,
}

impl Component {
    /// All of them, the apiserver first.
    pub const ALL: [Self; 3] = [Self::Apiserver, Self::ControllerManager, Self::Scheduler];

    /// The name of its program, its container and its pod.
    pub fn name(self) -> &'static str {
        match self {
            Self::Apiserver => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
        }
    }

    /// The path at which kubeadm writes its manifest.
    pub fn manifest(self) -> String {
        format!("/etc/kubernetes/manifests/{}.yaml", self.name())
    }

    /// Returns its key in the cluster file, and what that declares for it.
    pub fn declared(self, spec: &ClusterSpec) -> (&'static str, ComponentSpec) {
        let [apiserver, controller_manager, scheduler] = spec.components();
        match self {
            Self::Apiserver => apiserver,
            Self::ControllerManager => controller_manager,
            Self::Scheduler => scheduler,
        }
    }

    /// Its section in a ClusterConfiguration.
    pub(super) fn section(self) -> &'static str {
        match self {
            Self::Apiserver => "apiServer",
            Self::ControllerManager => "controllerManager",
            Self::Scheduler => "scheduler",
        }
    }
}

/// The values of each flag, in the order of the command line.
pub type FlagValues = BTreeMap<String, Vec<String>>;

/// Reads the arguments of a Kubernetes program, without the program's own name. Such a program
/// takes nothing but flags, so a word without a dash is the value of the flag before it.
pub fn flag_values<'a>(arguments: impl IntoIterator<Item = &'a str>) -> FlagValues {
    let mut flags = FlagValues::new();
    let mut words = arguments.into_iter().peekable();
    while let Some(word) = words.next() {
        let (name, value) = if let Some(long) = word.strip_prefix("--") {
            match long.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (long, None),
            }
        } else if let Some((name, rest)) = word
            .strip_prefix('-')
            .and_then(|short| short.split_at_checked(1))
        {
            let value = rest.trim_start_matches('=');
            (name, (!value.is_empty()).then_some(value))
        } else {
            continue;
        };
        let value = value.or_else(|| words.next_if(|next| !next.starts_with('-')));
        let values = flags.entry(name.replace('_', "-")).or_default();
        values.push(value.unwrap_or("true").to_owned());
    }
    flags
}

/// Why a manifest is not the pod of a component.
#[derive(Debug, thiserror::Error)]
pub enum ComponentError {
    /// It is not YAML that the kubelet would read.
    #[error(transparent)]
    Unreadable(#[from] ManifestError),
    /// No container has the component's name.
    #[error("found no container named {0}, as kubeadm writes it")]
    NoContainer(&'static str),
    /// Another program starts the component, so its flags can't be told from that program's.
    #[error("found the program {found}, expected {expected} itself")]
    Wrapped {
        /// The first word of the command.
        found: String,
        expected: &'static str,
    },
}

/// A component's pod, without the differences that have no effect: the order and the spelling of
/// flags, empty fields, and the host's stores of trusted CAs.
#[derive(Clone, PartialEq)]
pub struct ComponentPod {
    component: Component,
    /// The pod. Its component's container has neither `command` nor `args`.
    document: Value,
    program: String,
    flags: FlagValues,
}

/// Flags and variables may hold credentials.
impl fmt::Debug for ComponentPod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ComponentPod")
            .field(&self.component)
            .finish()
    }
}

impl ComponentPod {
    /// Parses a manifest.
    pub fn parse(component: Component, manifest: &[u8]) -> Result<Self, ComponentError> {
        let parsed = document_of(manifest)?;
        let mut document = json!({"metadata": parsed["metadata"], "spec": parsed["spec"]});
        drop_trust_stores(&mut document);
        let name = component.name();
        let container = main_container(&mut document, component);
        let container = container
            .and_then(Value::as_object_mut)
            .ok_or(ComponentError::NoContainer(name))?;
        let command = container.shift_remove("command").unwrap_or_default();
        let args = container.shift_remove("args").unwrap_or_default();
        let mut words = items(&command).filter_map(Value::as_str);
        let program = words.next().unwrap_or(name).to_owned();
        if file_name(&program) != name {
            return Err(ComponentError::Wrapped {
                found: program,
                expected: name,
            });
        }
        let flags = flag_values(words.chain(items(&args).filter_map(Value::as_str)));
        Ok(Self {
            component,
            document,
            program,
            flags,
        })
    }

    /// The component that it runs.
    pub fn component(&self) -> Component {
        self.component
    }

    /// The component's flags, with references to variables as they are written.
    pub fn flags(&self) -> &FlagValues {
        &self.flags
    }

    /// The last value of a flag.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.flags.get(name)?.last().map(String::as_str)
    }

    /// The images of all its containers.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.containers()
            .filter_map(|container| container["image"].as_str())
    }

    /// The image of the component's container.
    pub fn image(&self) -> &str {
        self.container()["image"].as_str().unwrap_or_default()
    }

    /// The release in the tag of that image.
    pub fn release(&self) -> Option<KubernetesVersion> {
        KubernetesVersion::from_image(self.image())
    }

    /// Returns true if it has another container beside the component's.
    pub fn has_sidecar(&self) -> bool {
        self.containers().count() > 1
    }

    /// The variables of the component's container whose values are in the manifest.
    pub fn environment(&self) -> BTreeMap<String, String> {
        environment_of(self.container())
    }

    /// Returns true if the component would act without holding the lease.
    pub fn has_election_off(&self) -> bool {
        let value = self.flag("leader-elect");
        value.and_then(crate::flags::parse_bool) == Some(false)
    }

    fn containers(&self) -> impl Iterator<Item = &Value> {
        let spec = &self.document["spec"];
        items(&spec["containers"]).chain(items(&spec["initContainers"]))
    }

    fn container(&self) -> &Value {
        let mut containers = self.containers();
        let found = containers.find(|container| container["name"] == self.component.name());
        found.unwrap_or(&Value::Null)
    }
}

/// Parses a manifest, and leaves out what has no effect on its pod.
fn document_of(manifest: &[u8]) -> Result<Value, ManifestError> {
    let mut document = to_value(&parse(manifest)?)?;
    drop_nulls(&mut document);
    if let Some(Value::Object(annotations)) = document.pointer_mut("/metadata/annotations") {
        annotations.shift_remove(ATTEMPT_ANNOTATION);
    }
    Ok(document)
}

/// The variables of a container whose values are in its `env`.
pub(super) fn environment_of(container: &Value) -> BTreeMap<String, String> {
    let variables = items(&container["env"]).filter_map(|variable| {
        let name = variable["name"].as_str()?;
        Some((name.to_owned(), variable["value"].as_str()?.to_owned()))
    });
    variables.collect()
}

/// Sets a variable in a container's `env`.
pub(super) fn set_variable(container: &mut Value, name: &str, value: &str) {
    let mut variables: Vec<_> = items(&container["env"]).cloned().collect();
    let variable = json!({"name": name, "value": value});
    match variables.iter_mut().rfind(|other| other["name"] == name) {
        Some(existing) => *existing = variable,
        None => variables.push(variable),
    }
    if let Value::Object(fields) = container {
        fields.insert("env".to_owned(), variables.into());
    }
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn main_container(document: &mut Value, component: Component) -> Option<&mut Value> {
    let containers = document.pointer_mut("/spec/containers")?.as_array_mut()?;
    containers
        .iter_mut()
        .find(|container| container["name"] == component.name())
}

/// Removes the volumes that mount a trust store at its own path, in a pod with one container.
/// Another container may use them too, and then they are compared like any other.
fn drop_trust_stores(document: &mut Value) {
    let spec = &document["spec"];
    if items(&spec["containers"]).count() + items(&spec["initContainers"]).count() != 1 {
        return;
    }
    let mounts = &spec["containers"][0]["volumeMounts"];
    let is_trust_store = |volume: &&Value| {
        let path = &volume["hostPath"]["path"];
        let mut own = items(mounts).filter(|mount| mount["name"] == volume["name"]);
        TRUST_STORES.iter().any(|store| path == store)
            && own.all(|mount| mount["mountPath"] == *path)
    };
    let stores = items(&spec["volumes"]).filter(is_trust_store);
    let names: Vec<_> = stores.map(|volume| volume["name"].clone()).collect();
    for pointer in ["/spec/volumes", "/spec/containers/0/volumeMounts"] {
        if let Some(Value::Array(list)) = document.pointer_mut(pointer) {
            list.retain(|item| !names.contains(&item["name"]));
        }
    }
}
