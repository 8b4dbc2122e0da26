//! Reads what a member is set up to run, from its static pod or its service, and what does run.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::processes::Process;
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{PathInPod, StaticPod};
use etcdha_manifest::{EtcdService, EtcdSettings, settings_of_process};
use etcdha_model::{ClusterSpec, EtcdUrl, Host, MemberSpec, PairFiles};

use super::etcd_service;
use super::files::{MANIFEST_DIR, environment_of};

/// The files that start a member.
#[derive(Clone, Debug)]
pub(crate) struct EtcdSetup {
    /// Its manifest or unit.
    pub(crate) path: PathBuf,
    /// Its service; `None` for a static pod.
    pub(crate) service: Option<EtcdService>,
    /// The values of its flags, as far as the files determine them.
    pub(crate) settings: EtcdSettings,
    /// Where the paths among them are on the host.
    files: BTreeMap<String, PathBuf>,
}

impl EtcdSetup {
    /// Looks first for what the cluster file declares: a pod or a service.
    pub(crate) fn read(
        spec: &ClusterSpec,
        member: &MemberSpec,
        node: &Node,
    ) -> Result<Option<Self>, FileError> {
        let of_service = || Self::read_service(node, &spec.etcd.service.unit);
        let found = |setup| Ok(Some(setup));
        if spec.is_static_pod(member) {
            Self::read_pod(node)?.map_or_else(of_service, found)
        } else {
            of_service()?.map_or_else(|| Self::read_pod(node), found)
        }
    }

    fn read_pod(node: &Node) -> Result<Option<Self>, FileError> {
        let directory = Path::new(MANIFEST_DIR);
        for name in node.manifests(directory)? {
            let path = directory.join(name);
            let pod = StaticPod::parse(&node.read(&path)?.unwrap_or_default());
            if let Some(setup) = pod.ok().and_then(|pod| Self::of_pod(path, &pod)) {
                return Ok(Some(setup));
            }
        }
        Ok(None)
    }

    fn read_service(node: &Node, unit: &Path) -> Result<Option<Self>, FileError> {
        let found = etcd_service::find(node, unit)?;
        let found = found.filter(|it| it.is_configured() || it.etcd.settings().is_err());
        Ok(found.map(|found| {
            let pod = found
                .etcd
                .as_pod()
                .ok()
                .and_then(|pod| Self::of_pod(PathBuf::new(), &pod));
            Self {
                path: found.path,
                settings: found.etcd.settings().unwrap_or_default(),
                files: pod.map(|it| it.files).unwrap_or_default(),
                service: Some(found.etcd),
            }
        }))
    }

    /// `None` if the pod does not run etcd.
    pub(crate) fn of_pod(path: PathBuf, pod: &StaticPod) -> Option<Self> {
        let container = Program::Etcd.container(pod)?;
        let flags = Flags::with_script(container, Program::Etcd.dialect(), "etcd");
        // etcd ignores its flags beside this one.
        let names = flags
            .names()
            .into_iter()
            .filter(|_| flags.get("config-file").is_none());
        let settings: EtcdSettings = names
            .filter_map(|name| Some((name.to_owned(), flags.value(name)?.to_owned())))
            .collect();
        let paths = settings.iter().filter(|(_, value)| value.starts_with('/'));
        let files = paths.filter_map(|(flag, value)| match pod.locate(container, value) {
            PathInPod::Host { path, .. } => Some((flag.clone(), path.into())),
            _ => None,
        });
        Some(Self {
            path,
            service: None,
            files: files.collect(),
            settings,
        })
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
        let texts = self
            .settings
            .get(flag)
            .into_iter()
            .flat_map(|it| it.split(','));
        texts.filter_map(|text| text.trim().parse().ok()).collect()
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
