//! The list itself, and the questions that commands ask of it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_manifest::kubeadm::component::ComponentPod;

use super::NeededFile;
use crate::host_files::{Presence, certificates_dir};

/// The files of one node. A file has one entry for each setting that names it, and the CAs of a program
/// come before its other files.
#[derive(Clone, Debug, Default)]
pub struct NeededFiles {
    pub(super) files: Vec<NeededFile>,
    /// kubeadm's directory for certificates.
    pub certificates_dir: PathBuf,
    /// The files that are not where kubeadm keeps them, by that usual path. See [`Self::find_moved`].
    pub moved: BTreeMap<PathBuf, PathBuf>,
}

impl NeededFiles {
    pub fn new(certificates_dir: PathBuf) -> Self {
        Self {
            certificates_dir,
            ..Self::default()
        }
    }

    /// Lists what the flags of these pods name.
    pub fn of_pods(pods: &[ComponentPod]) -> Self {
        let mut list = Self::new(certificates_dir(pods));
        pods.iter().for_each(|pod| list.add_component(pod));
        list
    }

    pub fn push(&mut self, file: NeededFile) {
        self.files.push(file);
    }

    pub fn iter(&self) -> impl Iterator<Item = &NeededFile> {
        self.files.iter()
    }

    pub fn read_by<'a>(&'a self, program: &'a str) -> impl Iterator<Item = &'a NeededFile> {
        self.iter().filter(move |file| file.program == program)
    }

    /// Returns the files that a setting of a program names, or is assumed to name.
    pub fn named_by<'a>(
        &'a self,
        program: &'a str,
        setting: &'a str,
    ) -> impl Iterator<Item = &'a NeededFile> {
        self.read_by(program)
            .filter(move |file| file.usage.setting == setting)
    }

    /// Returns where the node has the file that kubeadm keeps at `usual`, which is absolute or in its
    /// directory for certificates.
    pub fn place_of(&self, usual: impl AsRef<Path>) -> PathBuf {
        let usual = self.certificates_dir.join(usual);
        self.moved.get(&usual).cloned().unwrap_or(usual)
    }

    /// Returns those of the wanted files that a program can't start without, and that the node lacks.
    ///
    /// # Errors
    /// Those of `presence`.
    pub fn lost<E>(
        &self,
        is_wanted: impl Fn(&NeededFile) -> bool,
        presence: impl Fn(&Path) -> Result<Presence, E>,
    ) -> Result<BTreeSet<PathBuf>, E> {
        let mut by_path = BTreeMap::<_, Vec<_>>::new();
        for file in self.iter().filter(|it| it.is_required() && is_wanted(it)) {
            by_path.entry(&file.path).or_default().push(file);
        }
        let mut lost = BTreeSet::new();
        for (path, uses) in by_path {
            let found = presence(path)?;
            if uses.iter().any(|file| file.is_lost(found)) {
                lost.insert(path.clone());
            }
        }
        Ok(lost)
    }
}
