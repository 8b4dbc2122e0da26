//! Reads the manifests to lint, and the other files in their directories.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use etcdha_host::node::{TypedPath, resolve_user_path};
use etcdha_host::{files, stat};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::ManifestError;
use etcdha_manifest::flags::Program;
use etcdha_manifest::lint::{LintFile, Sibling};
use etcdha_manifest::pod::StaticPod;

use super::LintError;

/// A manifest that was read.
pub(super) struct InputManifest {
    /// Its name as the operator wrote it.
    pub(super) display_name: String,
    /// Its path, with links resolved as on its host.
    path: PathBuf,
    /// The absolute path of its directory, with links resolved.
    directory: PathBuf,
    /// Its host and its path there, if the name reveals them.
    host: Option<TypedPath>,
    /// The pod, until it is handed over to be linted.
    pub(super) pod: Result<Option<StaticPod>, ManifestError>,
}

impl InputManifest {
    fn read(typed: &Path, root: Option<&Path>) -> Result<Self, LintError> {
        let path = resolve_user_path(typed, root);
        let bytes = files::read(&path)?;
        let parent = match typed.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => resolve_user_path(parent, root),
            _ => PathBuf::from("."),
        };
        Ok(Self {
            display_name: typed.display().to_string(),
            directory: parent.canonicalize().unwrap_or(parent),
            host: TypedPath::of(typed, root),
            pod: StaticPod::parse(&bytes).map(Some),
            path,
        })
    }

    pub(super) fn take(&mut self) -> Option<LintFile> {
        let pod = self.pod.as_mut().ok()?.take()?;
        // Name the directory as the kubelet does, wherever its links lead.
        let directory = if self.is_for_kubelet() {
            self.root()?.join(below_root(MANIFEST_DIR))
        } else {
            self.directory.clone()
        };
        let directory = directory.to_string_lossy().into_owned();
        Some(LintFile {
            directory,
            ..LintFile::new(self.display_name.clone(), pod)
        })
    }

    /// The root directory of the host whose manifest directory contains it.
    pub(super) fn root(&self) -> Option<PathBuf> {
        if let Some(host) = self.host.as_ref().filter(|_| self.is_for_kubelet()) {
            let root = &host.root;
            return Some(root.canonicalize().unwrap_or_else(|_| root.clone()));
        }
        let below = below_root(MANIFEST_DIR);
        if !self.directory.ends_with(below) {
            return None;
        }
        self.directory
            .ancestors()
            .nth(Path::new(below).components().count())
            .map(Path::to_owned)
    }

    /// Whether the given path is in a host's manifest directory.
    fn is_for_kubelet(&self) -> bool {
        let absolute_path = self.host.as_ref().and_then(|host| host.path.parent());
        absolute_path == Some(Path::new(MANIFEST_DIR))
    }

    /// Its absolute path, with all links resolved except the last component.
    pub(super) fn absolute_path(&self) -> PathBuf {
        let name = Path::new(&self.display_name).file_name();
        self.directory.join(name.unwrap_or_default())
    }

    fn is_ours(&self) -> bool {
        let runs = |pod: &StaticPod| {
            [Program::Etcd, Program::Apiserver]
                .iter()
                .any(|p| p.container(pod).is_some())
        };
        let pod = self.pod.as_ref();
        pod.map_or(true, |pod| pod.as_ref().is_some_and(runs))
    }
}

/// Reads the manifests. For a directory, takes the files that the kubelet would read and that run
/// etcd or kube-apiserver, or can't be parsed. `root` is the root directory of their host, if the
/// operator named it.
pub(super) fn collect(
    paths: &[PathBuf],
    root: Option<&Path>,
) -> Result<Vec<InputManifest>, LintError> {
    let mut all = Vec::new();
    for path in paths {
        // Reading reports why a path can't be inspected.
        if !matches!(stat::is_dir(resolve_user_path(path, root)), Ok(true)) {
            all.push(InputManifest::read(path, root)?);
            continue;
        }
        let before = all.len();
        for name in visible_files(path, root)? {
            let input = InputManifest::read(&path.join(name), root)?;
            if input.is_ours() {
                all.push(input);
            }
        }
        if all.len() == before {
            return Err(LintError::NoManifests { path: path.clone() });
        }
    }
    Ok(all)
}

fn below_root(path: &str) -> &str {
    path.trim_start_matches('/')
}

/// The regular files of a directory that do not start with a dot, as the kubelet reads them.
fn visible_files(directory: &Path, root: Option<&Path>) -> Result<Vec<String>, LintError> {
    let mut names = files::list(resolve_user_path(directory, root))?;
    // The kubelet skips broken links, too.
    let is_file = |name: &str| stat::is_file(resolve_user_path(&directory.join(name), root));
    names.retain(|name| !name.starts_with('.') && matches!(is_file(name), Ok(true)));
    Ok(names)
}

/// A cache of the file names for each pod name, so that each directory is read once.
#[derive(Default)]
pub(super) struct SiblingCache(HashMap<PathBuf, HashMap<String, Vec<String>>>);

impl SiblingCache {
    fn of(&mut self, directory: &Path) -> &HashMap<String, Vec<String>> {
        self.0
            .entry(directory.to_owned())
            .or_insert_with(|| pods_in(directory))
    }
}

fn pods_in(directory: &Path) -> HashMap<String, Vec<String>> {
    let mut pods: HashMap<String, Vec<String>> = HashMap::new();
    for name in visible_files(directory, None).unwrap_or_default() {
        let bytes = files::read(resolve_user_path(&directory.join(&name), None)).ok();
        let pod = bytes.and_then(|bytes| StaticPod::parse(&bytes).ok());
        if let Some(pod) = pod {
            pods.entry(pod.name().to_owned()).or_default().push(name);
        }
    }
    pods
}

/// Adds evidence from the manifest directory: the file's mode, and other files that define the same
/// pod, except those that are linted too. Neither matters for a draft elsewhere.
pub(super) fn add_directory_evidence(
    input: &InputManifest,
    file: &mut LintFile,
    linted: &HashSet<PathBuf>,
    sibling_cache: &mut SiblingCache,
) {
    if !file.is_in_manifest_directory() {
        return;
    }
    let found = stat::at(&input.path).ok().flatten();
    file.evidence.mode = found.map(|found| found.mode);
    let pod = file.pod.name();
    // Use the path that identifies the host, so that links are resolved as on that host.
    let same = sibling_cache
        .of(Path::new(&file.directory))
        .get(pod)
        .into_iter()
        .flatten();
    let others = same.filter(|name| !linted.contains(&input.directory.join(name)));
    file.evidence.siblings = others
        .map(|name| Sibling {
            file: name.clone(),
            pod: pod.to_owned(),
        })
        .collect();
}
