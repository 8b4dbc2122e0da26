//! `packages.json`, and the names that entries may have.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use etcdha_model::KubernetesVersion;
use serde::{Deserialize, Serialize};

use super::{INDEX, MAX_ENTRIES, PackagesError, image_name};

const API_VERSION: &str = "etcdha.dev/v1";
const KIND: &str = "Packages";

/// Size limit for the index: 2 KiB for each entry.
const MAX_BYTES: u64 = 1 << 20;

/// The directories that files may be installed below. The others hold state or are virtual.
const ROOTS: [&str; 6] = ["bin", "etc", "lib", "opt", "sbin", "usr"];

/// What packages hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// The processor that the programs run on, such as `amd64`.
    pub architecture: String,
    /// The release of kubeadm and the kubelet.
    pub kubernetes: KubernetesVersion,
    /// The files to install.
    pub files: Vec<PackageFile>,
    /// The archives to import.
    pub images: Vec<ImageArchive>,
}

/// A program, a unit or a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageFile {
    /// The path on a node.
    pub path: PathBuf,
    /// Permission bits.
    pub mode: u32,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256, in hex.
    pub sha256: String,
}

/// An archive that `ctr images import` reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageArchive {
    /// Its name in `images/`.
    pub file: String,
    /// The complete names of its images.
    pub names: Vec<String>,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256, in hex.
    pub sha256: String,
}

/// A file of an archive or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its path in there.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256, in hex.
    pub sha256: String,
}

/// What an entry is, according to its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    Index,
    /// A file to install at this path.
    File(PathBuf),
    /// An archive of images, with this name in `images/`.
    Images(String),
}

