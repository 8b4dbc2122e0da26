//! `snapshot restore`: builds the data directory of one member of a new cluster from a snapshot.
//!
//! Members are restored one by one, possibly on hosts that can't reach each other, and their
//! results must agree. So everything that they share is derived from the request and the file. The
//! generated token contains the snapshot's hash and the first revision: members restored from
//! different files, or with different bumps, belong to different clusters and reject each other.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use etcdha_formats::datadir::SameId;
use etcdha_formats::datadir::wal::SEGMENT_BYTES;
use etcdha_inventory::restoring::{Digest, MemberTarget, ObservedDir, ObservedSnapshot, Occupancy};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{
    ClusterId, EtcdVersion, MemberId, NodeName, Refusal, RefusalId, advice, bytes as size,
};
use etcdha_steps::{Action, InitialPeer, OwnerIds, Plan, RestoreDataDir, Step, TargetDir};

use super::snapshot_notes::{COPY_LACKS, copy_instead_advice, encryption_keys_note};

/// How much larger the new file may be than the old one's used pages, because pages are split at
/// key boundaries.
const SLACK: u64 = 1 << 20;

/// The parameters of `snapshot restore`.
#[derive(Clone, Debug)]
pub struct MemberRestore {
    /// The snapshot's name, as the operator gave it.
    pub snapshot: PathBuf,
    /// The node that the member runs on.
    pub node: NodeName,
    /// Name of the member.
    pub member: String,
    /// All members of the new cluster, this one included.
    pub members: Vec<InitialPeer>,
    /// The cluster token; if `None`, it is derived from the snapshot.
    pub token: Option<String>,
    /// The data directory on the node.
    pub data_dir: PathBuf,
    /// The separate WAL directory, if there is one.
    pub wal_dir: Option<PathBuf>,
    /// The amount by which to bump the revision.
    pub bump: Option<u64>,
    /// Whether to accept a snapshot with a missing or wrong digest.
    pub skip_hash_check: bool,
    /// The release of etcd that will run on it, if known.
    pub version: Option<EtcdVersion>,
    /// Whether to accept a snapshot of a newer release.
    pub allow_newer: bool,
    /// The owner of the restored files.
    pub owner: RequestedOwner,
}

/// The requested owner of the restored files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedOwner {
    /// The current owner of the directory or, if that does not exist, of its nearest parent.
    AsFound,
    /// A user and a group, by default the user's primary group.
    Named {
        /// Name or number.
        user: String,
        /// Name or number.
        group: Option<String>,
    },
}

/// Plans the restore, or refuses.
///
/// # Errors
/// A [`Refusal`] if the snapshot can't be trusted, or the directory is in use.
pub fn plan(request: &MemberRestore, observed: &MemberTarget) -> Result<Plan, Refusal> {
    let step = restore_step(request, observed)?;
    ensure_empty(&observed.data_dir, "data directory", "--data-dir")?;
    if let Some(wal) = &observed.wal_dir {
        ensure_empty(wal, "WAL directory", "--wal-dir")?;
    }
    let snapshot = trusted(
        &request.snapshot,
        &observed.snapshot,
        request.skip_hash_check,
    )?;
    check_free_space(observed, snapshot)?;
    let summary = &snapshot.summary;
    let first = step.first_revision.unwrap_or(summary.revision);
    Ok(Plan {
        command: "snapshot restore".into(),
        headline: format!(
            "restore member {} of {} from {}",
            step.member,
            step.members.len(),
            request.snapshot.display()
        ),
        checked: checked(request, observed, snapshot),
        notes: notes(request, snapshot, first),
        steps: vec![Step::new(
            &request.node,
            Action::RestoreDataDir(Box::new(step)),
        )],
        ..Plan::default()
    })
}

