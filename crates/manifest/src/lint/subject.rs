//! The inputs of the rules: a file, and the program that it runs.

use std::cell::RefCell;
use std::collections::HashMap;

use etcdha_model::{EtcdUrl, EtcdVersion, Host, UrlError, tagged_release};

use super::evidence::{CertificateFact, DataDirFact, Evidence};
use crate::Position;
use crate::flags::{Flags, Program};
use crate::pod::{Container, PathInPod, StaticPod};

/// A manifest to lint.
#[derive(Clone, Debug)]
pub struct LintFile {
    /// The file as the operator named it.
    pub file: String,
    /// Its directory, normalized so that equal directories compare equal.
    pub directory: String,
    /// The parsed pod.
    pub pod: StaticPod,
    /// What is known about its host.
    pub evidence: Evidence,
}

impl LintFile {
    /// A manifest without any evidence about its host. The directory is taken from the file name.
    pub fn new(file: impl Into<String>, pod: StaticPod) -> Self {
        let file = file.into();
        let directory = file.rsplit_once('/').map_or("", |(directory, _)| directory);
        Self {
            directory: directory.to_owned(),
            file,
            pod,
            evidence: Evidence::default(),
        }
    }

    pub(super) fn file_name(&self) -> &str {
        self.file.rsplit('/').next().unwrap_or(&self.file)
    }

    /// True for a directory that looks like one a kubelet reads.
    pub fn is_in_manifest_directory(&self) -> bool {
        self.directory.rsplit('/').next() == Some("manifests")
    }

    /// The start of the file.
    pub(super) fn top(&self) -> Position {
        Position { line: 1, column: 1 }
    }
}

/// The container that runs etcd or kube-apiserver.
pub(super) struct Workload<'a> {
    pub(super) index: usize,
    pub(super) file: &'a LintFile,
    pub(super) program: Program,
    pub(super) container: &'a Container,
    pub(super) flags: Flags<'a>,
    /// etcd's release, if the image's tag names one whose flags are known.
    pub(super) version: Option<EtcdVersion>,
    /// etcd's release, whether supported or not.
    pub(super) release: Option<EtcdVersion>,
    /// Cache of the flags' host paths, because dozens of rules ask for the same few.
    host_paths: RefCell<HashMap<String, Option<String>>>,
}

/// One URL of a flag.
pub(super) struct FlagUrl {
    pub(super) text: String,
    pub(super) parsed: Result<EtcdUrl, UrlError>,
}

/// etcd's defaults for URL flags (`embed/config.go`).
const DEFAULT_URLS: [(&str, &str); 5] = [
    ("advertise-client-urls", "http://localhost:2379"),
    ("initial-advertise-peer-urls", "http://localhost:2380"),
    ("listen-client-urls", "http://localhost:2379"),
    ("listen-metrics-urls", ""),
    ("listen-peer-urls", "http://localhost:2380"),
];

impl<'a> Workload<'a> {
    pub(super) fn of(index: usize, file: &'a LintFile) -> Option<Self> {
        let programs = [Program::Etcd, Program::Apiserver].into_iter();
        let found = programs.filter_map(|program| Some((program, program.container(&file.pod)?)));
        let (program, container) = { found }.next()?;
        let image = container
            .image
            .as_ref()
            .filter(|_| program == Program::Etcd);
        let release = image.and_then(|image| tagged_release(&image.value));
        Some(Self {
            index,
            file,
            program,
            container,
            flags: Flags::with_script(container, program.dialect(), program.name()),
            version: release.clone().filter(EtcdVersion::is_supported),
            release,
            host_paths: RefCell::default(),
        })
    }

    /// True if the image's tag names an etcd release that is newer than all known ones.
    pub(super) fn is_newer_than_known(&self) -> bool {
        self.release
            .as_ref()
            .and_then(EtcdVersion::too_new)
            .is_some()
    }

    /// True when the flags in the file are not what the program gets.
    pub(super) fn has_hidden_flags(&self) -> bool {
        let config_file = self.program == Program::Etcd && self.flags.get("config-file").is_some();
        self.flags.in_shell() || config_file
    }

    /// The position of a flag, or of the container if the flag is absent.
    pub(super) fn at(&self, flag: &str) -> Position {
        self.flags
            .get(flag)
            .map_or(self.container.at, |flag| flag.at)
    }

    /// True when a flag is given but its value is not in the file.
    pub(super) fn is_unresolved(&self, flag: &str) -> bool {
        self.flags
            .get(flag)
            .is_some_and(|flag| flag.value.is_none())
    }

