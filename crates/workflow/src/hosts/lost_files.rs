//! Finds the files that a member's flags name, and that its host lacks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
use etcdha_planner::loss::lost_files::MEMBER_FILES;

/// The flags that name further certificates of a member, which `certs gen` does not write.
const OTHER_MEMBER_FILES: [&str; 4] = [
    "client-cert-file",
    "client-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
];

/// The files that a member lacks, by who can make them.
pub(crate) struct LostMemberFiles {
    /// Those that `certs gen` writes.
    pub(crate) issued: BTreeSet<PathBuf>,
    pub(crate) others: BTreeSet<PathBuf>,
}

impl LostMemberFiles {
    pub(crate) fn find(node: &Node, setup: &EtcdSetup) -> Result<Self, FileError> {
        let named = |flags: &[&str]| {
            let paths = flags.iter().filter_map(|flag| setup.file(flag));
            BTreeSet::from_iter(paths.map(Path::to_owned))
        };
        let others = &named(&OTHER_MEMBER_FILES) | &setup.shared_files();
        Ok(Self {
            issued: without_content(node, named(&MEMBER_FILES))?,
            others: without_content(node, others)?,
        })
    }

    pub(crate) fn all(&self) -> BTreeSet<PathBuf> {
        &self.issued | &self.others
    }
}

fn without_content(node: &Node, paths: BTreeSet<PathBuf>) -> Result<BTreeSet<PathBuf>, FileError> {
    let mut lost = BTreeSet::new();
    for path in paths {
        if !stat::has_content(node.path(&path))? {
            lost.insert(path);
        }
    }
    Ok(lost)
}
