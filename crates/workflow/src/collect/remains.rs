//! Reads what is left on the host of a member or a master.

use std::path::{Path, PathBuf};

use etcdha_engine::{data_damage, is_lost};
use etcdha_formats::datadir::DATABASE;
use etcdha_host::data_search::data_directories;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{Node, log_segments};
use etcdha_host::{stat, systemd};
use etcdha_inventory::backup_files::{ETCD_MANIFEST, KUBELET_CONFIG};
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_inventory::needed_files::kubelet::is_kubelets_own;
use etcdha_inventory::needed_files::{FileKind, NeededFile};
use etcdha_inventory::programs::KUBELET;
use etcdha_inventory::remains::{
    FoundData, Installation, MasterRemains, MemberData, MemberRemains, RebuildMarker, Remains,
    RunningProgram, StartFiles, marker_location,
};
use etcdha_inventory::{EtcdSetup, Fact, HostFacts};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::host::DataDirState;
use etcdha_model::{MemberSpec, Role};
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_planner::loss::data::SIBLING_INFIX;
use etcdha_steps::{KUBELET_CONF, KubeadmInit, KubeadmJoin, SET_ASIDE};

use super::pods::lost_manifests;
use crate::Cluster;
use crate::hosts::etcd_service;
use crate::hosts::etcd_setup::pod::{self, FoundEtcd};
use crate::hosts::files::if_readable;
use crate::hosts::host_files::presence;
use crate::hosts::needed_files::{self, NodeFiles};

/// `backups` is the directory in which earlier runs have set manifests aside.
pub(super) fn observe(
    spec: &Cluster,
    member: &MemberSpec,
    host: &HostFacts,
    backups: &Path,
) -> Fact<Remains> {
    if let Some(why) = host.setup.failure() {
        return Fact::Unreadable(why.to_owned());
    }
    Fact::read(read(spec, member, host.setup.known(), backups).map(Some))
}

fn read(
    spec: &Cluster,
    member: &MemberSpec,
    setup: Option<&EtcdSetup>,
    backups: &Path,
) -> Result<Remains, FileError> {
    let node = spec.node(member);
    let aside = node.backups(backups).join(SET_ASIDE);
    let mut remains = Remains {
        has_manifests_aside: !node.manifests(&aside)?.is_empty(),
        ..Remains::default()
    };
    if member.roles.contains(&Role::Etcd) {
        remains.member = Some(read_member(spec, member, setup, backups)?);
    }
    if member.roles.contains(&Role::ControlPlane) {
        remains.master = Some(read_master(&node, &spec.pki.kubernetes_dir())?);
    }
    if let Some((holder, path)) = marker_location(spec)
        && holder.name == member.name
    {
        remains.rebuild = node
            .read(&path)?
            .and_then(|bytes| RebuildMarker::parse(&bytes));
    }
    Ok(remains)
}

fn read_member(
    spec: &Cluster,
    member: &MemberSpec,
    setup: Option<&EtcdSetup>,
    backups: &Path,
) -> Result<MemberRemains, FileError> {
    let (node, name) = (spec.node(member), &member.name);
    let may_start = spec.is_static_pod(member) || spec.etcd.service.manage;
    let mut remains = MemberRemains {
        directory: spec.data_dir(name).to_owned(),
        is_controlled: may_start && node.host.can_run() && systemd::is_controllable(&node.host)?,
        ..MemberRemains::default()
    };
    let mut arguments = spec.etcd.extra_args.iter();
    let declared_log = arguments.find(|argument| argument.name == "wal-dir");
    let mut log = declared_log.map(|argument| PathBuf::from(&argument.value));
    if let Some(setup) = setup {
        if lacks_settings(spec, &node, setup)? {
            remains.start_files = StartFiles::Incomplete;
        } else {
            remains.start_files = StartFiles::Present;
            remains.directory = setup.data_dir(spec, name).to_owned();
            log = Some(setup.log_dir(spec, name));
            // A mount may show only a part of the host.
            if node.host.can_run() {
                let lost = NamedMemberFiles::of(setup).lost(|path| presence(&node, path))?;
                remains.lost_files = lost.all();
            }
        }
    } else if let FoundEtcd::One(pod) = pod::find(&node, backups)?
        // After `kubeadm reset`, such a manifest is still there, but its certificates are not.
        && pod.missing.is_empty()
    {
        remains.start_files = StartFiles::SetAside;
        remains.directory = pod.data_dir.unwrap_or(remains.directory);
        log = pod.wal_dir;
    }
    let log = log.unwrap_or_else(|| remains.directory.join("member/wal"));
    read_data(&node, &log, &mut remains)?;
    // Only a member without peers starts again on an emptied disk.
    let is_alone = remains
        .stored
        .as_ref()
        .is_some_and(|it| it.members.len() == 1);
    if is_alone || !remains.has_writes() {
        remains.renamed = renamed_data(&node, &remains.directory)?;
    }
    let knows_directory = matches!(
        remains.start_files,
        StartFiles::Present | StartFiles::SetAside
    );
    if !remains.has_writes() || !knows_directory {
        remains.found = search(&node, &remains.directory)?;
    }
    Ok(remains)
}

