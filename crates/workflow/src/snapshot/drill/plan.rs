//! Whether and how a snapshot is drilled. Pure: facts in, plan or refusal out.

use std::path::PathBuf;
use std::time::Duration;

use etcdha_backup::source::Source;
use etcdha_backup::store::{State, StoredSnapshot};
use etcdha_formats::datadir::wal::SEGMENT_BYTES;
use etcdha_formats::snapshot::restore::SnapshotSummary;
use etcdha_inventory::restoring::ObservedSnapshot;
use etcdha_model::request::{Backup, SnapshotRequest};
use etcdha_model::{EtcdVersion, RefusalId, advice, bytes as size};
use etcdha_planner::commands::restore::member::restore_step;
use etcdha_steps::RestoreDataDir;

use super::observe::Observed;
use super::{DrillRequest, EtcdProgram, SpotKey};
use crate::Refusal;

/// Space for etcd's own writes: pages while it finishes a compaction, the freelist, and its log of
/// this run.
const SLACK: u64 = 32 << 20;

/// WAL segments: the restored one, and the one that etcd preallocates at startup.
const SEGMENTS: u64 = 2;

/// What will be done.
#[derive(Clone, Debug)]
pub struct DrillPlan {
    /// The snapshot in its storage location.
    pub stored: StoredSnapshot,
    /// Its decoded file.
    pub source: Source,
    /// SHA-256 of its image, in hex.
    pub sha256: String,
    /// What it holds.
    pub summary: SnapshotSummary,
    /// How long it took to read.
    pub read_time: Duration,
    /// The restore step; the run fills in its directory.
    pub restore_step: RestoreDataDir,
    /// The etcd binary.
    pub program: EtcdProgram,
    /// Where the scratch directory is made.
    pub scratch: PathBuf,
    /// Bytes that it will take at most.
    pub needed_bytes: u64,
    /// Bytes that are free there.
    pub free_bytes: u64,
    /// Keys to check.
    pub spot_keys: Vec<SpotKey>,
    /// Timeout for the whole drill.
    pub deadline: Duration,
    /// What the operator should know.
    pub warnings: Vec<String>,
}

/// Plans the drill, or refuses.
///
/// # Errors
/// A [`Refusal`]: one of a restore, an incompatible release, or too little free space.
pub fn plan(
    request: &DrillRequest,
    stored: StoredSnapshot,
    source: Source,
    program: EtcdProgram,
    observed: Observed,
) -> Result<DrillPlan, Refusal> {
    // A drill is the way to learn whether an unknown release starts from a restore.
    let mut restore = observed.request;
    restore.allow_newer = !program.version.is_supported();
    let restore_step = restore_step(&restore, &observed.restore).map_err(with_drill_advice)?;
    // The restore could only be planned from a readable snapshot.
    let Ok(snapshot) = observed.restore.snapshot else {
        unreachable!("an order was made of it")
    };
    let mut warnings = warnings(&stored, &snapshot, observed.scratch.is_in_memory);
    let too_new = program.version.too_new();
    warnings
        .extend(too_new.map(|it| format!("{it}: if it fails, the snapshot may still be valid")));
    // A later moment is another file. Its segments have had to agree with the snapshot.
    let saved = stored.record.as_ref().map(|record| record.revision);
    if source
        .moment
        .is_none_or(|it| Some(it.moment.revision) <= saved)
    {
        check_matches_record(&stored, &snapshot)?;
    }
    check_release(&stored, &snapshot, &program.version)?;
    let summary = snapshot.summary;
    let needed_bytes = summary.used_bytes + SEGMENTS * SEGMENT_BYTES + SLACK;
    if observed.scratch.free_bytes < needed_bytes {
        let what = format!(
            "{} has {} free, the drill needs {}",
            observed.scratch.path.display(),
            size(observed.scratch.free_bytes),
            size(needed_bytes)
        );
        let fix = "free up space, or name another directory: --scratch DIR";
        return Err(Refusal::new(RefusalId::DiskSpace, what, fix));
    }
    Ok(DrillPlan {
        sha256: snapshot.sha256,
        summary,
        read_time: observed.read_time,
        restore_step,
        program,
        scratch: observed.scratch.path,
        needed_bytes,
        free_bytes: observed.scratch.free_bytes,
        spot_keys: request.spot_keys.clone(),
        deadline: request.deadline,
        warnings,
        source,
        stored,
    })
}

