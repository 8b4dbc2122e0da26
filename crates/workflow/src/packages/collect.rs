//! Collects packages from a host that has Kubernetes, containerd and the images.
//!
//! Invariant: nothing is taken that belongs to that node or its cluster: no `/etc/kubernetes`, no
//! `/etc/default/kubelet`, no `/etc/cni`, no registry certificates.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_engine::Progress;
use etcdha_formats::packages::{
    Digesting, Entry, ImageArchive, Index, PackageFile, PackagesError, image_name,
};
use etcdha_host::bulk::{Download, PART_BYTES};
use etcdha_host::containerd::{self, Exported};
use etcdha_host::files::{self, FileError};
use etcdha_host::{Host, HostPath, kubeadm, program, stat, systemd};
use etcdha_inventory::node_setup::{KUBELET_UNIT, RUNTIME_UNIT};
use etcdha_model::host::HOST_STATE;
use etcdha_model::{KubernetesVersion, RefusalId};

use super::observe::architecture_of;
use super::open::refusal;
use super::{Packages, Reporting, failed, spool};
use crate::{ObserveError, Refusal};

/// The programs that are taken if the host has them.
const PROGRAMS: [&str; 9] = [
    "kubeadm",
    "kubelet",
    "kubectl",
    "crictl",
    "containerd",
    "containerd-shim-runc-v2",
    "ctr",
    "runc",
    "crun",
];
const CONFIGURATION: [&str; 2] = ["/etc/containerd/config.toml", "/etc/crictl.yaml"];
/// The directories whose files are taken, besides the CNI directory that containerd names.
const DIRECTORIES: [&str; 2] = ["/etc/containerd/conf.d", "/opt/cni/bin"];

const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// What to take from a host.
#[derive(Clone, Debug)]
pub struct CollectRequest {
    pub host: Host,
    /// Its name in messages.
    pub name: String,
    /// A kubeadm configuration on that host, which decides the names of Kubernetes' images.
    pub kubeadm_config: Option<String>,
    /// The complete names of more images.
    pub images: Vec<String>,
}

/// Copies a host's programs, units and images to a temporary file on this machine.
///
/// # Errors
/// The host can't be read; refusals `packages-incomplete` and `release-differs`.
pub fn collect(
    request: &CollectRequest,
    progress: &dyn Fn(Progress),
) -> Result<Packages, ObserveError> {
    let host = &request.host;
    let kubernetes = release(request)?;
    let settings = containerd::settings(host)?;
    let images = list_images(request, &kubernetes, &settings.sandbox_images)?;
    let mut spool = Spool::new(progress)?;
    let mut index = Index {
        architecture: architecture_of(host)?.to_owned(),
        kubernetes,
        files: Vec::new(),
        images: Vec::new(),
    };
    for path in list_files(host, &settings.cni_dirs)? {
        let source = host.path(&path);
        let Entry { size, sha256, .. } = spool.add(&source, &path.to_string_lossy())?;
        index.files.push(PackageFile {
            path,
            mode: stat::require(&source)?.mode & 0o755,
            size,
            sha256,
        });
    }
    let fix = "move that file there, or use a directory: --from-dir";
    let validated = index.validate();
    validated.map_err(|error| refusal(&request.name, &error, fix))?;
    for (number, name) in images.into_iter().enumerate() {
        index.images.push(spool.add_image(request, number, name)?);
    }
    Ok(Packages::spooled(index, spool.file, &spool.entries))
}

fn release(request: &CollectRequest) -> Result<KubernetesVersion, ObserveError> {
    let CollectRequest { host, name, .. } = request;
    let missing = |program| {
        let what = format!("{name}: {}", PackagesError::Incomplete(program));
        let fix = "install it there, or name another host: --from HOST";
        ObserveError::from(Refusal::new(RefusalId::PackagesIncomplete, what, fix))
    };
    let [kubeadm, kubelet] = kubeadm::versions(host)?;
    let kubeadm = kubeadm.ok_or_else(|| missing("kubeadm"))?;
    let kubelet = kubelet.ok_or_else(|| missing("kubelet"))?;
    for program in ["containerd", "ctr"] {
        kubeadm::find(host, program)?.ok_or_else(|| missing(program))?;
    }
    if kubeadm != kubelet {
        let what = format!("{name} has kubeadm {kubeadm} and kubelet {kubelet}");
        let fix = "install the same release of both there";
        return Err(Refusal::new(RefusalId::ReleaseDiffers, what, fix).into());
    }
    Ok(kubeadm)
}

