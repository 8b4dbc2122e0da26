//! Reads what a member is set up to run, from its static pod or its service, and what does run.
//!
//! [`EtcdSetup`] is the one reader of etcd's settings. `manifests.rs` finds the static pods, and
//! `pod.rs` and `unit.rs` add what a command must know before it stops and starts a member.

mod manifests;
pub(crate) mod pod;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod unit;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::processes::Process;
use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::{PathInPod, StaticPod};
use etcdha_manifest::{EtcdService, EtcdSettings, names_a_file, settings_of_process};
use etcdha_model::{ClusterSpec, EtcdUrl, Host, MemberSpec, PairFiles};
use manifests::EtcdManifests;

use super::etcd_service;
use super::files::{MANIFEST_DIR, environment_of};

/// The flags that name a file without which etcd does not start.
const REQUIRED_FILE_FLAGS: [&str; 6] = [
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
];

/// The files that start a member.
#[derive(Clone, Debug)]
pub(crate) struct EtcdSetup {
    /// The path of its manifest or unit.
    pub(crate) path: PathBuf,
    /// Its service, or `None` for a static pod.
    pub(crate) service: Option<EtcdService>,
    /// The values of its flags, as far as the files determine them.
    pub(crate) settings: EtcdSettings,
    /// Other manifests that describe the same member, such as a backup in the manifest directory.
    /// The kubelet may run any of them, so the files alone don't say what a restart would start.
    pub(crate) copies: Vec<PathBuf>,
    /// The image of a static pod.
    image: Option<String>,
    /// True if a shell script starts etcd in a way that hides its flags.
    has_hidden_flags: bool,
    /// The paths on the host of the files and directories that its flags name.
    files: BTreeMap<String, PathBuf>,
}

impl EtcdSetup {
    /// Looks first for what the cluster file declares: a pod or a service.
    pub(crate) fn read(
        spec: &ClusterSpec,
        member: &MemberSpec,
        node: &Node,
    ) -> Result<Option<Self>, FileError> {
        let of_pod = || EtcdManifests::read(node, Path::new(MANIFEST_DIR))?.of_member(member, node);
        let of_service = || Self::read_service(node, &spec.etcd.service.unit);
        let found = |setup| Ok(Some(setup));
        if spec.is_static_pod(member) {
            of_pod()?.map_or_else(of_service, found)
        } else {
            of_service()?.map_or_else(of_pod, found)
        }
    }

    fn read_service(node: &Node, unit: &Path) -> Result<Option<Self>, FileError> {
        let found = etcd_service::find(node, unit)?;
        let found = found.filter(|unit| unit.is_configured() || unit.etcd.settings().is_err());
        Ok(found.map(|unit| Self::of_service(unit.path, unit.etcd)))
    }

    /// Reads a service. Its paths are resolved by way of an equivalent pod.
    pub(crate) fn of_service(path: PathBuf, service: EtcdService) -> Self {
        let pod = service.as_pod().ok();
        let as_pod = pod.and_then(|pod| Self::of_pod(PathBuf::new(), &pod));
        Self {
            path,
            settings: service.settings().unwrap_or_default(),
            service: Some(service),
            copies: Vec::new(),
            image: None,
            has_hidden_flags: false,
            files: as_pod.map(|setup| setup.files).unwrap_or_default(),
        }
    }

    /// Reads a static pod, or returns `None` if it does not run etcd.
    pub(crate) fn of_pod(path: PathBuf, pod: &StaticPod) -> Option<Self> {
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
        let files = paths.filter_map(|(flag, value)| match pod.locate(container, value) {
            PathInPod::Host { path, .. } => Some((flag.clone(), path.into())),
            _ => None,
        });
        Some(Self {
            path,
            service: None,
            copies: Vec::new(),
            image: container.image.as_ref().map(|image| image.value.clone()),
            has_hidden_flags,
            files: files.collect(),
            settings,
        })
    }

    /// Returns the value of a flag. etcd treats an empty one as unset.
    pub(crate) fn value(&self, flag: &str) -> Option<&str> {
        let value = self.settings.get(flag)?;
        (!value.is_empty()).then_some(value)
    }

    /// Returns the comma-separated parts of a flag's value.
    pub(crate) fn list(&self, flag: &str) -> Vec<String> {
        let parts = self.value(flag).unwrap_or_default().split(',');
        let parts = parts.map(str::trim).filter(|part| !part.is_empty());
        parts.map(str::to_owned).collect()
    }

    /// The file or directory on the host that a flag names.
    pub(crate) fn file(&self, flag: &str) -> Option<&Path> {
        self.files.get(flag).map(PathBuf::as_path)
    }

    /// The directory of its database and its raft snapshots.
    pub(crate) fn snap_dir(&self, spec: &ClusterSpec) -> PathBuf {
        self.file("data-dir")
            .unwrap_or(&spec.etcd.data_dir)
            .join("member/snap")
    }

    /// The directory of its write-ahead log.
    pub(crate) fn log_dir(&self, spec: &ClusterSpec) -> PathBuf {
        let data_dir = self.file("data-dir").unwrap_or(&spec.etcd.data_dir);
        self.file("wal-dir")
            .map_or_else(|| data_dir.join("member/wal"), PathBuf::from)
    }

    /// The server's pair, or with the prefix `peer-` that for peers.
    pub(crate) fn pair(&self, prefix: &str) -> Option<PairFiles> {
        let [cert, key] =
            ["cert", "key"].map(|it| self.file(&format!("{prefix}{it}-file")).map(Path::to_owned));
        // A renewal would overwrite a key that shares the certificate's file.
        Some(PairFiles {
            cert: cert?,
            key: key?,
        })
        .filter(|it| it.cert != it.key)
    }

    /// The CA for clients, or else for peers.
    pub(crate) fn ca(&self) -> Option<&Path> {
        self.file("trusted-ca-file")
            .or_else(|| self.file("peer-trusted-ca-file"))
    }

    /// The URLs in a flag.
    pub(crate) fn urls(&self, flag: &str) -> Vec<EtcdUrl> {
        let texts = self.list(flag);
        texts.iter().filter_map(|text| text.parse().ok()).collect()
    }

    /// The addresses at which it listens for peers or advertises itself to them, other than loopback.
    pub(crate) fn peer_addresses(&self) -> Vec<IpAddr> {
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

    /// Finds the member's process and the settings that it was started with. A host may run several
    /// etcds, so it must have the member's name, data or configuration file.
    pub(crate) fn process(
        &self,
        node: &Node,
    ) -> Result<Option<(Process, EtcdSettings)>, FileError> {
        let config = self.service.as_ref().and_then(EtcdService::config_path);
        for process in node.processes("etcd")? {
            let Some(variables) = environment_of(node, &process)? else {
                continue;
            };
            let arguments = process.argv.get(1..).unwrap_or_default();
            let started = settings_of_process(arguments, &variables).unwrap_or_default();
            let shares = |flag| {
                started
                    .get(flag)
                    .is_some_and(|it| self.settings.get(flag) == Some(it))
            };
            let is_own = match started.get("config-file") {
                Some(file) => config.as_ref().is_some_and(|own| own.ends_with(file)),
                None => shares("name") || shares("data-dir"),
            };
            if is_own {
                return Ok(Some((process, started)));
            }
        }
        Ok(None)
    }
}
