//! Finds the files that a joining member needs from a running one, such as a revocation list.
//!
//! Invariant: no member joins with another list than that one, or without the flag that names it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_inventory::joining::SharedFile;
use etcdha_manifest::EtcdSettings;
use etcdha_model::{MemberSpec, NodeName, RefusalId};

use crate::hosts::etcd_setup::read_setup;
use crate::{Cluster, ObserveError, Refusal};

/// The files that the flags of a running member name, and that its host has.
pub(super) struct SharedFiles {
    holder: NodeName,
    /// Those of the flags that the cluster file lacks.
    undeclared: EtcdSettings,
    digests: BTreeMap<PathBuf, String>,
}

impl SharedFiles {
    /// Returns `None` if the member's settings can't be found.
    pub(super) fn of_member(
        spec: &Cluster,
        member: &MemberSpec,
    ) -> Result<Option<Self>, FileError> {
        let node = spec.node(member);
        let Some(setup) = read_setup(spec, member, &node)? else {
            return Ok(None);
        };
        let mut digests = BTreeMap::new();
        for path in setup.shared_files() {
            if stat::has_content(node.path(&path))? {
                digests.extend(program::digest(node.path(&path))?.map(|digest| (path, digest)));
            }
        }
        let undeclared = setup.undeclared_shared_flags(spec).into_iter();
        let undeclared = undeclared.filter_map(|flag| setup.shared_settings.get_key_value(flag));
        Ok(Some(Self {
            holder: member.name.clone(),
            undeclared: undeclared
                .map(|(flag, value)| (flag.clone(), value.clone()))
                .collect(),
            digests,
        }))
    }

    /// Refuses a member whose flags come from the cluster file, if that lacks one of these.
    pub(super) fn ensure_declared(&self, joining: &NodeName) -> Result<(), Refusal> {
        if self.undeclared.is_empty() {
            return Ok(());
        }
        let flags = Vec::from_iter(self.undeclared.keys().map(String::as_str)).join(" and --");
        let what = format!(
            "{} runs with --{flags}, which the cluster file lacks, so {joining} would not accept \
             the same clients",
            self.holder
        );
        let entry = |(flag, value)| format!("{{name: {flag}, value: {value:?}}}");
        let entries = Vec::from_iter(self.undeclared.iter().map(entry)).join(" and ");
        let fix = format!("add {entries} to the list etcd.extraArgs");
        Err(Refusal::new(RefusalId::ManifestImpossible, what, fix))
    }

    /// Returns the files that a host lacks, or that only their owner can read there. An interrupted
    /// run leaves the second kind.
    ///
    /// # Errors
    /// The host has other contents in one of them. Only the operator knows which are the newer ones.
    pub(super) fn due_on(&self, node: &Node) -> Result<Vec<SharedFile>, ObserveError> {
        let mut due = Vec::new();
        for (path, digest) in &self.digests {
            let (own, holder) = (node.path(path), &self.holder);
            let from = match program::digest(&own)? {
                None => Some(holder.clone()),
                Some(found) if found != *digest => {
                    let what =
                        format!("{} has another {} than {holder}", node.name, path.display());
                    let fix = format!(
                        "move it away on {}, and etcdha copies that of {holder}; if it is the newer \
                         one, copy it to the running members instead",
                        node.name
                    );
                    return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into());
                }
                Some(_) if stat::require(&own)?.mode & 0o044 == 0 => None,
                Some(_) => continue,
            };
            let path = path.clone();
            due.push(SharedFile { path, from });
        }
        Ok(due)
    }
}
