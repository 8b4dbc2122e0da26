//! Reads the apiserver, the controller manager and the scheduler of a master.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::node_setup::ComponentFacts;
use etcdha_manifest::kubeadm::component::{Component, flag_values};

use super::services::read_file;

/// Reads a component's manifest, and the flags of its processes.
pub(crate) fn observe(node: &Node, component: Component) -> Result<ComponentFacts, FileError> {
    let processes = node.processes(component.name())?;
    let running = processes
        .iter()
        .map(|process| flag_values(process.argv.iter().skip(1).map(String::as_str)));
    Ok(ComponentFacts {
        node: node.name.clone(),
        component,
        manifest: read_file(node, Path::new(&component.manifest()))?,
        running: running.collect(),
    })
}
