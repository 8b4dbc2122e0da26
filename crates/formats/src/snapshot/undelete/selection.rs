//! Says which keys `--only` means.
//!
//! An apiserver stores an object as `ROOT/[GROUP/]RESOURCE/[NAMESPACE/]NAME`. Only resources that are
//! not built in have the group.

use std::fmt;

use etcdha_model::kubernetes::ApiResource;

use crate::snapshot::objects::is_in;
use crate::snapshot::segments::KeySelector;

/// What the operator has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selected {
    Prefix(String),
    /// It includes everything in the namespace.
    Namespace(String),
    /// It includes what the object owns in its namespace. That is empty for an object without one.
    Object {
        resource: ApiResource,
        namespace: String,
        name: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    pub selected: Selected,
    /// The directory of Kubernetes' keys, such as `/registry/`, if the cluster has apiservers.
    pub root: Option<String>,
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.selected {
            Selected::Prefix(prefix) => f.write_str(prefix),
            Selected::Namespace(name) => write!(f, "namespace/{name}"),
            Selected::Object {
                resource,
                namespace,
                name,
            } => {
                write!(f, "{}/{name}", resource.kind.to_lowercase())?;
                if !namespace.is_empty() {
                    write!(f, " in {namespace}")?;
                }
                Ok(())
            }
        }
    }
}

impl Selection {
    /// Returns the rest of a key of Kubernetes, after the root.
    pub fn object_path<'k>(&self, key: &'k [u8]) -> Option<&'k str> {
        let root = self.root.as_ref()?;
        str::from_utf8(key.strip_prefix(root.as_bytes())?).ok()
    }

    /// True if the operator has named this key.
    pub fn names(&self, key: &[u8]) -> bool {
        let path = self.object_path(key);
        match &self.selected {
            Selected::Prefix(prefix) => key.starts_with(prefix.as_bytes()),
            Selected::Namespace(name) => {
                self.is_own_namespace(key) || path.is_some_and(|path| is_in(path, name))
            }
            Selected::Object { name, .. } => path.is_some_and(|path| {
                path.ends_with(name) && self.object_paths().iter().any(|own| own == path)
            }),
        }
    }

    /// True for the key of the selected namespace itself.
    pub(super) fn is_own_namespace(&self, key: &[u8]) -> bool {
        let name = self
            .object_path(key)
            .and_then(|it| it.strip_prefix("namespaces/"));
        matches!(&self.selected, Selected::Namespace(own) if name == Some(own))
    }

    /// True if this key is named, or may be needed to bring the named ones back.
    pub(super) fn needs(&self, key: &[u8]) -> bool {
        let is_related = |path: &str| {
            let shared = ["namespaces/", "persistentvolumes/", "services/specs/"];
            shared.iter().any(|directory| path.starts_with(directory))
                || matches!(&self.selected, Selected::Object { namespace, .. } if is_in(path, namespace))
        };
        self.names(key) || self.object_path(key).is_some_and(is_related)
    }

    /// Returns what the search through the backups looks for. Of a namespace that was not deleted
    /// itself, that is its objects.
    pub fn key_selector(&self, namespace_exists: bool) -> KeySelector {
        let (text, root) = (self.to_string(), self.root.as_deref().unwrap_or_default());
        let paths = match &self.selected {
            Selected::Prefix(_) => Vec::new(),
            Selected::Namespace(name) if namespace_exists => {
                return KeySelector::objects_in(text, root, name);
            }
            Selected::Namespace(name) => vec![format!("namespaces/{name}")],
            Selected::Object { .. } => self.object_paths(),
        };
        KeySelector::new(
            text,
            paths.iter().map(|path| format!("{root}{path}")).collect(),
        )
    }

    /// Returns where the selected object may be. A group below `k8s.io` need not be built in.
    fn object_paths(&self) -> Vec<String> {
        let Selected::Object {
            resource,
            namespace,
            name,
        } = &self.selected
        else {
            return Vec::new();
        };
        let (group, plural) = (resource.group(), resource.plural.as_str());
        let built_in = match (group, plural) {
            ("", "services") => "services/specs",
            ("", "endpoints") => "services/endpoints",
            ("", "replicationcontrollers") => "controllers",
            ("", "nodes") => "minions",
            ("networking.k8s.io", "ingresses") => "ingress",
            _ => plural,
        };
        let may_be_built_in = !group.contains('.') || group.ends_with(".k8s.io");
        let directories = [format!("{group}/{plural}")].into_iter();
        let directories = directories.chain(may_be_built_in.then(|| built_in.to_owned()));
        let path = |directory| match namespace.as_str() {
            "" => format!("{directory}/{name}"),
            _ => format!("{directory}/{namespace}/{name}"),
        };
        directories.map(path).collect()
    }
}
