//! Finds the files that a joining member needs from a running one, such as a revocation list.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::joining::SharedFile;
use etcdha_model::{MemberSpec, NodeName};

use crate::Cluster;
use crate::hosts::etcd_setup::read_setup;

/// Lists the files that the flags of a running member name, and that its host has.
pub(super) fn of_member(spec: &Cluster, member: &MemberSpec) -> Result<Vec<SharedFile>, FileError> {
    let (node, mut files) = (spec.node(member), Vec::new());
    for path in read_setup(spec, member, &node)?
        .map(|setup| setup.shared_files())
        .unwrap_or_default()
    {
        if stat::has_content(node.path(&path))? {
            files.push(copy_of(&path, Some(&member.name)));
        }
    }
    Ok(files)
}

/// Returns those files that a host lacks, or that only their owner can read there. An interrupted
/// run leaves the second kind.
pub(super) fn due_on(node: &Node, shared: &[SharedFile]) -> Result<Vec<SharedFile>, FileError> {
    let mut due = Vec::new();
    for file in shared {
        match stat::at(node.path(&file.path))? {
            None => due.push(file.clone()),
            Some(found) if found.mode & 0o044 == 0 => due.push(copy_of(&file.path, None)),
            Some(_) => {}
        }
    }
    Ok(due)
}

fn copy_of(path: &Path, from: Option<&NodeName>) -> SharedFile {
    SharedFile {
        path: path.to_owned(),
        from: from.cloned(),
    }
}