/// Builds the parameters of the restore step, without checking the target directories.
///
/// # Errors
/// As [`plan`], except for refusals about the directories' contents and free space.
pub fn restore_step(
    request: &MemberRestore,
    observed: &MemberTarget,
) -> Result<RestoreDataDir, Refusal> {
    let snapshot = trusted(
        &request.snapshot,
        &observed.snapshot,
        request.skip_hash_check,
    )?;
    check_version(request, snapshot)?;
    let first_revision = first_revision(request.bump, snapshot)?;
    let dir = |found: &ObservedDir| TargetDir {
        path: found.path.clone(),
        before: found.found,
    };
    Ok(RestoreDataDir {
        snapshot: request.snapshot.clone(),
        content: snapshot.summary.content,
        image_bytes: snapshot.summary.image_bytes,
        member: request.member.clone(),
        members: request.members.clone(),
        token: request
            .token
            .clone()
            .unwrap_or_else(|| token(snapshot, first_revision)),
        first_revision,
        data_dir: dir(&observed.data_dir),
        wal_dir: observed.wal_dir.as_ref().map(dir),
        owner: owner(request, observed)?,
    })
}

/// The default cluster token. It is the same for all restores of this file with this bump, and
/// differs for all others.
fn token(snapshot: &ObservedSnapshot, first_revision: Option<i64>) -> String {
    let revision = first_revision.unwrap_or(snapshot.summary.revision);
    format!("restore-{}-{revision}", &snapshot.sha256[..16])
}

/// The snapshot, if its contents may be relied on.
pub(super) fn trusted<'a>(
    file: &Path,
    contents: &'a Result<ObservedSnapshot, String>,
    skip_hash_check: bool,
) -> Result<&'a ObservedSnapshot, Refusal> {
    let file = file.display();
    let snapshot = contents.as_ref().map_err(|why| {
        let fix = "use another snapshot, or the data directory of a running member";
        Refusal::new(RefusalId::SnapshotDamaged, format!("{file}: {why}"), fix)
    })?;
    if skip_hash_check {
        return Ok(snapshot);
    }
    match &snapshot.digest {
        Digest::Valid => Ok(snapshot),
        Digest::Mismatch { stated } => {
            let what = format!(
                "{file}: the contents are not those the server sent\nits digest: {stated}\ncontents:   {}",
                snapshot.sha256
            );
            let fix = "use another snapshot; --skip-hash-check takes this one as it is";
            Err(Refusal::new(RefusalId::DigestMismatch, what, fix))
        }
        Digest::Missing => {
            let what = format!(
                "{file} ends without a digest: it is the copy of a database file, or a snapshot that \
                 lost its end, and nothing vouches for its values"
            );
            let fix = advice!(
                "{}; --skip-hash-check takes a copy of member/snap/db as it is, without the last writes \
                 that are in its log alone",
                copy_instead_advice()
            );
            Err(Refusal::new(RefusalId::DigestMissing, what, fix))
        }
        Digest::Unknown { bytes } => {
            let what =
                format!("{file}: {bytes} bytes follow the pages, and are not a 32-byte digest");
            let fix = "copy the snapshot again; --skip-hash-check takes this one as it is";
            Err(Refusal::new(RefusalId::DigestMissing, what, fix))
        }
    }
}

/// Checks the release: etcd can read data from older releases, but not from newer ones.
fn check_version(request: &MemberRestore, snapshot: &ObservedSnapshot) -> Result<(), Refusal> {
    let Some(target) = request.version.as_ref().filter(|_| !request.allow_newer) else {
        return Ok(());
    };
    let summary = &snapshot.summary;
    let written = [&summary.storage_version, &summary.cluster_version];
    let minor = |text: &String| text.parse().ok().as_ref().map(EtcdVersion::minor);
    let newest = written
        .into_iter()
        .flatten()
        .filter_map(|text| Some((minor(text)?, text)))
        .max();
    match newest {
        Some((minor, text)) if minor > target.minor() => {
            let what = format!("the snapshot is of etcd {text}, and etcd {target} is to run on it");
            let fix = "run the newer etcd; --allow-newer restores anyway";
            Err(Refusal::new(RefusalId::SnapshotNewer, what, fix))
        }
        _ => target.too_new().map_or(Ok(()), |too_new| {
            let what = format!("{too_new}, and may not start from the files that it writes");
            let fix = advice!(
                "upgrade etcdha; or, if {} passes with that etcd, add --allow-newer",
                SnapshotRequest::Drill
            );
            Err(Refusal::new(RefusalId::VersionMismatch, what, fix))
        }),
    }
}

