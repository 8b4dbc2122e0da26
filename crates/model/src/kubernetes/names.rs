//! How objects and their resources are named and sent in Kubernetes' API.

use std::fmt;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// Names an object, in any version of its API group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// It is empty for the core group.
    pub group: String,
    pub kind: String,
    /// It is empty for an object without a namespace.
    pub namespace: String,
    pub name: String,
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

impl ObjectId {
    pub fn new(api_version: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            group: group_of(api_version).to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    pub fn is(&self, group: &str, kind: &str) -> bool {
        self.group == group && self.kind == kind
    }

    /// Returns `NAMESPACE/NAME`, or only the name.
    pub fn full_name(&self) -> String {
        match self.namespace.as_str() {
            "" => self.name.clone(),
            namespace => format!("{namespace}/{}", self.name),
        }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.full_name())
    }
}

/// A resource that an apiserver serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiResource {
    /// Such as `v1` or `apps/v1`.
    pub api_version: String,
    pub kind: String,
    pub plural: String,
    /// Its singular, and its short names.
    pub other_names: Vec<String>,
    pub is_namespaced: bool,
    /// True if the status is written by a request of its own.
    pub has_status: bool,
}

impl ApiResource {
    pub fn group(&self) -> &str {
        group_of(&self.api_version)
    }

    /// Returns the path below which a version of a group has its resources.
    pub fn root(api_version: &str) -> String {
        match group_of(api_version) {
            "" => format!("/api/{api_version}"),
            _ => format!("/apis/{api_version}"),
        }
    }

    /// Returns the path of its objects in a namespace, or with an empty one of all of them.
    pub fn collection(&self, namespace: &str) -> String {
        let (root, plural) = (Self::root(&self.api_version), &self.plural);
        if self.is_namespaced && !namespace.is_empty() {
            format!("{root}/namespaces/{namespace}/{plural}")
        } else {
            format!("{root}/{plural}")
        }
    }

    /// Returns the path of one object. The name of a role may have any character but `/` and `%`.
    pub fn path(&self, id: &ObjectId) -> String {
        let name = utf8_percent_encode(&id.name, NON_ALPHANUMERIC);
        format!("{}/{name}", self.collection(&id.namespace))
    }
}

/// An object in one of the encodings that an apiserver accepts. It has no `Debug`, because it may be a
/// Secret.
#[derive(Clone)]
pub enum ObjectBody {
    Protobuf(Vec<u8>),
    Json(String),
}
