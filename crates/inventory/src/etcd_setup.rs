//! What a member is set up to run, according to its static pod or its service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::{PathInPod, StaticPod};
use etcdha_manifest::{EtcdService, EtcdSettings, files_in_flag, names_a_file};
use etcdha_model::NodeName;
use etcdha_model::{ClusterSpec, EtcdUrl, Host, PairFiles};
use serde::{Deserialize, Serialize};

/// Where the kubelet looks for static pods.
pub const MANIFEST_DIR: &str = "/etc/kubernetes/manifests";

/// The flags that name files which are the same on all members, other than CAs.
const SHARED_FILE_FLAGS: [&str; 3] = ["auth-token", "client-crl-file", "peer-crl-file"];

/// The files that start a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EtcdSetup {
    /// The path of its manifest or unit.
    pub path: PathBuf,
    /// The name of its unit, or `None` for a static pod.
    pub unit: Option<String>,
    /// The flags whose values only systemd or a shell can determine.
    pub unresolved: Vec<String>,
    /// The files of its service. They may hold passwords, so they are never saved.
    #[serde(skip)]
    pub service: Option<EtcdService>,
    /// The values of its flags, as far as the files determine them.
    #[serde(serialize_with = "crate::saved::settings_without_secrets")]
    pub settings: EtcdSettings,
    /// Other manifests that describe the same member, such as a backup in the manifest directory.
    /// The kubelet may run any of them, so the files alone don't say what a restart would start.
    pub copies: Vec<PathBuf>,
    /// The image of a static pod.
    pub image: Option<String>,
    /// The path of etcd, if a unit starts that itself.
    #[serde(default)]
    pub program: Option<String>,
    /// True if a shell script starts etcd in a way that hides its flags.
    pub has_hidden_flags: bool,
    /// The paths on the host of the files and directories that its flags name.
    files: BTreeMap<String, PathBuf>,
    /// Its flags for revocation lists and for the keys of tokens, with paths as on the host.
    #[serde(skip)]
    pub shared_settings: EtcdSettings,
}

/// Returns the flags that name shared files, if `on_host` finds all of those files.
fn shared_settings(
    settings: &EtcdSettings,
    on_host: impl Fn(&str) -> Option<PathBuf>,
) -> EtcdSettings {
    let translated = |flag: &str| {
        let value = settings.get(flag)?;
        let paths = Some(files_in_flag(flag, value)).filter(|paths| !paths.is_empty())?;
        let parts = value.split(',').map(|part| {
            let path = part.split_once('=').map_or(part, |(_, path)| path);
            if !paths.contains(&path) {
                return Some(part.to_owned());
            }
            Some(format!(
                "{}{}",
                part.strip_suffix(path)?,
                on_host(path)?.display()
            ))
        });
        Some((
            flag.to_owned(),
            parts.collect::<Option<Vec<_>>>()?.join(","),
        ))
    };
    SHARED_FILE_FLAGS
        .into_iter()
        .filter_map(translated)
        .collect()
}

impl EtcdSetup {
    /// The flag that names the CA for peers.
    pub const PEER_CA_FLAG: &str = "peer-trusted-ca-file";

    /// Reads a service. Its paths are resolved by way of an equivalent pod.
    pub fn of_service(path: PathBuf, service: EtcdService) -> Self {
        let pod = service.as_pod().ok();
        let as_pod = pod.and_then(|pod| Self::of_pod(PathBuf::new(), &pod));
        let paths = as_pod.map(|setup| (setup.files, setup.shared_settings));
        let (files, shared_settings) = paths.unwrap_or_default();
        Self {
            path,
            settings: service.settings().unwrap_or_default(),
            unit: Some(service.service.specifiers.unit.clone()),
            unresolved: service.unresolved(),
            program: service.program(),
            service: Some(service),
            copies: Vec::new(),
            image: None,
            has_hidden_flags: false,
            files,
            shared_settings,
        }
    }

    /// Reads a static pod, or returns `None` if it does not run etcd.
    pub fn of_pod(path: PathBuf, pod: &StaticPod) -> Option<Self> {
        let container = Program::Etcd.container(pod)?;
        let flags = Program::Etcd.flags(container);
        // A word that the shell computes may stand for any flags.
        let is_computed = flags.stray().is_some() || flags.iter().any(|flag| flag.value.is_none());
        let has_hidden_flags = flags.in_shell() || (flags.is_script() && is_computed);
        let mut settings = EtcdSettings::new();
        // With a configuration file, etcd ignores all other flags.
        if flags.get("config-file").is_none() {
            for name in flags.names() {
                settings.extend(
                    flags
                        .value(name)
                        .map(|value| (name.to_owned(), value.to_owned())),
                );
            }
        }
        let paths = settings.iter().filter(|(flag, value)| {
            let takes_path = names_a_file(flag) || flag.ends_with("-dir");
            value.starts_with('/') || (takes_path && !value.is_empty())
        });
        let on_host = |path: &str| match pod.locate(container, path) {
            PathInPod::Host { path, .. } => Some(PathBuf::from(path)),
            _ => None,
        };
        let files = paths.filter_map(|(flag, value)| Some((flag.clone(), on_host(value)?)));
        Some(Self {
            path,
            unit: None,
            unresolved: Vec::new(),
            program: None,
            service: None,
            copies: Vec::new(),
            image: container.image.as_ref().map(|image| image.value.clone()),
            has_hidden_flags,
            files: files.collect(),
            shared_settings: shared_settings(&settings, on_host),
            settings,
        })
    }

    /// Reads a manifest's text, or returns `None` if it is not a pod that runs etcd.
    pub fn of_manifest(path: PathBuf, text: &str) -> Option<Self> {
        Self::of_pod(path, &StaticPod::parse(text.as_bytes()).ok()?)
    }