/// Returns true if a unit names a file of variables or a configuration file that is lost.
fn lacks_settings(spec: &Cluster, node: &Node, setup: &EtcdSetup) -> Result<bool, FileError> {
    if setup.lacks_config_file() || setup.unit.is_none() {
        return Ok(setup.lacks_config_file());
    }
    let service = etcd_service::find(node, &spec.etcd.service.unit)?;
    Ok(service.is_some_and(|service| !service.missing_files.is_empty()))
}

fn read_data(node: &Node, log: &Path, remains: &mut MemberRemains) -> Result<(), FileError> {
    let database = remains.directory.join(DATABASE);
    remains.owner = node.log_identity(log)?;
    remains.stored = node.stored_cluster(&database)?;
    remains.runs = files::is_locked(node.path(&database))?;
    let has_members = remains
        .stored
        .as_ref()
        .is_some_and(|it| !it.members.is_empty());
    let has_segment = !log_segments(node.path(log))?.is_empty();
    let has_entries = has_segment && !(remains.owner.is_some() && node.is_log_blank(log)?);
    // Only a database that can be read shows that it is the empty one which etcd makes at its start.
    let is_unreadable =
        remains.stored.is_none() && !has_segment && stat::has_content(node.path(&database))?;
    remains.data = if !has_members && !has_entries && !is_unreadable {
        match node.data_dir(&remains.directory)? {
            DataDirState::Empty => MemberData::Empty,
            DataDirState::Member { .. } | DataDirState::Occupied(_) => MemberData::WithoutWrites,
        }
    } else if remains.owner.is_none() {
        MemberData::Damaged(format!("{} has no log that can be read", log.display()))
    } else if remains.runs {
        MemberData::Intact
    } else {
        // Files that can't be read are not known to be damaged.
        let damage = data_damage(node, &database, log);
        let damage =
            damage.inspect_err(|error| tracing::debug!(%error, "the data was not examined"));
        damage
            .ok()
            .flatten()
            .map_or(MemberData::Intact, MemberData::Damaged)
    };
    Ok(())
}

/// Returns the data directories on a host's disks. The search follows no link, so `named` is added.
pub(crate) fn search(node: &Node, named: &Path) -> Result<Vec<FoundData>, FileError> {
    let mut directories = data_directories(node.path("/"))?;
    directories.retain(|directory| directory != named);
    directories.push(named.to_owned());
    let mut found = Vec::new();
    for directory in directories {
        let database = directory.join(DATABASE);
        let Some(file) = stat::at(node.path(&database))? else {
            continue;
        };
        found.push(FoundData {
            file: (file.device, file.inode),
            modified: file.modified.and_then(|time| time.try_into().ok()),
            stored: node.stored_cluster(&database)?,
            owner: node.log_identity(&directory.join("member/wal"))?,
            directory,
        });
    }
    Ok(found)
}

/// Looks in and beside a data directory for data under a name that begins like the proper one.
fn renamed_data(node: &Node, directory: &Path) -> Result<Vec<FoundData>, FileError> {
    let like = |proper: &Path| {
        let (Some(parent), Some(name)) = (proper.parent(), proper.file_name()) else {
            return Ok(Vec::new());
        };
        let name = name.to_string_lossy();
        let mut names = if_readable(files::list(node.path(parent)))?.unwrap_or_default();
        names.retain(|other| {
            other.starts_with(&*name) && *other != name && !other.contains(SIBLING_INFIX)
        });
        Ok::<_, FileError>(Vec::from_iter(names.iter().map(|other| parent.join(other))))
    };
    let mut candidates = like(&directory.join("member"))?;
    candidates.extend(
        like(directory)?
            .iter()
            .map(|sibling| sibling.join("member")),
    );
    let read = |candidate: PathBuf| {
        let log = candidate.join("wal");
        if !stat::is_dir(node.path(&log))? {
            return Ok(None);
        }
        let status = stat::require(node.path(&log))?;
        Ok(Some(FoundData {
            file: (status.device, status.inode),
            modified: status.modified.and_then(|time| time.try_into().ok()),
            stored: node.stored_cluster(&candidate.join("snap/db"))?,
            owner: node.log_identity(&log)?,
            directory: candidate,
        }))
    };
    let mut found = Vec::new();
    for candidate in candidates {
        found.extend(if_readable(read(candidate))?.flatten());
    }
    Ok(found)
}

