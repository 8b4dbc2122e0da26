//! Locates a member's static pod or unit and its data on its host. Read-only.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::systemd;
use etcdha_inventory::supervisor::{FoundEtcd, MemberFiles};
use etcdha_model::MemberSpec;

use super::etcd_setup::{pod as etcd_pod, unit as etcd_unit};
use crate::Cluster;

/// Locates the files. The inner error says why the manifests are ambiguous or can't be parsed.
///
/// # Errors
/// A file exists but can't be read.
pub(crate) fn locate_member(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<Result<MemberFiles, String>, FileError> {
    let (node, service) = (spec.node(member), &spec.etcd.service);
    let (mut pod, mut unit) = (None, None);
    let (mut data_dir, mut wal_dir) = (None, None);
    if spec.is_static_pod(member) {
        match etcd_pod::find(&node, backup_dir)? {
            FoundEtcd::None => {}
            FoundEtcd::One(found) => {
                (data_dir, wal_dir) = (found.data_dir.clone(), found.wal_dir.clone());
                pod = Some(found);
            }
            FoundEtcd::Several(paths) => {
                return Ok(Err(format!("{} manifests hold an etcd", paths.len())));
            }
            FoundEtcd::Unreadable(path, why) => {
                return Ok(Err(format!("{}: {why}", path.display())));
            }
        }
    } else {
        let name = service.unit.file_stem().unwrap_or_default();
        let is_managed = service.manage && systemd::is_controllable(&node.host)?;
        unit = Some((name.to_string_lossy().into_owned(), is_managed));
        let mut arguments = spec.etcd.extra_args.iter();
        let wal = arguments.find(|argument| argument.name == "wal-dir");
        let stated = etcd_unit::find(&node, &service.unit)?.unwrap_or_default();
        // A unit that names its data directory would also name its WAL directory.
        let wal = wal.filter(|_| stated.data_dir.is_none());
        wal_dir = stated.wal_dir.or(wal.map(|wal| PathBuf::from(&wal.value)));
        data_dir = stated.data_dir;
    }
    let data_dir = node.follow(data_dir.as_deref().unwrap_or(spec.data_dir(&member.name)))?;
    let wal_dir = wal_dir.map(|wal| node.follow(&wal)).transpose()?;
    let mut files = MemberFiles {
        pod,
        unit,
        data_dir,
        wal_dir,
        data_identity: None,
    };
    files.data_identity = node.log_identity(&files.log_dir())?;
    Ok(Ok(files))
}
