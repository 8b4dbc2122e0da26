//! The apiserver, the controller manager and the scheduler of a master.

use std::fmt;

use etcdha_manifest::kubeadm::component::{Component, FlagValues};
use etcdha_model::NodeName;

use super::FoundFile;

/// One component on one master.
#[derive(Clone)]
pub struct ComponentFacts {
    pub node: NodeName,
    pub component: Component,
    pub manifest: Option<FoundFile>,
    /// The flags of each of its processes.
    pub running: Vec<FlagValues>,
}

/// Flags may hold credentials.
impl fmt::Debug for ComponentFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ComponentFacts({} on {})",
            self.component.name(),
            self.node
        )
    }
}
