//! Finds what a component's pod needs on its host.

use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::{ComponentPod, TRUST_STORES, flag_values, items};

/// The certificates that each master has of its own, below `certificatesDir`.
const OWN_CERTIFICATES: [&str; 9] = [
    "apiserver.crt",
    "apiserver.key",
    "apiserver-etcd-client.crt",
    "apiserver-etcd-client.key",
    "apiserver-kubelet-client.crt",
    "apiserver-kubelet-client.key",
    "front-proxy-client.crt",
    "front-proxy-client.key",
    "etcd",
];

/// The kubeconfigs that kubeadm writes for each master.
const OWN_KUBECONFIGS: [&str; 3] = [
    "/etc/kubernetes/admin.conf",
    "/etc/kubernetes/controller-manager.conf",
    "/etc/kubernetes/scheduler.conf",
];

/// Flags that name what a component writes.
const OUTPUT_FLAGS: [&str; 4] = ["audit-log-path", "cert-dir", "log-dir", "log-file"];

/// Flags that name a configuration without whose content the apiserver does not start.
pub const CONFIGURATION_FLAGS: [&str; 4] = [
    "audit-policy-file",
    "authentication-config",
    "authorization-config",
    "encryption-provider-config",
];

/// A file that a flag of a control plane component names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// The flag without its dashes. That of a sidecar has the form `CONTAINER/FLAG`.
    pub flag: String,
    /// Its path on the host.
    pub path: PathBuf,
    /// The read-only volume that it is in. It may refer to other files there.
    pub volume: Option<PathBuf>,
    pub provider: Provider,
}

/// Who puts a file on a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// kubeadm or etcdha issues one for each master at this path.
    Installer,
    /// It is in a store of trusted CAs, so it may come with the operating system.
    System,
    /// Nothing makes it for a new master, so that needs a copy.
    Cluster,
}

impl NamedFile {
    /// Describes a file whose volume is unknown.
    pub fn at(flag: &str, path: PathBuf, certificates_dir: &Path) -> Self {
        let provider = if is_own(&path, certificates_dir) {
            Provider::Installer
        } else {
            Provider::Cluster
        };
        Self {
            flag: flag.to_owned(),
            path,
            volume: None,
            provider,
        }
    }
}

/// A path of the host that is mounted into a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostVolume {
    pub name: String,
    pub path: PathBuf,
    /// The path in the container.
    pub mount_path: PathBuf,
    /// True if the container can't write to it.
    pub is_read_only: bool,
    /// Its `hostPath.type`, which is empty if nothing is checked or created.
    pub path_type: String,
}

impl ComponentPod {
    /// The host's paths that its containers mount, other than those that kubeadm provides.
    pub fn host_volumes(&self, certificates_dir: &Path) -> Vec<HostVolume> {
        let containers = self.containers();
        let mut volumes: Vec<_> = containers
            .flat_map(|container| self.mounts(container))
            .collect();
        volumes.retain(|volume| {
            let mut provided = TRUST_STORES.iter().chain(&OWN_KUBECONFIGS);
            !certificates_dir.starts_with(&volume.path)
                && !is_own(&volume.path, certificates_dir)
                && !provided.any(|path| volume.path == Path::new(path))
        });
        volumes
    }

    /// The files on the host that the flags of its containers name.
    pub fn named_files(&self, certificates_dir: &Path) -> Vec<NamedFile> {
        let mut files = Vec::new();
        for container in self.containers() {
            let volumes = self.mounts(container);
            let words = items(&container["command"]).chain(items(&container["args"]));
            let mut flags = flag_values(words.filter_map(Value::as_str));
            let mut prefix = format!("{}/", container["name"].as_str().unwrap_or_default());
            if container["name"] == self.component.name() {
                flags.clone_from(&self.flags);
                prefix.clear();
            }
            for (name, values) in &flags {
                for value in values {
                    for mut file in files_named_by(name, value, &volumes, certificates_dir) {
                        file.flag.insert_str(0, &prefix);
                        files.push(file);
                    }
                }
            }
        }
        files
    }

    /// The configuration files that it can find only in its image, because no volume covers them.
    pub fn unmounted_configuration_files(&self) -> Vec<&Path> {
        let is_mounted = |path: &&Path| {
            items(&self.container()["volumeMounts"])
                .filter_map(|mount| mount["mountPath"].as_str())
                .any(|mount| path.starts_with(mount))
        };
        let paths = CONFIGURATION_FLAGS
            .iter()
            .filter_map(|flag| self.flag(flag))
            .map(Path::new);
        paths
            .filter(|path| path.is_absolute() && !is_mounted(path))
            .collect()
    }