pub(super) fn first_revision(
    bump: Option<u64>,
    snapshot: &ObservedSnapshot,
) -> Result<Option<i64>, Refusal> {
    let Some(bump) = bump else {
        return Ok(None);
    };
    let revision = snapshot.summary.revision;
    let moved = i64::try_from(bump)
        .ok()
        .and_then(|bump| revision.checked_add(bump));
    match moved {
        Some(first) => Ok(Some(first)),
        None => {
            let largest = i64::MAX - revision;
            let what = format!(
                "revision {revision} + {bump} is beyond etcd's largest, {}",
                i64::MAX
            );
            Err(Refusal::new(
                RefusalId::RevisionOverflow,
                what,
                format!("bump by {largest} at most; 1000000000 is plenty"),
            ))
        }
    }
}

/// The owner to set, or `None` if the files stay with the user that etcdha runs as.
fn owner(request: &MemberRestore, observed: &MemberTarget) -> Result<Option<OwnerIds>, Refusal> {
    let name = &request.node;
    let owner = observed.owner.as_ref().map_err(|who| {
        let what = format!("{name} has no {who}");
        Refusal::new(
            RefusalId::UserUnknown,
            what,
            "make it there first, or name another: --owner USER[:GROUP]",
        )
    })?;
    let OwnerIds { uid, gid } = *owner;
    let writer = observed.writer;
    if *owner == writer {
        return Ok(None);
    }
    if writer.uid == 0 {
        return Ok(Some(*owner));
    }
    // Another user's directory that we can write to is only a problem if an owner was requested.
    if request.owner == RequestedOwner::AsFound {
        return Ok(None);
    }
    let what = format!("only root may change the owner of files to {uid}:{gid}");
    Err(Refusal::new(
        RefusalId::OwnerNeedsRoot,
        what,
        "run it as root, or as that user",
    ))
}

fn ensure_empty(dir: &ObservedDir, what: &str, flag: &str) -> Result<(), Refusal> {
    let path = dir.path.display();
    let holds = match &dir.occupancy {
        Occupancy::Empty => return Ok(()),
        Occupancy::Member(id) => format!("the data of member {id}"),
        Occupancy::Others(names) => names.join(" "),
    };
    let what = format!("the {what} {path} holds {holds}");
    let fix =
        format!("stop etcd and move it away: mv {path} {path}.old; or name another: {flag} DIR");
    Err(Refusal::new(RefusalId::DataDirOccupied, what, fix))
}

/// Refuses if there is not enough free space for the new files.
pub(super) fn check_free_space(
    observed: &MemberTarget,
    snapshot: &ObservedSnapshot,
) -> Result<(), Refusal> {
    let database = snapshot.summary.used_bytes + SLACK;
    let mut wanted = vec![(&observed.data_dir, database)];
    match &observed.wal_dir {
        Some(wal) if wal.device != observed.data_dir.device => wanted.push((wal, SEGMENT_BYTES)),
        _ => wanted[0].1 += SEGMENT_BYTES,
    }
    for (dir, bytes) in wanted {
        if dir.free_bytes < bytes {
            let what = format!(
                "{} has {} free, the restore needs {}",
                dir.path.display(),
                size(dir.free_bytes),
                size(bytes)
            );
            return Err(Refusal::new(
                RefusalId::DiskSpace,
                what,
                "free up space, or name another directory",
            ));
        }
    }
    Ok(())
}