impl Place {
    /// Parses the name of an entry.
    ///
    /// # Errors
    /// The name has no place in the layout.
    pub fn of(name: &str) -> Result<Self, PackagesError> {
        let parts: Vec<_> = name.split('/').collect();
        let is_odd = |part: &&str| matches!(*part, "" | "." | "..");
        let why = match parts[..] {
            _ if parts.iter().any(is_odd) => "leads out of its place".to_owned(),
            _ if name.contains(char::is_control) => "has a control character".to_owned(),
            [INDEX] => return Ok(Self::Index),
            ["images", file] => return Ok(Self::Images(file.to_owned())),
            ["files", root, _, ..] if ROOTS.contains(&root) => {
                return Ok(Self::File(format!("/{}", parts[1..].join("/")).into()));
            }
            ["files", ..] => format!("is not below one of /{}", ROOTS.join(", /")),
            _ => format!("is not {INDEX}, files/PATH or images/NAME"),
        };
        Err(PackagesError::entry(name, why))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document<T> {
    api_version: String,
    kind: String,
    #[serde(flatten)]
    rest: T,
}

impl Index {
    /// Reads and validates `packages.json`.
    pub fn decode(input: impl Read) -> Result<Self, PackagesError> {
        let mut bytes = Vec::new();
        let read = input.take(MAX_BYTES).read_to_end(&mut bytes);
        read.map_err(PackagesError::Damaged)?;
        let invalid = |error| PackagesError::entry(INDEX, format!("is not valid: {error}"));
        // The version comes first, because a later one may have other fields.
        let head: Document<()> = serde_json::from_slice(&bytes).map_err(invalid)?;
        if head.api_version != API_VERSION || head.kind != KIND {
            let found = format!("{} of {}", head.kind, head.api_version);
            let why = format!("holds {found:?}, and this etcdha reads {KIND} of {API_VERSION}");
            return Err(PackagesError::entry(INDEX, why));
        }
        let index: Self = serde_json::from_slice(&bytes).map_err(invalid)?;
        index.validate().map(|()| index)
    }

    pub(super) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec_pretty(&Document {
            api_version: API_VERSION.to_owned(),
            kind: KIND.to_owned(),
            rest: self,
        })
    }

    /// Returns the program or unit with this file name.
    pub fn file(&self, name: &str) -> Option<&PackageFile> {
        let is_named = |file: &&PackageFile| file.path.ends_with(name);
        // /etc/default/kubelet is not the kubelet.
        let is_kind = |file: &&PackageFile| name.contains('.') || file.mode & 0o100 != 0;
        self.files.iter().filter(is_named).find(is_kind)
    }

    /// Lists the entries besides the index, with their permission bits.
    pub fn entries(&self) -> impl Iterator<Item = (Entry, u32)> {
        let entry = |name, size, sha256: &String| Entry {
            name,
            size,
            sha256: sha256.clone(),
        };
        let files = self.files.iter().map(move |it| {
            let name = format!("files{}", it.path.display());
            (entry(name, it.size, &it.sha256), it.mode)
        });
        let images = self.images.iter().map(move |it| {
            let name = format!("images/{}", it.file);
            (entry(name, it.size, &it.sha256), 0o644)
        });
        files.chain(images)
    }

    /// Checks that the files can be installed, and that they are enough for a node.
    pub fn validate(&self) -> Result<(), PackagesError> {
        if self.entries().count() > MAX_ENTRIES {
            let why = format!("lists more than {MAX_ENTRIES} entries");
            return Err(PackagesError::entry(INDEX, why));
        }
        if !self.architecture.chars().all(|c| c.is_ascii_alphanumeric()) {
            let why = format!("has the architecture {:?}", self.architecture);
            return Err(PackagesError::entry(INDEX, why));
        }
        let mut names: Vec<PathBuf> = Vec::new();
        for (entry, mode) in self.entries() {
            Place::of(&entry.name)?;
            let name = Path::new(&entry.name);
            if mode & !0o755 != 0 {
                let why = format!("has the mode {mode:04o}, which is beyond 0755");
                return Err(PackagesError::entry(&entry.name, why));
            }
            if (names.iter()).any(|other| other.starts_with(name) || name.starts_with(other)) {
                return Err(PackagesError::entry(&entry.name, "is listed twice"));
            }
            names.push(name.to_owned());
        }
        for archive in &self.images {
            let is_complete = |name: &String| image_name(name).as_ref() == Some(name);
            if archive.names.is_empty() || !archive.names.iter().all(is_complete) {
                let why = "needs image names with registry and tag";
                return Err(PackagesError::entry(
                    format!("images/{}", archive.file),
                    why,
                ));
            }
        }
        self.ensure_complete()
    }

    fn ensure_complete(&self) -> Result<(), PackagesError> {
        let mut needed = vec!["kubeadm", "kubelet", "kubelet.service"];
        if self.file("containerd").is_some() {
            needed.extend(["containerd.service", "containerd-shim-runc-v2", "ctr"]);
            needed.extend(self.file("crun").is_none().then_some("runc"));
        }
        let missing = needed.into_iter().find(|name| self.file(name).is_none());
        missing.map_or(Ok(()), |name| Err(PackagesError::Incomplete(name)))
    }

    /// Checks an entry before it is read, so that one of another size does not fill the disk.
    pub(super) fn verify_header(&self, name: &str, size: u64) -> Result<(), PackagesError> {
        let why = match self.entries().find(|(entry, _)| entry.name == name) {
            Some((listed, _)) if listed.size == size => return Ok(()),
            Some((listed, _)) => format!("has {size} bytes, expected {}", listed.size),
            None => format!("is not listed in {INDEX}, or appears twice"),
        };
        Err(PackagesError::entry(name, why))
    }

    /// Checks that exactly the listed entries were found.
    ///
    /// # Errors
    /// The first difference.
    pub fn verify(&self, found: &[Entry]) -> Result<(), PackagesError> {
        let listed = self.entries().map(|(entry, _)| (entry.name.clone(), entry));
        let mut listed: BTreeMap<_, _> = listed.collect();
        for entry in found {
            let why = match listed.remove(&entry.name) {
                Some(expected) if expected == *entry => continue,
                Some(expected) if expected.size != entry.size => {
                    format!("has {} bytes, expected {}", entry.size, expected.size)
                }
                Some(expected) => {
                    format!(
                        "has sha256 {}, expected {:?}",
                        entry.sha256, expected.sha256
                    )
                }
                None => format!("is not listed in {INDEX}, or appears twice"),
            };
            return Err(PackagesError::entry(&entry.name, why));
        }
        match listed.pop_first() {
            Some((name, _)) => Err(PackagesError::entry(name, "is missing")),
            None => Ok(()),
        }
    }
}
