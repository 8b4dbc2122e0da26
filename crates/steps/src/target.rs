//! Where a step happens.

use std::fmt;

use etcdha_model::NodeName;
use serde::{Deserialize, Serialize};

/// Where a step happens. Receipts and JSON hold it as a name; a cluster file can't give a node the
/// names of the other two variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Target {
    /// The node of this name, or for a request to etcd the member that handles it.
    Node(String),
    /// The machine that etcdha runs on, which has the operator's own files.
    Operator,
    /// No single host: the membership, Kubernetes, or several nodes.
    Cluster,
}

impl Target {
    /// Its name in plans and receipts, and among the nodes that the engine knows.
    pub fn name(&self) -> &str {
        match self {
            Self::Node(name) => name,
            Self::Operator => "here",
            Self::Cluster => "all",
        }
    }

    /// The name, if it is a node's.
    pub fn node(&self) -> Option<&str> {
        match self {
            Self::Node(name) => Some(name),
            Self::Operator | Self::Cluster => None,
        }
    }
}

impl From<&str> for Target {
    fn from(name: &str) -> Self {
        let mut reserved = [Self::Operator, Self::Cluster].into_iter();
        let reserved = reserved.find(|target| target.name() == name);
        reserved.unwrap_or_else(|| Self::Node(name.to_owned()))
    }
}

impl From<String> for Target {
    fn from(name: String) -> Self {
        name.as_str().into()
    }
}

impl From<&NodeName> for Target {
    fn from(name: &NodeName) -> Self {
        name.as_str().into()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.name().to_owned()
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_in_released_receipts_keep_their_meaning() {
        let json = r#"["m1","here","all"]"#;
        let targets = [Target::Node("m1".into()), Target::Operator, Target::Cluster];
        assert_eq!(serde_json::from_str::<Vec<Target>>(json).unwrap(), targets);
        assert_eq!(serde_json::to_string(&targets).unwrap(), json);
    }
}
