//! Which files a host has, and which ones its programs need.
//!
//! A planner names the files that it needs to know about. The collector records whether each is
//! there, and its digest, before every phase of a rebuild or of a repair of files. A question about
//! any other path is refused, so a file that nobody has looked for never counts as missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_manifest::MEMBER_FILES;
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::PkiSpec;
use etcdha_steps::needs_content;

use crate::EtcdSetup;
use crate::needed_files::NeededFiles;

/// The paths that a planner has asked about. Nothing is known of any other path.
#[derive(Clone, Debug, Default)]
pub struct HostFiles {
    /// The host's root directory as messages name it, such as `m1:/`.
    pub root: PathBuf,
    pub files: BTreeMap<PathBuf, FileFacts>,
    /// The ID and the start time of each process of the kubelet and the control plane, by program.
    pub processes: BTreeMap<String, Vec<(u32, u64)>>,
    /// True if etcdha can't have systemd restart a service there.
    pub lacks_systemd: bool,
}

/// What is at one path. The contents are left out, because they may be a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileFacts {
    pub presence: Presence,
    /// The digest of a regular file, in hex.
    pub sha256: Option<String>,
    /// True if every user may read it.
    pub is_public: bool,
    /// True if it is missing, and its place is on a file system that can't be written.
    pub is_read_only: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    #[default]
    Missing,
    EmptyFile,
    FileWithContent,
    /// It is a directory, a socket or a device.
    NotAFile,
}

impl Presence {
    /// Returns true if a program that needs the file at this path can't use what is there.
    pub fn is_lost(self, path: &Path) -> bool {
        self == Self::Missing || (self == Self::EmptyFile && needs_content(path))
    }
}

/// Returns the directory in which the master of these pods has Kubernetes' CA.
pub fn certificates_dir(pods: &[ComponentPod]) -> PathBuf {
    let named = pods.iter().find_map(ComponentPod::certificates_dir);
    named.unwrap_or_else(|| PkiSpec::KUBEADM_DIR.into())
}

/// Files that a member's flags name, by who can make them.
pub struct NamedMemberFiles {
    /// Those that `certs gen` writes.
    pub issued: BTreeSet<PathBuf>,
    pub others: BTreeSet<PathBuf>,
}

impl NamedMemberFiles {
    pub fn of(setup: &EtcdSetup) -> Self {
        let mut list = NeededFiles::default();
        list.add_member(setup);
        let paths = |is_issued: bool| {
            let files = list.iter().filter(|file| {
                file.is_required()
                    && MEMBER_FILES.contains(&file.usage.setting.as_str()) == is_issued
            });
            files.map(|file| file.path.clone()).collect()
        };
        Self {
            issued: paths(true),
            others: paths(false),
        }
    }

    /// Keeps those that the host lacks.
    ///
    /// # Errors
    /// Those of `presence`.
    pub fn lost<E>(self, presence: impl Fn(&Path) -> Result<Presence, E>) -> Result<Self, E> {
        Ok(Self {
            issued: without_content(self.issued, &presence)?,
            others: without_content(self.others, &presence)?,
        })
    }

    pub fn all(&self) -> BTreeSet<PathBuf> {
        &self.issued | &self.others
    }
}

fn without_content<E>(
    paths: BTreeSet<PathBuf>,
    presence: impl Fn(&Path) -> Result<Presence, E>,
) -> Result<BTreeSet<PathBuf>, E> {
    let mut lost = BTreeSet::new();
    for path in paths {
        if presence(&path)? != Presence::FileWithContent {
            lost.insert(path);
        }
    }
    Ok(lost)
}
