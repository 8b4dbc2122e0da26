//! Decides whether a backup may be used although its manifests will run as root.
//!
//! Invariant: a backup is called proven only if a known key has signed every part that is used. Its
//! date never excuses a missing signature, because the date comes from the store too.

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_inventory::backup_files::{KnownKeys, Signing};
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{ClusterSpec, Refusal, RefusalId, advice};

/// The parts of a backup that a restore uses.
#[derive(Clone, Copy, Debug)]
pub struct UsedBackup<'a> {
    /// The records of the archives from which the files come.
    pub files: &'a [Option<SnapshotRecord>],
    /// The snapshot, unless etcd keeps its data.
    pub data: Option<UsedData<'a>>,
}

/// The snapshot that a restore uses.
#[derive(Clone, Copy, Debug)]
pub struct UsedData<'a> {
    pub record: Option<&'a SnapshotRecord>,
    /// False if the snapshot does not have the digest in its record.
    pub is_as_recorded: bool,
    /// True if the operator has supplied it apart from the files, so that any tool may have saved it.
    pub is_supplied: bool,
    /// True if segments of a continuous backup have added writes to it.
    pub has_segments: bool,
}

/// Returns the plan's note on where the backup comes from. `is_accepted` is true if the operator
/// vouches for it.
///
/// # Errors
/// `backup-origin-unproven`, if there is evidence that the cluster has not saved it.
pub fn check(
    backup: UsedBackup<'_>,
    known: &KnownKeys,
    is_accepted: bool,
) -> Result<String, Refusal> {
    let judge =
        |record: Option<&SnapshotRecord>| record.map_or(Signing::Unsigned, |it| known.judge(it));
    let mut parts = Vec::from_iter(
        backup
            .files
            .iter()
            .map(|it| (judge(it.as_ref()), known.jobs_sign)),
    );
    if let Some(data) = backup.data {
        let signing = match judge(data.record) {
            signing if signing == Signing::Unsigned || data.is_as_recorded => signing,
            _ => Signing::Invalid,
        };
        parts.push((signing, known.jobs_sign && !data.is_supplied));
    }
    let parts = parts.into_iter().map(|(signing, must_be_signed)| {
        let is_suspect = match signing {
            Signing::ByCurrentKey(_) | Signing::ByFormerKey => false,
            Signing::Unsigned | Signing::NotComparable => must_be_signed,
            Signing::ByForeignKey(_) | Signing::Invalid => true,
        };
        (is_suspect, signing)
    });
    let (is_suspect, worst) = parts.max().unwrap_or((false, Signing::Unsigned));
    let (why, harmless) = match worst {
        Signing::ByCurrentKey(signer) => return Ok(proven(&signer, backup)),
        Signing::NotComparable | Signing::Unsigned if is_suspect => (
            "the cluster's jobs sign their backups, but no known key has signed this one"
                .to_owned(),
            "is from before they began to sign",
        ),
        Signing::NotComparable => (
            "neither this machine nor a node has a CA to check its signature with".to_owned(),
            "",
        ),
        Signing::Unsigned => ("it is not signed".to_owned(), ""),
        Signing::ByFormerKey => (
            "the key that has signed it was replaced since".to_owned(),
            "",
        ),
        Signing::ByForeignKey(signer) => (
            format!("it is signed by a key that is not known as the cluster's {signer}"),
            "is from before or after a rotation that was run on another machine",
        ),
        Signing::Invalid => (
            "its signature does not match its contents".to_owned(),
            "is only damaged",
        ),
    };
    if is_suspect && !is_accepted {
        return Err(Refusal::new(
            RefusalId::BackupOriginUnproven,
            format!("the backup may be forged: {why}"),
            format!(
                "name another backup, and find out who can write to the store; if you know that this \
                 one {harmless}, add --allow-unproven-origin"
            ),
        ));
    }
    Ok(format!(
        "The origin of the backup is unproven: {why}. Its files are used as root, so go on only if \
         nobody else could write to its store."
    ))
}

