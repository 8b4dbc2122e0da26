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

/// The flags that name further certificates of a member, which `certs gen` does not write.
const OTHER_MEMBER_FILES: [&str; 4] = [
    "client-cert-file",
    "client-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
];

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

/// Returns the files that these pods can't start without, and that the master does not have.
///
/// # Errors
/// Those of `presence`.
pub fn lacking_files<E>(
    pods: &[ComponentPod],
    presence: impl Fn(&Path) -> Result<Presence, E>,
) -> Result<BTreeSet<PathBuf>, E> {
    let pki = certificates_dir(pods);
    let needed: BTreeSet<_> = pods.iter().flat_map(|pod| pod.needed_files(&pki)).collect();
    let mut lacking = BTreeSet::new();
    for path in needed {
        if presence(&path)?.is_lost(&path) {
            lacking.insert(path);
        }
    }
    // A sidecar may write the configuration when the pod starts.
    let plain = pods.iter().filter(|pod| !pod.has_sidecar());
    let configuration = plain.flat_map(|pod| pod.configuration_files(&pki));
    lacking.extend(without_content(configuration.collect(), &presence)?);
    Ok(lacking)
}

/// Files that a member's flags name, by who can make them.
pub struct NamedMemberFiles {
    /// Those that `certs gen` writes.
    pub issued: BTreeSet<PathBuf>,
    pub others: BTreeSet<PathBuf>,
}

impl NamedMemberFiles {
    pub fn of(setup: &EtcdSetup) -> Self {
        let named = |flags: &[&str]| {
            let paths = flags.iter().filter_map(|flag| setup.file(flag));
            BTreeSet::from_iter(paths.map(Path::to_owned))
        };
        Self {
            issued: named(&MEMBER_FILES),
            others: &named(&OTHER_MEMBER_FILES) | &setup.shared_files(),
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
