//! Finds a member's static pod manifest: in the kubelet's manifest directory, or set aside by an
//! earlier run.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
pub(crate) use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd};
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::etcd_declared::QUOTA_FLAG;
use etcdha_model::EtcdVersion;
use etcdha_planner::member_files::MANIFEST_MODE;
use etcdha_steps::SET_ASIDE;

use super::REQUIRED_FILE_FLAGS;
use super::manifests::EtcdManifests;
use crate::hosts::files::NOT_UTF8;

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
        quota: setup.value(QUOTA_FLAG).map(str::to_owned),
        missing,
        text,
    })
}
