//! Gives the new members the files that the old ones shared: revocation lists, the keys for tokens,
//! and a separate CA for peers.
//!
//! The files are those of one member, and are as old as the archive.
//!
//! The new members are rendered from the cluster file, so the flags for these files go into its
//! `etcd.extraArgs`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_manifest::cluster_file_edit::with_extra_args;
use etcdha_manifest::etcd_release::settings_of;
use etcdha_manifest::{EtcdSettings, files_in_flag};
use etcdha_model::{ClusterSpec, ExtraArg, MemberSpec, Refusal, RefusalId};
use etcdha_pki::{key_beside, kinds_of};
use etcdha_steps::{FileToPut, Step};

use super::{FilesFrom, RebuildRequest};
use crate::commands::restore::disk::{Disk, to_put};
use crate::member_files::{ca_in, chown_to_service, pair_in};
use crate::plain_etcd::{default_list, lacking_peer_name};

/// Adds the old members' flags for those files to `spec` and to the text of its file, unless it has
/// them. If the rebuild `issues_certificates`, an etcd without Kubernetes also refuses applications at
/// its peer port, as a new one does. Returns what the operator should know.
pub(super) fn declare(
    spec: &mut ClusterSpec,
    text: &mut String,
    backup: &OpenedFiles,
    issues_certificates: bool,
) -> Result<Vec<String>, Refusal> {
    let declared = settings_of(&spec.etcd.extra_args);
    let mut added = backup
        .saved
        .member()
        .map(|(_, host)| host.member_flags.clone())
        .unwrap_or_default();
    // The new members have another working directory, so a relative path has to be replaced.
    let is_usable = |flag: &str, value: &str| {
        files_in_flag(flag, value)
            .iter()
            .all(|path| path.starts_with('/'))
    };
    added.retain(|flag, _| {
        !declared
            .get(flag)
            .is_some_and(|value| is_usable(flag, value))
    });
    let mut notes = Vec::new();
    if backup.peer_ca_key().is_none() && added.remove(EtcdSetup::PEER_CA_FLAG).is_some() {
        notes.push(
            "The old members had a separate CA for peers, and the backup lacks its key. The new \
             members trust the CA of their clients for peers too."
                .to_owned(),
        );
    }
    let as_flags = |settings: &EtcdSettings| {
        let flags = settings
            .iter()
            .map(|(flag, value)| format!("--{flag}={value}"));
        Vec::from_iter(flags).join(" ")
    };
    if !added.is_empty() {
        let flags = as_flags(&added);
        notes.push(format!(
            "The old members ran with {flags}, so etcd.extraArgs gets that too."
        ));
    }
    let mut all = declared;
    all.extend(added.clone());
    if issues_certificates && let Some((flag, name)) = lacking_peer_name(spec, &all) {
        notes.push(format!(
            "The peer port would accept applications, so etcd.extraArgs gets --{flag}={name}."
        ));
        added.insert(flag.clone(), name.clone());
        all.insert(flag, name);
    }
    if added.is_empty() {
        return Ok(notes);
    }
    let edited = with_extra_args(text, &all).and_then(|edited| {
        let arguments = ClusterSpec::parse(&edited).ok()?.spec.etcd.extra_args;
        (settings_of(&arguments) == all).then_some((edited, arguments))
    });
    (*text, spec.etcd.extra_args) = edited.ok_or_else(|| {
        let what = format!(
            "the new members need {}, which the cluster file lacks",
            as_flags(&added)
        );
        Refusal::new(
            RefusalId::ManifestImpossible,
            what,
            "add that under etcd.extraArgs",
        )
    })?;
    Ok(notes)
}

