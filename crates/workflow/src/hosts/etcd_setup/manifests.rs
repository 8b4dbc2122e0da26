//! Finds the static pods that run etcd in a directory, whatever their files are called.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::MemberSpec;
use etcdha_planner::member_files::etcd_manifest;

use super::find_process;

/// The manifests of etcd in one directory.
#[derive(Debug, Default)]
pub(super) struct EtcdManifests {
    /// Each pod that runs etcd, with the contents of its file.
    pub(super) pods: Vec<(EtcdSetup, Vec<u8>)>,
    /// Each file that has "etcd" in its name and is not a pod, with the reason.
    pub(super) unreadable: Vec<(PathBuf, String)>,
}

impl EtcdManifests {
    pub(super) fn read(node: &Node, directory: &Path) -> Result<Self, FileError> {
        let mut found = Self::default();
        for name in node.manifests(directory)? {
            let path = directory.join(&name);
            let bytes = node.read(&path)?.unwrap_or_default();
            match StaticPod::parse(&bytes) {
                Ok(pod) => {
                    // A script in etcd's image may as well be a backup job, so the file's name
                    // decides.
                    let setup = EtcdSetup::of_pod(path, &pod)
                        .filter(|setup| !setup.has_hidden_flags || name.contains("etcd"));
                    found.pods.extend(setup.map(|setup| (setup, bytes)));
                }
                Err(error) if name.contains("etcd") => {
                    found.unreadable.push((path, error.to_string()));
                }
                Err(_) => {}
            }
        }
        Ok(found)
    }

    /// Returns the pod of a member. If several manifests describe it, the result is the one whose
    /// flags the running process has, and names the others as its copies.
    pub(super) fn of_member(
        self,
        member: &MemberSpec,
        node: &Node,
    ) -> Result<Option<EtcdSetup>, FileError> {
        let mut candidates: Vec<_> = self.pods.into_iter().map(|(setup, _)| setup).collect();
        // A host may also run the member of another cluster, such as one for Kubernetes' events.
        let has_name = |setup: &EtcdSetup| setup.value("name") == Some(member.etcd_name());
        if candidates.iter().any(has_name) {
            candidates.retain(has_name);
        }
        if candidates.len() < 2 {
            return Ok(candidates.pop());
        }
        // Without a process to go by, the file with kubeadm's name is the most likely one.
        candidates.sort_by_key(|setup| setup.path != etcd_manifest());
        let mut chosen = 0;
        for (index, setup) in candidates.iter().enumerate() {
            let process = find_process(setup, node)?;
            if process.is_some_and(|(_, started_with)| started_with == setup.settings) {
                chosen = index;
                break;
            }
        }
        let mut setup = candidates.remove(chosen);
        setup.copies = candidates.into_iter().map(|copy| copy.path).collect();
        tracing::debug!(
            node = %node.name,
            manifest = %setup.path.display(),
            copies = ?setup.copies,
            "several manifests describe this member"
        );
        Ok(Some(setup))
    }
}