/// Replaces the advice of a restore, whose override flags would defeat the purpose of a drill.
fn with_drill_advice(refusal: Refusal) -> Refusal {
    let fix = match refusal.id {
        RefusalId::SnapshotNewer => {
            "name an etcd of the snapshot's release: --etcd-binary PATH".into()
        }
        RefusalId::DigestMissing | RefusalId::DigestMismatch | RefusalId::SnapshotDamaged => {
            advice!(
                "save another one now; {} shows all that is wrong",
                SnapshotRequest::Verify(Backup::by_default())
            )
        }
        _ => return refusal,
    };
    Refusal::new(refusal.id, refusal.what, fix)
}

/// Checks the file against its record. Even if it matches its own digest, it may not be the one
/// that was saved under this name.
fn check_matches_record(
    stored: &StoredSnapshot,
    snapshot: &ObservedSnapshot,
) -> Result<(), Refusal> {
    let Some(record) = &stored.record else {
        return Ok(());
    };
    if record.sha256.eq_ignore_ascii_case(&snapshot.sha256) {
        return Ok(());
    }
    let what = format!(
        "{} is not what was saved under this name\nits record: {}\ncontents:   {}",
        stored.location, record.sha256, snapshot.sha256
    );
    let fix = "find the file that matches the record, or save another snapshot";
    Err(Refusal::new(RefusalId::SnapshotDamaged, what, fix))
}

/// The minor release that wrote the snapshot, and its version string.
fn written_by(stored: &StoredSnapshot, summary: &SnapshotSummary) -> Option<((u64, u64), String)> {
    let record = stored.record.as_ref().map(|record| &record.etcd_version);
    let texts = [
        summary.cluster_version.as_ref(),
        summary.storage_version.as_ref(),
        record,
    ];
    // The cluster's version decides what is in the file, whichever member sent it.
    texts.into_iter().flatten().find_map(|text| {
        let version: EtcdVersion = text.parse().ok()?;
        Some((version.minor(), text.clone()))
    })
}

/// etcd is upgraded one minor release at a time, and never reads newer data.
fn check_release(
    stored: &StoredSnapshot,
    snapshot: &ObservedSnapshot,
    version: &EtcdVersion,
) -> Result<(), Refusal> {
    let Some(((major, minor), text)) = written_by(stored, &snapshot.summary) else {
        return Ok(());
    };
    if version.minor() < (major, minor) {
        let what = format!("the snapshot is of etcd {text}, and etcd {version} is to run on it");
        return Err(with_drill_advice(Refusal::new(
            RefusalId::SnapshotNewer,
            what,
            "",
        )));
    }
    if version.minor() <= (major, minor.saturating_add(1)) {
        return Ok(());
    }
    let what = format!(
        "the snapshot is of etcd {text}, and {version} would boot from it: more than one minor \
         release apart"
    );
    let fix = format!(
        "name an etcd {major}.{minor} or {major}.{}: --etcd-binary PATH",
        minor + 1
    );
    Err(Refusal::new(RefusalId::EtcdTooNew, what, fix))
}