/// Checks the cluster file of a backup. It is used to reach the hosts, and so before any signature can
/// be compared with their CAs, and before the operator has seen a plan.
///
/// # Errors
/// `backup-origin-unproven`, if it names a program to run on the operator's machine.
pub fn ensure_runs_nothing_here(spec: &ClusterSpec) -> Result<(), Refusal> {
    if spec.ssh.command.is_none() {
        return Ok(());
    }
    Err(Refusal::new(
        RefusalId::BackupOriginUnproven,
        "the backup's cluster file has ssh.command, which would run on this machine",
        advice!(
            "get that file with {}, read it, and name it with --config",
            SnapshotRequest::Extract
        ),
    ))
}

fn proven(signer: &str, backup: UsedBackup<'_>) -> String {
    let rest = if backup.data.is_some_and(|data| data.has_segments) {
        " The writes after its snapshot come from segments, whose origin is unproven."
    } else {
        ""
    };
    format!("The backup is signed by the cluster's {signer}.{rest}")
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::example_record;
    use etcdha_inventory::backup_files::{key_id, sign};
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::PrivateKey;

    use super::*;

    /// Returns a signed record, and what is known of a cluster that has its key.
    fn signed() -> (SnapshotRecord, KnownKeys) {
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        let mut record = example_record();
        record.signatures = vec![sign(&record.statement(), "etcd CA", &key).unwrap()];
        let mut known = KnownKeys::default();
        known.replace([("etcd CA".to_owned(), [key_id(key.public_key_der())].into())].into());
        (record, known)
    }

    fn data(record: &SnapshotRecord) -> UsedData<'_> {
        UsedData {
            record: Some(record),
            is_as_recorded: true,
            is_supplied: false,
            has_segments: false,
        }
    }

    fn said(files: &[&SnapshotRecord], data: UsedData<'_>, known: &KnownKeys) -> String {
        let files = Vec::from_iter(files.iter().map(|it| Some((*it).clone())));
        let backup = UsedBackup {
            files: &files,
            data: Some(data),
        };
        check(backup, known, false).unwrap_or_else(|refusal| {
            assert!(check(backup, known, true).unwrap().contains("is unproven"));
            refusal.what
        })
    }

    #[test]
    fn every_part_must_be_signed_by_the_cluster() {
        let ((ours, known), (forged, _)) = (signed(), signed());
        assert_eq!(
            said(&[&ours], data(&ours), &known),
            "The backup is signed by the cluster's etcd CA."
        );
        let replaced = UsedData {
            is_as_recorded: false,
            ..data(&ours)
        };
        for text in [
            said(&[&ours, &forged], data(&ours), &known),
            said(&[&ours], data(&forged), &known),
            said(&[&ours], replaced, &known),
        ] {
            assert!(text.contains("may be forged"), "{text}");
        }
        let continued = UsedData {
            has_segments: true,
            ..data(&ours)
        };
        assert!(said(&[&ours], continued, &known).ends_with("segments, whose origin is unproven."));
        assert!(said(&[&ours], data(&ours), &KnownKeys::default()).contains("is unproven"));
    }

    #[test]
    fn a_backup_can_not_name_the_ssh_client() {
        let mut spec = etcdha_examples::spec_of(1);
        ensure_runs_nothing_here(&spec).unwrap();
        spec.ssh.command = Some("own-client".into());
        let refusal = ensure_runs_nothing_here(&spec).unwrap_err();
        assert!(refusal.what.contains("ssh.command"));
    }

    #[test]
    fn a_missing_signature_is_refused_once_the_jobs_are_known_to_sign() {
        let ((ours, mut known), stripped) = (signed(), example_record());
        let (mut renamed, _) = signed();
        renamed.signatures[0].signer = "another CA".to_owned();
        for record in [&stripped, &renamed] {
            known.jobs_sign = false;
            assert!(said(&[record], data(record), &known).contains("is unproven"));
            known.jobs_sign = true;
            assert!(said(&[record], data(record), &known).contains("may be forged"));
            assert!(said(&[&ours], data(record), &known).contains("may be forged"));
        }
        let of_etcdctl = UsedData {
            is_supplied: true,
            ..data(&stripped)
        };
        assert!(said(&[&ours], of_etcdctl, &known).contains("is unproven"));
    }
}
