//! Locates a member's certificates from this machine, and checks that the user that runs its etcd
//! can read them.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_host::access::{Blocker, Reader};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{HostPath, stat};
use etcdha_model::{MemberSpec, shell_word};
use etcdha_pki::CertificateKind;
use etcdha_pki::check::InaccessibleFile;
use etcdha_planner::member_files::{ca_in, pair_in};

use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// A member's certificate directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CertsLocation {
    /// On the member's own host, where its etcd reads it.
    Host(HostPath),
    /// The directory generated for it on this machine, to be copied to the host.
    Generated(HostPath),
    /// On its host, which can't be seen from here.
    Unreachable,
}

/// Locates the certificates of these members, in order. The files on a host take precedence over
/// those generated for it. If none are found for any member, returns the local directories where
/// they would be generated.
///
/// # Errors
/// If `ssh:` or `root:` leads to another host, or to none.
pub(crate) fn locations<'m>(
    cluster: &Cluster,
    members: &[&'m MemberSpec],
) -> Result<Vec<CertsLocation>, Refusal> {
    let elsewhere = members.iter().copied().filter(|it| it.is_elsewhere());
    identity::ensure(cluster, elsewhere)?;
    // Both candidates are on this machine, where a user may not see all directories.
    let is_visible = |dir: &HostPath| matches!(stat::is_dir(dir), Ok(true));
    let folders = HostPath::from(cluster.pki.dir.join("nodes"));
    let folder = |member: &MemberSpec| folders.join(member.name.as_str());
    let place = |member: &&'m MemberSpec| {
        let host = cluster.node(member).path(&cluster.pki.host_dir);
        let is_here = || is_visible(&host) && identity::ensure(cluster, [*member]).is_ok();
        if member.is_elsewhere() || is_here() {
            CertsLocation::Host(host)
        } else if is_visible(&folders) {
            CertsLocation::Generated(folder(member))
        } else {
            CertsLocation::Unreachable
        }
    };
    let locations: Vec<CertsLocation> = members.iter().map(place).collect();
    Ok(
        if locations
            .iter()
            .all(|place| *place == CertsLocation::Unreachable)
        {
            members
                .iter()
                .map(|member| CertsLocation::Generated(folder(member)))
                .collect()
        } else {
            locations
        },
    )
}

/// Lists the files below `directory`, on the member's own host, that etcd needs but its user can't
/// read. Only a systemd service has its own user: kubelets run etcd as root.
///
/// # Errors
/// The host's accounts can't be read.
pub(crate) fn unreadable_by_etcd(
    cluster: &Cluster,
    member: &MemberSpec,
    directory: &HostPath,
) -> Result<Vec<InaccessibleFile>, FileError> {
    let node = cluster.node(member);
    let is_on_host = || {
        *directory == node.path(&cluster.pki.host_dir)
            && identity::ensure(cluster, [member]).is_ok()
    };
    if cluster.is_static_pod(member) || !is_on_host() {
        return Ok(Vec::new());
    }
    let user = &cluster.etcd.service.user;
    let Some(reader) = reader(&node, user)? else {
        return Ok(Vec::new());
    };
    let pairs = [CertificateKind::Server, CertificateKind::Peer].map(|kind| {
        let pair = pair_in(&cluster.pki.host_dir, cluster, member, kind);
        [pair.cert, pair.key]
    });
    let files = pairs.into_iter().flatten();
    let files = files.chain([ca_in(&cluster.pki.host_dir, cluster)]);
    let barriers = files.filter_map(|file| reader.blocker(&node.host, &file).transpose());
    let barriers = barriers.collect::<Result<Vec<_>, _>>()?.into_iter();
    // Report an inaccessible directory once, however many files are in it.
    let mut seen = BTreeSet::new();
    let barriers = barriers.filter(|barrier| seen.insert(barrier.path.clone()));
    Ok(barriers
        .map(|barrier| describe_barrier(barrier, user))
        .collect())
}

/// Returns the user with all its groups, or `None` if the host has no such user.
fn reader(node: &Node, user: &str) -> Result<Option<Reader>, FileError> {
    let Some(account) = node.account(user)? else {
        return Ok(None);
    };
    let groups = node.read(Path::new("/etc/group"))?.unwrap_or_default();
    let groups = String::from_utf8_lossy(&groups).into_owned();
    let others = groups.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        let is_member = fields.get(3)?.split(',').any(|member| member == user);
        fields.get(2)?.parse().ok().filter(|_| is_member)
    });
    Ok(Some(Reader {
        uid: account.uid,
        groups: std::iter::once(account.gid).chain(others).collect(),
    }))
}

fn describe_barrier(barrier: Blocker, user: &str) -> InaccessibleFile {
    let Blocker {
        path,
        is_dir,
        uid,
        gid,
        mode,
    } = barrier;
    let (shown, user_word) = (shell_word(&path), shell_word(user));
    let verb = if is_dir { "enter" } else { "read" };
    InaccessibleFile {
        message: format!(
            "the user {user}, which runs etcd, can't {verb} it: owner {uid}, group {gid}, mode {mode:04o}; \
             new connections fail"
        ),
        fix: if is_dir {
            format!("chgrp \"$(id -g {user_word})\" {shown} && chmod g+x {shown}")
        } else {
            format!("chown {user_word} {shown}")
        },
        path,
    }
}
