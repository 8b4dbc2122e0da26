//! Finds the backup jobs, credentials and keys on a host that leaves the cluster.
//!
//! Invariant: a key is deleted only if etcdha can issue it again, or if a host that stays has it.
//! Only the files that etcdha puts on a member's host count, because other keys there may belong to
//! other programs. A host without any key of this cluster may be another machine by now, and loses none.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::program::digest;
use etcdha_host::stat;
use etcdha_inventory::backup_files::CA_ROTATION_FILE;
use etcdha_inventory::node_setup::BackupJobs;
use etcdha_inventory::wiping::HostToWipe;
use etcdha_model::MemberSpec;
use etcdha_pki::inspect::{self, CertificateFacts, signed_by};
use etcdha_pki::{ca_paths_of, kinds_of};
use etcdha_planner::commands::schedule::{ENVIRONMENT_FILE, plan_leftovers, removal_from_leaving};
use etcdha_planner::member_files::pair_in;
use etcdha_steps::StoreCa;

use crate::Cluster;
use crate::certs::last_copies::{has_copy, keys_in, staying_hosts};
use crate::hosts::ca_location::{ca_files, on_node};
use crate::hosts::files::if_readable;
use crate::snapshot::schedule::find_installed;

/// Reads a host that has only run etcd. The copies of keys on the `leaving` hosts do not count.
pub(crate) fn of_former_member(
    spec: &Cluster,
    member: &MemberSpec,
    leaving: &[MemberSpec],
    backup_dir: &Path,
) -> Result<HostToWipe, FileError> {
    let (node, staying) = (spec.node(member), staying_hosts(spec, member, leaving));
    let mut keys = HostToWipe::default();
    add_ca_key(&mut keys, spec, &node, &staying)?;
    add_pairs(&mut keys, spec, member, &node)?;
    let mut host = HostToWipe::default();
    let jobs = find_installed(&node)?;
    if keys.secrets.is_empty() && keys.kept_keys.is_empty() {
        // Without keys, only its unit shows whose job it is.
        let mut afterwards = spec.spec.clone();
        afterwards.members.retain(|it| it.name != member.name);
        afterwards.absent = vec![member.clone()];
        let jobs = BackupJobs {
            hosts: vec![jobs],
            ..BackupJobs::default()
        };
        let steps = plan_leftovers(&afterwards, &jobs).into_iter();
        host.job_removals = steps.map(|step| step.action).collect();
        return Ok(host);
    }
    host.job_removals = removal_from_leaving(&jobs);
    add_other_secrets(&mut host, &node, &staying, backup_dir)?;
    // These go last, so that a run which is killed finds the host to be this cluster's again.
    host.secrets.append(&mut keys.secrets);
    host.kept_keys.append(&mut keys.kept_keys);
    Ok(host)
}

/// Adds the secrets outside the host's certificate directory: the keys that earlier runs have
/// replaced, and the store's credentials that the operator has put there.
pub(crate) fn add_other_secrets(
    host: &mut HostToWipe,
    node: &Node,
    staying: &[Node],
    backup_dir: &Path,
) -> Result<(), FileError> {
    for key in keys_in(node, node.backups(backup_dir))? {
        if key.is_replaceable || has_copy(node, &key.path, staying)? {
            host.secrets.push(key.path);
        } else {
            host.kept_keys.push(key.path);
        }
    }
    if stat::exists(node.path(ENVIRONMENT_FILE))? {
        host.secrets.push(ENVIRONMENT_FILE.into());
    }
    Ok(())
}

fn add_ca_key(
    host: &mut HostToWipe,
    spec: &Cluster,
    node: &Node,
    staying: &[Node],
) -> Result<(), FileError> {
    let signing = ca_files(&spec.pki).key;
    let named = on_node(spec, &signing).filter(|(holder, _)| *holder == node.name);
    let usual = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
    let path: PathBuf = named.as_ref().map_or(usual, |(_, path)| path.clone());
    let Some(own) = digest(node.path(&path))? else {
        return Ok(());
    };
    for other in keys_of_rotations(node, &path)? {
        if has_copy(node, &other, staying)? {
            host.secrets.push(other);
        } else {
            host.kept_keys.push(other);
        }
    }
    let is_signing_key = || digest(spec.hosts.resolve(&signing)).is_ok_and(|it| it == Some(own));
    if has_copy(node, &path, staying)? || (named.is_none() && is_signing_key()) {
        host.secrets.push(path);
    } else if named.is_some() {
        host.kept_keys.push(path);
    }
    Ok(())
}

/// Lists the old and new keys that rotations have put beside the one at `path`.
fn keys_of_rotations(node: &Node, path: &Path) -> Result<Vec<PathBuf>, FileError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let prefix = format!("{name}{}", StoreCa::KEPT_MARKER);
    let mut names = files::list(node.path(path.with_file_name("")))?;
    names.retain(|it| it.starts_with(&prefix) || it == CA_ROTATION_FILE);
    Ok(names.iter().map(|it| path.with_file_name(it)).collect())
}

/// Adds the pairs that the cluster's CA has signed. A certificate goes with its key, because no
/// command issues a new key for a certificate that is still there.
fn add_pairs(
    host: &mut HostToWipe,
    spec: &Cluster,
    member: &MemberSpec,
    node: &Node,
) -> Result<(), FileError> {
    let ca = ca_files(&spec.pki);
    let authorities = if_readable(files::read(spec.hosts.resolve(&ca.cert)))?.unwrap_or_default();
    let authorities = inspect::read(&authorities);
    let can_issue = stat::has_content(spec.hosts.resolve(&ca.key)).unwrap_or(false);
    let is_signed = |leaf: &CertificateFacts| {
        authorities
            .certificates()
            .any(|ca| signed_by(leaf, ca).is_ok())
    };
    for kind in kinds_of(spec, member) {
        let pair = pair_in(&spec.pki.host_dir, spec, member, kind);
        let chain = inspect::read(&node.read(&pair.cert)?.unwrap_or_default());
        if !chain.certificates().next().is_some_and(is_signed) {
            continue;
        }
        if can_issue {
            host.secrets.extend([pair.key, pair.cert]);
        } else {
            host.kept_keys.push(pair.key);
        }
    }
    Ok(())
}