    /// Returns true if its service names a configuration file that is gone or empty.
    pub fn lacks_config_file(&self) -> bool {
        self.service.as_ref().is_some_and(|service| {
            let config = service.config.as_ref();
            service.config_path().is_some() && config.is_none_or(|file| file.text.is_empty())
        })
    }

    /// Returns the value of a flag. etcd treats an empty one as unset.
    pub fn value(&self, flag: &str) -> Option<&str> {
        let value = self.settings.get(flag)?;
        (!value.is_empty()).then_some(value)
    }

    /// Returns the comma-separated parts of a flag's value.
    pub fn list(&self, flag: &str) -> Vec<String> {
        let parts = self.value(flag).unwrap_or_default().split(',');
        let parts = parts.map(str::trim).filter(|part| !part.is_empty());
        parts.map(str::to_owned).collect()
    }

    /// The file or directory on the host that a flag names.
    pub fn file(&self, flag: &str) -> Option<&Path> {
        self.files.get(flag).map(PathBuf::as_path)
    }

    /// The files on the host that [`Self::shared_settings`] name.
    pub fn shared_files(&self) -> BTreeSet<PathBuf> {
        let settings = self.shared_settings.iter();
        settings
            .flat_map(|(flag, value)| files_in_flag(flag, value))
            .map(PathBuf::from)
            .collect()
    }

    /// Its flags for shared files that a member would lack if it were set up from the cluster file.
    pub fn undeclared_shared_flags(&self, spec: &ClusterSpec) -> Vec<&'static str> {
        let is_undeclared = |flag: &&str| {
            let value = self.value(flag).unwrap_or_default();
            !files_in_flag(flag, value).is_empty()
                && spec.etcd.extra_args.iter().all(|it| it.name != *flag)
        };
        Vec::from_iter(SHARED_FILE_FLAGS.into_iter().filter(is_undeclared))
    }

    /// The revocation lists among [`Self::shared_files`].
    pub fn revocation_lists(&self) -> impl Iterator<Item = &Path> {
        let flags = self.shared_settings.iter();
        let lists = flags.filter(|(flag, _)| flag.ends_with("-crl-file"));
        lists.map(|(_, path)| Path::new(path))
    }

    /// Its data directory. If its files name none, the cluster file's is the most likely one.
    pub fn data_dir<'a>(&'a self, spec: &'a ClusterSpec, node: &NodeName) -> &'a Path {
        self.file("data-dir").unwrap_or(spec.data_dir(node))
    }

    /// The directory of its database and its raft snapshots.
    pub fn snap_dir(&self, spec: &ClusterSpec, node: &NodeName) -> PathBuf {
        self.data_dir(spec, node).join("member/snap")
    }

    /// The file of its database.
    pub fn database(&self, spec: &ClusterSpec, node: &NodeName) -> PathBuf {
        self.snap_dir(spec, node).join("db")
    }

    /// The directory of its write-ahead log.
    pub fn log_dir(&self, spec: &ClusterSpec, node: &NodeName) -> PathBuf {
        let data_dir = self.data_dir(spec, node);
        self.file("wal-dir")
            .map_or_else(|| data_dir.join("member/wal"), PathBuf::from)
    }

    /// The server's pair, or with the prefix `peer-` that for peers.
    pub fn pair(&self, prefix: &str) -> Option<PairFiles> {
        let [cert, key] = ["cert", "key"].map(|part| {
            self.file(&format!("{prefix}{part}-file"))
                .map(Path::to_owned)
        });
        // A renewal would overwrite a key that shares the certificate's file.
        Some(PairFiles {
            cert: cert?,
            key: key?,
        })
        .filter(|files| files.cert != files.key)
    }

    /// The CA for clients, or else for peers.
    pub fn ca(&self) -> Option<&Path> {
        self.file("trusted-ca-file")
            .or_else(|| self.file("peer-trusted-ca-file"))
    }

    /// The CA for peers, if that is in another file than the one for clients.
    pub fn separate_peer_ca(&self) -> Option<&Path> {
        self.file(Self::PEER_CA_FLAG)
            .filter(|path| self.ca() != Some(path))
    }

    /// The URLs in a flag.
    pub fn urls(&self, flag: &str) -> Vec<EtcdUrl> {
        let texts = self.list(flag);
        texts.iter().filter_map(|text| text.parse().ok()).collect()
    }

    /// The addresses at which it listens for peers or advertises itself to them, other than loopback.
    pub fn peer_addresses(&self) -> Vec<IpAddr> {
        let urls = [
            self.urls("initial-advertise-peer-urls"),
            self.urls("listen-peer-urls"),
        ]
        .concat();
        let addresses = urls.into_iter().filter_map(|url| match url.host {
            Host::Ip(ip) if !ip.is_loopback() && !ip.is_unspecified() => Some(ip),
            _ => None,
        });
        addresses.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_files_are_followed_to_the_host() {
        let shared = |flag: &str, value: &str| {
            let on_host = |path: &str| Some(Path::new("/host").join(path.strip_prefix("/pod/")?));
            shared_settings(&[(flag.to_owned(), value.to_owned())].into(), on_host).remove(flag)
        };
        let token = "jwt,pub-key=/pod/key.pub,priv-key=/pod/key,sign-method=RS256";
        assert_eq!(
            shared("auth-token", token),
            Some(token.replace("pod", "host"))
        );
        assert_eq!(
            shared("peer-crl-file", "/pod/a.crl").unwrap(),
            "/host/a.crl"
        );
        assert_eq!(shared("peer-crl-file", "/image/a.crl"), None);
        assert_eq!(shared("auth-token", "simple"), None);
        assert_eq!(shared("key-file", "/pod/server.key"), None);
    }
}
