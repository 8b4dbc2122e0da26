//! Tells what the files that were found on a node are.

use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_model::{ClusterSpec, Frontend, MemberSpec, file_text};

use super::InstallRequest;
use crate::frontend_files::{CONFIG_DIR, CONFIG_FILE, is_template};

/// Returns the declared front end plus the services in the node's own file: a virtual address that
/// was dropped from the cluster file is still in the kernel.
pub fn with_own_file(declared: &Frontend, node: &FrontEndHost) -> Frontend {
    let mut all = declared.clone();
    for (key, service) in own_file(node).into_iter().flat_map(|own| own.services) {
        all.services.entry(key).or_insert(service);
    }
    all
}

/// Returns what the node's own file says, if it has a valid one.
pub(super) fn own_file(node: &FrontEndHost) -> Option<Frontend> {
    let found = node.files.get(&Path::new(CONFIG_DIR).join(CONFIG_FILE))?;
    let checked = Frontend::parse(&file_text(&found.bytes)).ok()?;
    Some(checked.frontend)
}

/// With `manage_etc_hosts`, cloud-init writes `/etc/hosts` at each boot from a template, which the
/// comment at the top names.
pub fn cloud_init_template(hosts: &[u8]) -> Option<PathBuf> {
    let text = String::from_utf8_lossy(hosts);
    let mut words = text.split_whitespace().map(Path::new);
    words.find(|it| is_template(it)).map(Path::to_owned)
}

/// Returns the selected nodes.
pub(super) fn selected_nodes<'n>(
    request: &InstallRequest,
    nodes: &'n [FrontEndHost],
) -> Vec<(&'n FrontEndHost, MemberSpec)> {
    let is_selected =
        |node: &&FrontEndHost| request.nodes.is_empty() || request.nodes.contains(&node.name);
    let spec: &ClusterSpec = &request.spec;
    let selected = nodes.iter().filter(is_selected);
    selected
        .filter_map(|node| Some((node, spec.member(&node.name)?.clone())))
        .collect()
}