    /// Returns the file on the host that a configuration file names by `path`, such as the settings
    /// of an admission plugin or a webhook's certificate. `file` is that file's path on the host.
    pub fn file_named_in(
        &self,
        file: &Path,
        path: &Path,
        certificates_dir: &Path,
    ) -> Option<PathBuf> {
        let found = if path.is_absolute() {
            let volumes = self.mounts(self.container());
            let found = on_host("", &cleaned(path), &volumes, certificates_dir)?;
            (found.provider != Provider::System).then_some(found.path)?
        } else {
            cleaned(&file.parent()?.join(path))
        };
        (!is_own(&found, certificates_dir)).then_some(found)
    }

    /// The directory on the host that has the cluster's CA.
    pub fn certificates_dir(&self) -> Option<PathBuf> {
        let volumes = self.mounts(self.container());
        let volume = volumes
            .into_iter()
            .find(|volume| volume.name == "k8s-certs");
        volume.map(|volume| volume.path)
    }

    pub(super) fn mounts(&self, container: &Value) -> Vec<HostVolume> {
        let mounts = items(&container["volumeMounts"]).filter_map(|mount| {
            let mut volumes = items(&self.document["spec"]["volumes"]);
            let source = &volumes.find(|volume| volume["name"] == mount["name"])?["hostPath"];
            let mut path = PathBuf::from(source["path"].as_str()?);
            path.extend(mount["subPath"].as_str());
            Some(HostVolume {
                name: mount["name"].as_str()?.to_owned(),
                path,
                mount_path: mount["mountPath"].as_str()?.into(),
                is_read_only: mount["readOnly"] == true,
                path_type: source["type"].as_str().unwrap_or_default().to_owned(),
            })
        });
        mounts.collect()
    }
}

/// Follows the paths in a flag's value through the volumes to the host.
pub(in crate::kubeadm) fn files_named_by(
    flag: &str,
    value: &str,
    volumes: &[HostVolume],
    certificates_dir: &Path,
) -> Vec<NamedFile> {
    if OUTPUT_FLAGS.contains(&flag) {
        return Vec::new();
    }
    // Some flags take lists, such as CERT,KEY:NAME.
    let paths = value.split([',', ':']).map(Path::new);
    let files = paths.filter_map(|path| on_host(flag, path, volumes, certificates_dir));
    files.collect()
}

/// Removes `.` and `..` from a path without following links, as Kubernetes does.
fn cleaned(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            cleaned.pop();
        } else {
            cleaned.push(part);
        }
    }
    cleaned
}

fn on_host(
    flag: &str,
    in_pod: &Path,
    volumes: &[HostVolume],
    certificates_dir: &Path,
) -> Option<NamedFile> {
    let at = |path: PathBuf| NamedFile::at(flag, path, certificates_dir);
    let of_system = |path: PathBuf| NamedFile {
        provider: Provider::System,
        ..at(path)
    };
    let containing = volumes
        .iter()
        .filter_map(|volume| Some((volume, in_pod.strip_prefix(&volume.mount_path).ok()?)));
    let Some((volume, rest)) = containing.min_by_key(|(_, rest)| rest.components().count()) else {
        // kubeadm mounts these at their own paths, and a parsed pod no longer lists the trust stores.
        if in_pod.starts_with(certificates_dir) || is_own(in_pod, certificates_dir) {
            return Some(at(in_pod.to_owned()));
        }
        let is_in_store = TRUST_STORES.iter().any(|store| in_pod.starts_with(store));
        return is_in_store.then(|| of_system(in_pod.to_owned()));
    };
    // A volume may be the file itself.
    let path = volume.path.components().chain(rest.components()).collect();
    if TRUST_STORES
        .iter()
        .any(|store| volume.path == Path::new(store))
    {
        return Some(of_system(path));
    }
    let is_shared = volume.is_read_only && !certificates_dir.starts_with(&volume.path);
    Some(NamedFile {
        volume: is_shared.then(|| volume.path.clone()),
        ..at(path)
    })
}

fn is_own(path: &Path, certificates_dir: &Path) -> bool {
    let mut certificates = OWN_CERTIFICATES.iter();
    certificates.any(|name| path.starts_with(certificates_dir.join(name)))
        || OWN_KUBECONFIGS.iter().any(|own| path == Path::new(own))
}