fn read_master(node: &Node, certificates_dir: &Path) -> Result<MasterRemains, FileError> {
    let needed = needed_files::read(node, None, certificates_dir)?;
    let mut master = MasterRemains {
        installation: installation(node)?,
        has_kubelet: stat::exists(node.path(needed.list.place_of(KUBELET_CONFIG)))?,
        has_etcd_manifest: stat::exists(node.path(ETCD_MANIFEST))?,
        ..MasterRemains::default()
    };
    if !master.has_kubelet || !node.host.can_run() {
        return Ok(master);
    }
    add_lost_files(&mut master, node, needed)?;
    for name in ["etcd"]
        .into_iter()
        .chain(Component::ALL.map(Component::name))
    {
        let processes = node.processes(name)?;
        if !processes.is_empty() {
            let mounts = processes.into_iter().flat_map(|it| it.deleted_mounts);
            master.programs.push(RunningProgram {
                name: name.to_owned(),
                deleted_mounts: mounts.collect(),
            });
        }
    }
    Ok(master)
}

pub(super) fn add_lost_files(
    master: &mut MasterRemains,
    node: &Node,
    NodeFiles { list, pods, .. }: NodeFiles,
) -> Result<(), FileError> {
    master.lost_manifests = lost_manifests(node, &pods)?;
    master.has_control_plane = !pods.components.is_empty();
    master.pods = pods.components;
    // `node repair` brings back the kubelet's settings, and the certificate that it gets by itself.
    let is_put_back = |file: &NeededFile| match file.program.as_str() {
        KUBELET => file.kind.is_credential() && !is_kubelets_own(&file.path),
        _ => file.kind != FileKind::OfOtherPod,
    };
    master.lost_files = list.lost(is_put_back, |path| presence(node, path))?;
    if !master.lost_files.is_empty() {
        let is_apiservers = |file: &NeededFile| file.program == Component::Apiserver.name();
        master.lost_by_apiserver = list.lost(is_apiservers, |path| presence(node, path))?;
    }
    for (name, usual) in KUBECONFIGS {
        // A pod that is there names its kubeconfig itself.
        let is_own = |component: &Component| component.name().ends_with(name);
        let is_of_pod = Component::ALL.iter().any(is_own);
        let path = list.place_of(usual);
        if !is_lost(node, &path)? {
            master.has_control_plane |= is_of_pod;
        } else if !is_of_pod || master.lost_manifests.iter().any(is_own) {
            master.lost_files.insert(path);
        }
    }
    master.certificates_dir = list.certificates_dir;
    Ok(())
}

fn installation(node: &Node) -> Result<Installation, FileError> {
    let has = |path: &str| stat::exists(node.path(path));
    if has(ADMIN_CONF)? && !has(KubeadmInit::UNFINISHED)? {
        return Ok(Installation::Finished);
    }
    for path in [ADMIN_CONF, KUBELET_CONF]
        .iter()
        .chain(&KubeadmJoin::MANIFESTS)
    {
        if has(path)? {
            return Ok(Installation::Partial);
        }
    }
    Ok(Installation::Bare)
}

#[cfg(test)]
mod tests {
    use etcdha_model::ClusterSpec;

    use super::*;

    #[test]
    fn a_host_whose_manifest_is_set_aside_is_bare_only_without_its_certificates() {
        let root = tempfile::tempdir().unwrap();
        let file = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
             members: [{{name: m1, address: 203.0.113.1, root: {}}}]\n",
            root.path().display()
        );
        let spec = Cluster::from(ClusterSpec::parse(&file).unwrap().spec);
        let write = |directory: &str, name: &str, text: &str| {
            let directory = root.path().join(directory);
            files::ensure_dir(&directory, 0o755).unwrap();
            files::write_atomic(directory.join(name), text.as_bytes(), 0o600).unwrap();
        };
        let start_files = || {
            let found = read_member(&spec, &spec.members[0], None, Path::new("/backups"));
            found.unwrap().start_files
        };
        let manifest = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  \
                        - {name: etcd, command: [etcd, --name=m1, --cert-file=/pki/etcd.crt], \
                        volumeMounts: [{name: pki, mountPath: /pki}]}\n  \
                        volumes: [{name: pki, hostPath: {path: /pki}}]\n";
        write("backups/set-aside", "etcd.yaml", manifest);
        assert_eq!(start_files(), StartFiles::Missing);
        write("pki", "etcd.crt", "");
        assert_eq!(start_files(), StartFiles::SetAside);
    }
}
