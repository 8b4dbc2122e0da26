//! Finds a member's static pod manifest: in the kubelet's manifest directory, or set aside by an
//! earlier run.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{PathInPod, StaticPod};
use etcdha_model::EtcdVersion;
use etcdha_plan::SET_ASIDE;

use super::observed::{EtcdPod, FoundEtcd};
use crate::apiserver::nodes::NOT_UTF8;
use crate::node::files::{MANIFEST_DIR, MANIFEST_MODE};

/// Flags that name files without which etcd does not start.
pub(super) const REQUIRED_FILE_FLAGS: [&str; 6] = [
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
];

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
    let mut found: Vec<EtcdPod> = Vec::new();
    for name in node.manifests(directory)? {
        let path = directory.join(&name);
        let bytes = node.read(&path)?.unwrap_or_default();
        let is_named_etcd = name.contains("etcd");
        let read = String::from_utf8(bytes).map_err(|_| NOT_UTF8.to_owned());
        match read.and_then(|text| Ok((parse(&text)?, text))) {
            Ok((pod, text)) => found.extend(read_pod(node, &path, &pod, text)?),
            Err(why) if is_named_etcd => return Ok(FoundEtcd::Unreadable(path, why)),
            Err(_) => {}
        }
    }
    Ok(match found.len() {
        0 => FoundEtcd::None,
        1 => FoundEtcd::One(Box::new(found.remove(0))),
        _ => FoundEtcd::Several(found.into_iter().map(|pod| pod.path).collect()),
    })
}

fn read_pod(
    node: &Node,
    path: &Path,
    pod: &StaticPod,
    text: String,
) -> Result<Option<EtcdPod>, FileError> {
    let Some(container) = Program::Etcd.container(pod) else {
        return Ok(None);
    };
    let flags = Flags::of(container, Program::Etcd.dialect());

    let on_host = |flag: &str| match pod.locate(container, flags.value(flag)?) {
        PathInPod::Host { path, .. } => Some(PathBuf::from(path)),
        _ => None,
    };
    let mut missing = Vec::new();
    for flag in REQUIRED_FILE_FLAGS {
        if let Some(value) = flags.value(flag)
            && !on_host(flag).map_or(Ok(false), |path| stat::is_file(node.path(path)))?
        {
            missing.push(format!("--{flag}={value}"));
        }
    }
    let urls = flags.list("initial-advertise-peer-urls").into_iter();
    let client_urls = flags.list("advertise-client-urls").into_iter();
    let image = container.image.as_ref();
    Ok(Some(EtcdPod {
        path: path.to_owned(),
        mode: node.mode(path)?.unwrap_or(MANIFEST_MODE),
        is_set_aside: false,
        name: flags.value("name").map(str::to_owned),
        peer_urls: urls.map(str::to_owned).collect(),
        client_urls: client_urls.map(str::to_owned).collect(),
        cert_file: on_host("cert-file"),
        release: image.and_then(|image| EtcdVersion::from_image(&image.value)),
        data_dir: on_host("data-dir"),
        wal_dir: on_host("wal-dir"),
        missing,
        text,
    }))
}

/// Parses a manifest; an error says why its flags can't be read.
fn parse(text: &str) -> Result<StaticPod, String> {
    let pod = StaticPod::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let container = Program::Etcd.container(&pod);
    if container.is_some_and(|it| Flags::of(it, Program::Etcd.dialect()).in_shell()) {
        return Err("a shell starts etcd, so its flags can't be seen".to_owned());
    }
    Ok(pod)
}
