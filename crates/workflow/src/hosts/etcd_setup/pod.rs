//! Finds a member's static pod manifest: in the kubelet's manifest directory, or set aside by an
//! earlier run.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_model::EtcdVersion;
use etcdha_plan::SET_ASIDE;
use etcdha_planner::member_files::MANIFEST_MODE;

use super::REQUIRED_FILE_FLAGS;
use super::manifests::EtcdManifests;
use crate::hosts::files::NOT_UTF8;

/// What was found of etcd's static pod.
#[derive(Clone, Debug)]
pub enum FoundEtcd {
    /// No pod that runs etcd, nor one that was set aside.
    None,
    /// Exactly one.
    One(Box<EtcdPod>),
    /// The kubelet would run them all.
    Several(Vec<PathBuf>),
    /// A file that can't be read as a pod.
    Unreadable(PathBuf, String),
}

/// The manifest of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdPod {
    /// Where it is, or was before it was set aside.
    pub path: PathBuf,
    /// Its permission bits.
    pub mode: u32,
    pub text: String,
    /// True if it was set aside.
    pub is_set_aside: bool,
    /// `--name`.
    pub name: Option<String>,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--cert-file`, on the host.
    pub cert_file: Option<PathBuf>,
    /// The release that the image's tag names.
    pub release: Option<EtcdVersion>,
    /// The data directory on the host; `None` if it is not mounted from the host.
    pub data_dir: Option<PathBuf>,
    /// The separate WAL directory on the host.
    pub wal_dir: Option<PathBuf>,
    /// Flags that name a file which is not there, as `--flag=path`.
    pub missing: Vec<String>,
}

/// Searches the kubelet's manifest directory first.
pub(crate) fn find(node: &Node, backup_dir: &Path) -> Result<FoundEtcd, FileError> {
    match find_in(node, Path::new(MANIFEST_DIR))? {
        FoundEtcd::None => {}
        found => return Ok(found),
    }
    Ok(
        match find_in(node, &node.backups(backup_dir).join(SET_ASIDE))? {
            FoundEtcd::One(mut pod) => {
                pod.path = Path::new(MANIFEST_DIR).join(pod.path.file_name().unwrap_or_default());
                pod.mode = MANIFEST_MODE;
                pod.is_set_aside = true;
                FoundEtcd::One(pod)
            }
            found => found,
        },
    )
}

fn find_in(node: &Node, directory: &Path) -> Result<FoundEtcd, FileError> {
    let manifests = EtcdManifests::read(node, directory)?;
    if let Some((path, why)) = manifests.unreadable.into_iter().next() {
        return Ok(FoundEtcd::Unreadable(path, why));
    }
    let mut pods = manifests.pods;
    if pods.len() > 1 {
        let paths = pods.into_iter().map(|(setup, _)| setup.path);
        return Ok(FoundEtcd::Several(paths.collect()));
    }
    let Some((setup, bytes)) = pods.pop() else {
        return Ok(FoundEtcd::None);
    };
    if setup.has_hidden_flags {
        let why = "a shell script starts etcd, so its flags can't be seen";
        return Ok(FoundEtcd::Unreadable(setup.path, why.to_owned()));
    }
    Ok(match String::from_utf8(bytes) {
        Ok(text) => FoundEtcd::One(Box::new(describe(node, &setup, text)?)),
        Err(_) => FoundEtcd::Unreadable(setup.path, NOT_UTF8.to_owned()),
    })
}

fn describe(node: &Node, setup: &EtcdSetup, text: String) -> Result<EtcdPod, FileError> {
    let on_host = |flag: &str| setup.file(flag).map(Path::to_owned);
    let mut missing = Vec::new();
    for flag in REQUIRED_FILE_FLAGS {
        if let Some(value) = setup.value(flag)
            && !on_host(flag).map_or(Ok(false), |path| stat::is_file(node.path(path)))?
        {
            missing.push(format!("--{flag}={value}"));
        }
    }
    Ok(EtcdPod {
        path: setup.path.clone(),
        mode: node.mode(&setup.path)?.unwrap_or(MANIFEST_MODE),
        is_set_aside: false,
        name: setup.value("name").map(str::to_owned),
        peer_urls: setup.list("initial-advertise-peer-urls"),
        client_urls: setup.list("advertise-client-urls"),
        cert_file: on_host("cert-file"),
        release: setup.image.as_deref().and_then(EtcdVersion::from_image),
        data_dir: on_host("data-dir"),
        wal_dir: on_host("wal-dir"),
        missing,
        text,
    })
}