/// Plans the files that `etcd.extraArgs` names, for each member.
///
/// # Errors
/// Neither a host nor the backup has one of them.
pub(super) fn plan(
    request: &RebuildRequest,
    inventory: &Inventory,
    facts: &Rebuilding,
) -> Result<Vec<Step>, Refusal> {
    let RebuildRequest { spec, backup, .. } = request;
    let mut steps = Vec::new();
    for (index, member) in spec.etcd_members().enumerate() {
        let disk = Disk::of(inventory, &member.name)?;
        let (mut files, named) = (Vec::new(), named_files(spec, member));
        let mut owned = Vec::new();
        for (path, flag) in &named {
            if let Some(file) = backup.of_member(path) {
                files.push(to_put(path, file.mode, file.contents));
            } else if starts_empty_list(request, path) {
                continue;
            } else {
                ensure_supplied(flag, &disk, path)?;
                // One that everybody may read can belong to the system, as its list of CAs does.
                if disk.file(path)?.is_public {
                    continue;
                }
            }
            owned.push(path.clone());
        }
        let is_peer_ca =
            |file: &&FileToPut| named.get(&file.path) == Some(&EtcdSetup::PEER_CA_FLAG);
        if let Some(peer_ca) = files.iter().find(is_peer_ca).filter(|_| index == 0) {
            let path = key_beside(&peer_ca.path);
            match backup.peer_ca_key() {
                Some(key) => files.push(to_put(&path, 0o600, key)),
                None => ensure_supplied(EtcdSetup::PEER_CA_FLAG, &disk, &path)?,
            }
        }
        steps.extend(disk.put(files, |_| "the files that etcd's flags name".to_owned())?);
        if !owned.is_empty()
            && let Some(account) = facts.account_on(&member.name)
        {
            let action = chown_to_service(spec, account, owned, Vec::new());
            steps.extend(action.map(|action| Step::new(&member.name, action)));
        }
    }
    Ok(steps)
}

/// Returns true for the revocation list that the members get with their certificates, as those of a new
/// cluster do. Without a backup of the files, there may be no other.
fn starts_empty_list(request: &RebuildRequest, path: &Path) -> bool {
    matches!(request.files_from, FilesFrom::Operator(_)) && path == default_list(&request.spec)
}

/// Returns the files that `etcd.extraArgs` names for any member.
pub(in crate::commands::restore) fn files_of_members(
    spec: &ClusterSpec,
) -> impl Iterator<Item = PathBuf> {
    spec.etcd_members()
        .flat_map(|member| named_files(spec, member).into_keys())
}

/// Returns the files that `etcd.extraArgs` names, each with a flag that does, except for those that
/// a member gets with its certificates.
pub(super) fn named_files<'a>(
    spec: &'a ClusterSpec,
    member: &MemberSpec,
) -> BTreeMap<PathBuf, &'a str> {
    let issued = issued_to(spec, member);
    let named = spec
        .etcd
        .extra_args
        .iter()
        .flat_map(|ExtraArg { name, value }| {
            let paths = files_in_flag(name, value).into_iter();
            paths.map(|path| (PathBuf::from(path), name.as_str()))
        });
    named.filter(|(path, _)| !issued.contains(path)).collect()
}

/// Refuses unless the operator has put a file in place that the backup lacks.
fn ensure_supplied(flag: &str, disk: &Disk<'_>, path: &Path) -> Result<(), Refusal> {
    if disk.has_content(path)? {
        return Ok(());
    }
    let path = disk.shown(path);
    let what = format!("--{flag} in etcd.extraArgs needs {path}, which the backup lacks");
    let fix = "put your own copy there, or name another backup";
    Err(Refusal::new(RefusalId::SharedFileMissing, what, fix))
}

/// Returns the files that a member gets with its certificates.
fn issued_to(spec: &ClusterSpec, member: &MemberSpec) -> Vec<PathBuf> {
    let ca = ca_in(&spec.pki.host_dir, spec);
    own_files(spec, member).into_iter().chain([ca]).collect()
}

/// Returns a member's own certificates and keys.
pub(super) fn own_files(spec: &ClusterSpec, member: &MemberSpec) -> Vec<PathBuf> {
    let directory = &spec.pki.host_dir;
    let pairs = kinds_of(spec, member)
        .into_iter()
        .map(|kind| pair_in(directory, spec, member, kind));
    pairs.flat_map(|pair| [pair.cert, pair.key]).collect()
}