fn checked(
    request: &MemberRestore,
    observed: &MemberTarget,
    snapshot: &ObservedSnapshot,
) -> Vec<String> {
    let summary = &snapshot.summary;
    let mut checked = Vec::new();
    if snapshot.digest == Digest::Valid {
        checked.push(format!("SHA-256 {}… right", &snapshot.sha256[..16]));
    }
    checked.push(format!(
        "every page and all {} entries readable",
        summary.entries
    ));
    checked.push(format!("revision {}", summary.revision));
    if let Some(version) = summary
        .storage_version
        .as_ref()
        .or(summary.cluster_version.as_ref())
    {
        checked.push(format!("written by etcd {version}"));
    }
    checked.push(format!("{} empty", observed.data_dir.path.display()));
    checked.push(format!("{} free", size(observed.data_dir.free_bytes)));
    if request.version.is_none() {
        checked.push("not the release of etcd that will run on it (--etcd-version)".to_owned());
    }
    checked
}

fn notes(request: &MemberRestore, snapshot: &ObservedSnapshot, first: i64) -> Vec<String> {
    let summary = &snapshot.summary;
    let mut notes = Vec::new();
    match &snapshot.digest {
        Digest::Valid => {}
        Digest::Missing => notes.push(format!(
            "Nothing vouches for the values in this file (--skip-hash-check), and {COPY_LACKS}. Better: {}.", copy_instead_advice()
        )),
        _ => notes
            .push("Nothing vouches for the values in this file (--skip-hash-check).".to_owned()),
    }
    if summary.revision > summary.stored_revision && summary.entries > 0 {
        notes.push(format!(
            "The server had reached revision {}; the last one that is stored is {}.",
            summary.revision, summary.stored_revision
        ));
    }
    match request.bump {
        None => notes.push(format!(
            "Revisions go back to {first}, as --bump-revision 0 asks: restart every client that has \
             seen later ones, or it will miss changes."
        )),
        Some(_) => notes.push(format!(
            "Revisions begin with {first} and all before it count as compacted: watches from before \
             fail, so that clients list again."
        )),
    }
    notes.extend(downgrade_note(snapshot));
    notes.extend(encryption_keys_note(&snapshot.summary.encryption_keys));
    if !summary.members.is_empty() {
        notes.push(format!(
            "Dropped: the members of the old cluster ({}).",
            summary.members.join(" ")
        ));
    }
    for alarm in &summary.alarms {
        notes.push(format!(
            "Dropped: alarm {} of member {:x}, which no longer exists.",
            alarm.kind(),
            alarm.member_id
        ));
    }
    if request.members.len() > 1 {
        notes.push(
            "Restore every member from this very file with the same cluster, token and bump: others \
             would refuse it."
                .to_owned(),
        );
    }
    notes
}

/// Warns of a downgrade that was enabled when the snapshot was taken: it is part of the data.
pub(super) fn downgrade_note(snapshot: &ObservedSnapshot) -> Option<String> {
    let target = snapshot.summary.downgrade_to.as_ref()?;
    Some(format!(
        "A downgrade to etcd {target} was enabled when the snapshot was taken, and will be again. \
         Finish it, or end it with: etcdctl downgrade cancel"
    ))
}

/// Ids of a member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredIds {
    pub member: MemberId,
    pub cluster: ClusterId,
}

/// The IDs that the restored member and its cluster will have.
///
/// # Errors
/// The members can't be told apart.
pub fn ids(step: &RestoreDataDir) -> Result<RestoredIds, SameId> {
    let founding = step.founding()?;
    let member = founding.member(&step.member).map_or(0, |member| member.id);
    Ok(RestoredIds {
        member: MemberId(member),
        cluster: ClusterId(founding.cluster_id()),
    })
}