    /// The URLs of an etcd flag, etcd's defaults included; empty when its value is not in the file.
    pub(super) fn urls(&self, flag: &str) -> Vec<FlagUrl> {
        let parts: Vec<String> = match self.flags.get(flag) {
            Some(_) => self
                .flags
                .list(flag)
                .into_iter()
                .map(str::to_owned)
                .collect(),
            None => {
                let default = DEFAULT_URLS.iter().find(|(name, _)| *name == flag);
                let default = default.map_or("", |(_, url)| *url);
                default
                    .split(',')
                    .filter(|url| !url.is_empty())
                    .map(str::to_owned)
                    .collect()
            }
        };
        parts
            .into_iter()
            .map(|text| FlagUrl {
                parsed: text.parse(),
                text,
            })
            .collect()
    }

    /// The valid URLs of an etcd flag.
    pub(super) fn valid_urls(&self, flag: &str) -> Vec<EtcdUrl> {
        self.urls(flag)
            .into_iter()
            .filter_map(|url| url.parsed.ok())
            .collect()
    }

    /// Name and URL of each entry of `--initial-cluster`.
    pub(super) fn initial_cluster(&self) -> Vec<(&str, &str)> {
        let entries = self.flags.list("initial-cluster").into_iter();
        entries.filter_map(|entry| entry.split_once('=')).collect()
    }

    /// The names of `--initial-cluster`, each once.
    pub(super) fn initial_names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = Vec::new();
        for (name, _) in self.initial_cluster() {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The member's name; `None` when it is not in the file.
    pub(super) fn member_name(&self) -> Option<&str> {
        match self.flags.get("name") {
            None => Some("default"),
            Some(flag) => flag.value.as_deref(),
        }
    }

    /// True for `--initial-cluster-state=existing`.
    pub(super) fn joins(&self) -> bool {
        self.flags.value("initial-cluster-state") == Some("existing")
    }

    /// True if its flags make it the only member of its cluster.
    pub(super) fn is_alone(&self) -> bool {
        let is_listed = self.flags.get("initial-cluster").is_some();
        !self.joins()
            && !self.is_unresolved("initial-cluster")
            && !self.uses_discovery()
            && (!is_listed || self.initial_names().len() == 1)
    }

    /// True if etcd uses discovery to find its cluster.
    pub(super) fn uses_discovery(&self) -> bool {
        let names = self.flags.names().into_iter();
        names.into_iter().any(|name| name.starts_with("discovery"))
    }

    /// Resolves a flag's path through the mounts; `None` if the flag is absent.
    pub(super) fn locate(&self, flag: &str) -> Option<PathInPod<'a>> {
        let path = self.flags.value(flag)?;
        Some(self.file.pod.locate(self.container, path))
    }

    /// The host path that a flag refers to.
    pub(super) fn host_path(&self, flag: &str) -> Option<String> {
        if let Some(known) = self.host_paths.borrow().get(flag) {
            return known.clone();
        }
        let found = match self.locate(flag) {
            Some(PathInPod::Host { path, .. }) => Some(path),
            _ => None,
        };
        let mut known = self.host_paths.borrow_mut();
        known.insert(flag.to_owned(), found.clone());
        found
    }

    /// The certificate a flag names, when it is known and readable.
    pub(super) fn certificate(&self, flag: &str) -> Option<&'a CertificateFact> {
        let path = self.host_path(flag)?;
        self.file.evidence.certificates.get(&path)?.as_ref().ok()
    }

    /// What is known about the data directory.
    pub(super) fn data_dir(&self) -> Option<DataDirFact> {
        self.file
            .evidence
            .data_dirs
            .get(&self.host_path("data-dir")?)
            .copied()
    }

    /// True when the data directory is known to hold a member.
    pub(super) fn has_data(&self) -> bool {
        matches!(self.data_dir(), Some(DataDirFact::Member(_)))
    }
}

/// True for a loopback address or `localhost`.
pub(super) fn is_loopback(host: &Host) -> bool {
    match host {
        Host::Ip(ip) => ip.is_loopback(),
        Host::Dns(name) => name.eq_ignore_ascii_case("localhost"),
    }
}

/// True for the unspecified address, such as 0.0.0.0.
pub(super) fn is_unspecified(host: &Host) -> bool {
    matches!(host, Host::Ip(ip) if ip.is_unspecified())
}

/// True if a listener on `listener` accepts a connection to `dialled`.
pub(super) fn serves(listener: &EtcdUrl, dialled: &Host, port: u16) -> bool {
    let both_loopback = is_loopback(&listener.host)
        && is_loopback(dialled)
        && (matches!(listener.host, Host::Dns(_)) || matches!(dialled, Host::Dns(_)));
    listener.port == port
        && (listener.host == *dialled || is_unspecified(&listener.host) || both_loopback)
}