fn warnings(
    stored: &StoredSnapshot,
    snapshot: &ObservedSnapshot,
    is_in_memory: bool,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_in_memory {
        warnings.push(
            "the scratch directory is in memory: a disk would take longer to recover".to_owned(),
        );
    }
    if written_by(stored, &snapshot.summary).is_none() {
        warnings.push(
            "the snapshot does not say which etcd wrote it: its compatibility with this release is unknown"
                .to_owned(),
        );
    }
    if stored.state == State::Unproven {
        warnings.push("no member was compared with the snapshot when it was saved".to_owned());
    }
    for alarm in &snapshot.summary.alarms {
        warnings.push(format!(
            "alarm {} was raised when it was saved; a restore drops it",
            alarm.kind()
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use etcdha_formats::snapshot::example_record as record;
    use etcdha_inventory::restoring::{Digest, MemberTarget, ObservedDir, Occupancy};
    use etcdha_planner::commands::restore::member::{MemberRestore, RequestedOwner};
    use etcdha_steps::{InitialPeer, OwnerIds};

    use super::super::observe::ObservedScratch;
    use super::*;
    use crate::hosts::files::operator_node;
    use crate::snapshot::restore::RestoreRequest;

    const OWNER: OwnerIds = OwnerIds { uid: 0, gid: 0 };

    fn stored() -> StoredSnapshot {
        let record = record();
        StoredSnapshot {
            location: PathBuf::from("/b/s.db").into(),
            size: record.size_bytes,
            taken_at: record.taken_at,
            record: Some(record),
            state: State::Proven,
        }
    }

    fn observed(version: &EtcdVersion, cluster_version: &str) -> Observed {
        let members = vec![InitialPeer {
            name: "drill".into(),
            peer_urls: vec!["https://127.0.0.1:2380".parse().unwrap()],
        }];
        let node = operator_node();
        let request = MemberRestore {
            snapshot: "/b/s.db".into(),
            node: node.name.clone(),
            member: "drill".into(),
            members,
            token: None,
            data_dir: "/var/tmp/x/etcd".into(),
            wal_dir: None,
            bump: None,
            skip_hash_check: false,
            version: Some(version.clone()),
            allow_newer: false,
            owner: RequestedOwner::AsFound,
        };
        let request = RestoreRequest {
            opened: None,
            node,
            request,
        };
        let snapshot = ObservedSnapshot {
            summary: SnapshotSummary {
                revision: 9,
                used_bytes: 1 << 20,
                cluster_version: Some(cluster_version.into()),
                ..SnapshotSummary::default()
            },
            digest: Digest::Valid,
            sha256: record().sha256,
        };
        let data_dir = ObservedDir {
            path: request.data_dir.clone(),
            occupancy: Occupancy::Empty,
            found: None,
            free_bytes: 0,
            device: 1,
        };
        let restore = MemberTarget {
            snapshot: Ok(snapshot),
            data_dir,
            wal_dir: None,
            owner: Ok(OWNER),
            writer: OWNER,
        };
        let scratch = ObservedScratch {
            path: "/var/tmp".into(),
            free_bytes: 1 << 30,
            is_in_memory: false,
        };
        Observed {
            restore,
            request,
            scratch,
            read_time: Duration::ZERO,
        }
    }

    fn planned(
        version: &str,
        cluster_version: &str,
        change: impl FnOnce(&mut Observed),
    ) -> Result<DrillPlan, &'static str> {
        let version: EtcdVersion = version.parse().unwrap();
        let mut observed = observed(&version, cluster_version);
        change(&mut observed);
        let request = DrillRequest {
            etcd: None,
            search: None,
            spot_keys: Vec::new(),
            scratch: "/var/tmp".into(),
            deadline: Duration::from_secs(1),
        };
        let path = "/usr/bin/etcd".into();
        let program = EtcdProgram { path, version };
        let source = Source {
            location: stored().location,
            // The planner never reads the file.
            file: Arc::new(File::open("/dev/null").unwrap()),
            layers: Vec::new(),
            record: None,
            moment: None,
        };
        plan(&request, stored(), source, program, observed).map_err(|refusal| refusal.id.as_str())
    }

    #[test]
    fn the_same_and_the_next_minor_release_boot_a_snapshot() {
        for (etcd, cluster, expected) in [
            ("3.5.16", "3.5.0", None),
            ("3.5.16", "3.4.0", None),
            ("3.4.34", "3.5.0", Some("snapshot-newer")),
            ("3.6.1", "3.4.0", Some("etcd-too-new")),
            ("3.7.1", "3.6.0", None),
            ("3.7.1", "3.7.0", None),
            ("3.7.1", "3.5.0", Some("etcd-too-new")),
            ("3.6.14", "3.7.0", Some("snapshot-newer")),
            ("3.7.1", "3.8.0", Some("snapshot-newer")),
            ("3.7.1", "4.0.0", Some("snapshot-newer")),
            ("3.8.0", "3.9.0", Some("snapshot-newer")),
        ] {
            let found = planned(etcd, cluster, |_| ()).err();
            assert_eq!(found, expected, "{etcd} from {cluster}");
        }
    }

    #[test]
    fn space_is_required_for_the_data_and_two_segments() {
        let needed = planned("3.5.16", "3.5.0", |_| ()).unwrap().needed_bytes;
        assert_eq!(needed, (1 << 20) + 2 * 64_000_000 + (32 << 20));
        let small = |observed: &mut Observed| observed.scratch.free_bytes = needed - 1;
        assert_eq!(planned("3.5.16", "3.5.0", small).err(), Some("disk-space"));
    }

    #[test]
    fn another_file_than_the_one_of_the_record_is_refused() {
        let other = |observed: &mut Observed| {
            if let Ok(snapshot) = &mut observed.restore.snapshot {
                snapshot.sha256 = "11".repeat(32);
            }
        };
        assert_eq!(
            planned("3.5.16", "3.5.0", other).err(),
            Some("snapshot-damaged")
        );
    }

    #[test]
    fn memory_is_warned_of() {
        let memory = |observed: &mut Observed| observed.scratch.is_in_memory = true;
        let plan = planned("3.5.16", "3.5.0", memory).unwrap();
        assert_eq!(plan.warnings.len(), 1, "{:?}", plan.warnings);
    }

    #[test]
    fn an_unknown_newer_etcd_is_booted_with_a_warning() {
        assert!(
            planned("3.7.1", "3.7.0", |_| ())
                .unwrap()
                .warnings
                .is_empty()
        );
        let warnings = planned("3.8.0", "3.8.0", |_| ()).unwrap().warnings;
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].starts_with("etcd 3.8.0 is newer"));
    }
}