/// Lists the images, all of which the host must have.
fn list_images(
    request: &CollectRequest,
    kubernetes: &KubernetesVersion,
    sandbox: &[String],
) -> Result<BTreeSet<String>, ObserveError> {
    let CollectRequest { host, name, .. } = request;
    // Without a release, kubeadm asks the internet for the latest.
    let selection = match &request.kubeadm_config {
        Some(file) => format!("--config={file}"),
        None => format!("--kubernetes-version={kubernetes}"),
    };
    let command = ["kubeadm", "config", "images", "list", &selection];
    let listed = kubeadm::output(host, &command, LIST_TIMEOUT)?;
    // Its warnings are sentences, not names.
    let listed = listed.lines().filter(|line| line.contains('/'));
    let listed: Vec<_> = listed.filter_map(image_name).collect();
    let others = sandbox.iter().chain(&request.images);
    let mut wanted: BTreeSet<_> = others.filter_map(|it| image_name(it)).collect();
    wanted.extend(listed.iter().cloned());
    let present = containerd::images(host)?;
    let missing: Vec<_> = wanted.difference(&present).cloned().collect();
    let Some(first) = missing.first() else {
        return Ok(wanted);
    };
    let what = format!("{name} lacks these images:\n{}", missing.join("\n"));
    let fix = if missing.iter().any(|it| listed.contains(it)) {
        let selection = etcdha_model::shell_word(&selection);
        format!(
            "on {name}: kubeadm config images pull {selection}; for images of another registry, \
             name your configuration: --kubeadm-config FILE"
        )
    } else {
        format!("on {name}: ctr --namespace=k8s.io images pull {first}")
    };
    Err(Refusal::new(RefusalId::PackagesIncomplete, what, fix).into())
}

fn layers_missing(host: &str, image: &str) -> Refusal {
    let what = format!(
        "{host} lacks layers of the image {image}; with discard_unpacked_layers, containerd \
         deletes them after a pull"
    );
    let fix = format!(
        "on {host}, for this image and any others that lack layers: ctr --namespace=k8s.io content \
         fetch {}",
        etcdha_model::shell_word(image)
    );
    Refusal::new(RefusalId::PackagesIncomplete, what, fix)
}

fn list_files(host: &Host, cni_dirs: &[String]) -> Result<BTreeSet<PathBuf>, FileError> {
    let mut paths: Vec<PathBuf> = CONFIGURATION.map(Into::into).into();
    for program in PROGRAMS {
        paths.extend(kubeadm::find(host, program)?);
    }
    for unit in [KUBELET_UNIT, RUNTIME_UNIT] {
        let named = systemd::property(host, unit, "FragmentPath,DropInPaths")?;
        // Not the drop-ins of all services, nor those that last until the next boot.
        let is_own = |path: &String| path.contains(unit) && !path.starts_with("/run/");
        paths.extend(named.into_iter().filter(is_own).map(Into::into));
    }
    for directory in cni_dirs.iter().map(String::as_str).chain(DIRECTORIES) {
        let names = files::list(host.path(directory))?.into_iter();
        let names = names.filter(|name| !name.starts_with('.'));
        paths.extend(names.map(|name| Path::new(directory).join(name)));
    }
    let mut found = BTreeSet::new();
    for path in paths {
        if stat::is_file(host.path(&path))? {
            found.insert(path);
        }
    }
    Ok(found)
}

/// The temporary file, and the entries in it.
struct Spool<'a> {
    file: File,
    directory: PathBuf,
    entries: Vec<Entry>,
    progress: &'a dyn Fn(Progress),
}

impl<'a> Spool<'a> {
    fn new(progress: &'a dyn Fn(Progress)) -> Result<Self, FileError> {
        let (file, directory) = spool()?;
        Ok(Self {
            file,
            directory,
            entries: Vec::new(),
            progress,
        })
    }

    fn add(&mut self, path: &HostPath, name: &str) -> Result<Entry, FileError> {
        let (size, download) = (stat::require(path)?.size, Download::of(path.clone()));
        let mut reader = Digesting::new(Reporting::new(download, size, name, self.progress));
        let mut parts = BufReader::with_capacity(PART_BYTES, &mut reader);
        let what = format!("{path} to {}", self.directory.display());
        io::copy(&mut parts, &mut self.file).map_err(failed("copy", what))?;
        let entry = reader.finish(name);
        if program::digest(path)?.as_ref() != Some(&entry.sha256) {
            return Err(path.error("copy", io::Error::other("it has changed meanwhile")));
        }
        self.entries.push(entry.clone());
        Ok(entry)
    }

    /// Each image gets its own archive, so that a host is sent only those that it lacks.
    fn add_image(
        &mut self,
        request: &CollectRequest,
        number: usize,
        name: String,
    ) -> Result<ImageArchive, ObserveError> {
        let host = &request.host;
        let last = name.rsplit('/').next().unwrap_or_default();
        let file = format!("{:02}-{}.tar", number + 1, last.replace([':', '@'], "-"));
        let exported = format!("{HOST_STATE}/export-{file}");
        files::ensure_dir(host.path(HOST_STATE), 0o700)?;
        let added: Result<_, ObserveError> = match containerd::export(host, &name, &exported) {
            Ok(Exported::Complete) => self.add(&host.path(&exported), &name).map_err(Into::into),
            Ok(Exported::LayersMissing) => Err(layers_missing(&request.name, &name).into()),
            Err(error) => Err(error.into()),
        };
        let removed = files::remove(host.path(&exported));
        let Entry { size, sha256, .. } = added?;
        removed?;
        Ok(ImageArchive {
            file,
            names: vec![name],
            size,
            sha256,
        })
    }
}
