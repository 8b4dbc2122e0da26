//! Judges whether the backups that the schedules have last saved would survive the loss of all hosts.

use crate::request::SnapshotRequest;
use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_formats::snapshot::survival;
use etcdha_inventory::Inventory;

use super::INSTALL_DECLARED;
use crate::findings::{Danger, Finding, FindingId};

#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    /// No schedule has recorded a snapshot.
    NoBackup,
    /// The last backup of at least one schedule would do.
    Survives,
    /// None would. The finding is about the newest.
    Insufficient(Box<Finding>),
}

pub(crate) fn judge(runs: &[(String, Option<LastRun>)], inventory: &Inventory) -> Verdict {
    let trust = inventory.trust.known().cloned().unwrap_or_default();
    let judged = runs.iter().filter_map(|(host, run)| {
        let run = run.as_ref()?;
        // A job of an earlier release has recorded only the location.
        let is_in_store = run.snapshot.as_ref()?.starts_with("s3://");
        let is_elsewhere = run
            .is_elsewhere
            .or(run.files.is_none().then_some(is_in_store));
        let problems = survival(run.files.as_ref(), is_elsewhere, &trust).problems;
        Some((host, run, is_elsewhere == Some(false), problems))
    });
    let best = judged.max_by_key(|(_, run, _, problems)| (problems.is_empty(), run.finished_at));
    let Some((host, run, is_on_host, problems)) = best else {
        return Verdict::NoBackup;
    };
    if problems.is_empty() {
        return Verdict::Survives;
    }
    let declared = inventory.declared.as_ref();
    let is_etcd_only = declared.is_some_and(|it| it.control_planes().next().is_none());
    let hosts = if is_etcd_only { "members" } else { "masters" };
    let message = format!(
        "the last backup of {host} would not survive the loss of all {hosts}: {}",
        problems.join("; ")
    );
    let finding = Finding::new(FindingId::BackupInsufficient, message);
    let is_declared = declared.is_some_and(|it| it.backup.is_some());
    if run.files.is_none() && lacks_recipient(inventory) {
        let finding = finding.with_request(SnapshotRequest::EncryptBackups);
        // An earlier release has installed this job, so nobody has agreed to clear text in a store.
        let mut backup = declared.iter().flat_map(|it| &it.backup);
        let leaks =
            backup.any(|it| !it.unencrypted && it.locations().any(|to| to.path().is_none()));
        return Verdict::Insufficient(Box::new(if leaks {
            finding.with_danger(Danger::Warning)
        } else {
            finding
        }));
    }
    let finding = finding.with_fix(advice(host, run, is_on_host, is_declared));
    // Whoever has chosen a recipient and a place off the hosts relies on such a backup.
    Verdict::Insufficient(Box::new(if run.files.is_some() && !is_on_host {
        finding.with_danger(Danger::Warning)
    } else {
        finding
    }))
}

/// Returns true if there is a cluster file, and it declares no recipient.
pub(crate) fn lacks_recipient(inventory: &Inventory) -> bool {
    // A cluster that was read from a host has no written keys.
    let file = inventory
        .declared
        .as_ref()
        .filter(|it| it.written.get("kind").is_some());
    file.is_some_and(|it| it.backup.as_ref().is_none_or(|it| it.recipients.is_empty()))
}

fn advice(host: &str, run: &LastRun, is_on_host: bool, is_declared: bool) -> String {
    let (location, install) = if is_declared {
        let location = "set backup.location or backup.copies to s3://BUCKET/PREFIX";
        (location, format!("run {INSTALL_DECLARED}"))
    } else {
        let location = "give the schedule a copy with --to s3://BUCKET/PREFIX";
        (location, "install the schedule again".to_owned())
    };
    let recipient = "give the schedule its recipient with --recipient";
    let make_key = format!("make a key with {}", SnapshotRequest::MakeKey);
    let mut steps = Vec::new();
    match &run.files {
        // The cluster file has the recipient already.
        None if is_declared => {}
        None => steps.extend([make_key.as_str(), recipient]),
        Some(files) if !files.missing.is_empty() => steps.push("put what it lacks on the hosts"),
        Some(_) => {}
    }
    steps.extend(is_on_host.then_some(location));
    let is_lacking = run.files.as_ref().is_some_and(|it| !it.missing.is_empty());
    let last = if is_lacking {
        // The schedule itself need not change for that, so its installation may save nothing.
        format!("{install}, and on {host}: systemctl start etcdha-snapshot")
    } else {
        install
    };
    if steps.is_empty() {
        return last;
    }
    format!("{}; then {last}", steps.join(", "))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use etcdha_formats::snapshot::saved_files::RecordedFiles;
    use etcdha_inventory::Fact;
    use jiff::Timestamp;

    use super::*;

    fn finding_of(verdict: Verdict) -> Finding {
        let Verdict::Insufficient(finding) = verdict else {
            panic!("{verdict:?}")
        };
        *finding
    }

    #[test]
    fn one_good_backup_is_enough_and_an_outdated_one_is_a_warning() {
        let trust = |key: &str| BTreeMap::from([("etcd CA".to_owned(), key.to_owned())]);
        let inventory = Inventory {
            trust: Fact::Known(trust("today")),
            ..Inventory::default()
        };
        let run = |key: Option<&str>| {
            let run = LastRun {
                finished_at: Timestamp::UNIX_EPOCH,
                duration_seconds: 1,
                every_seconds: 3600,
                jitter_seconds: 0,
                snapshot: Some("/var/backups/etcd/a.db".into()),
                error: None,
                is_elsewhere: key.map(|_| true),
                is_signed: false,
                last_saved: None,
                before_empty_start: None,
                files: key.map(|key| RecordedFiles {
                    trust: trust(key),
                    ..RecordedFiles::default()
                }),
            };
            ("m1".to_owned(), Some(run))
        };
        assert_eq!(
            judge(&[("m1".to_owned(), None)], &inventory),
            Verdict::NoBackup
        );
        assert_eq!(
            judge(&[run(Some("today")), run(None)], &inventory),
            Verdict::Survives
        );
        let finding = |key| finding_of(judge(&[run(key)], &inventory));
        assert_eq!(finding(Some("old")).danger, Danger::Warning);
        let plain = finding(None);
        let advice = plain.advice().unwrap();
        assert_eq!(plain.danger, Danger::Notice);
        assert!(
            advice.contains("keygen") && advice.contains("--to s3://"),
            "{advice}"
        );

        for (more, danger) in [
            ("", Danger::Warning),
            (", unencrypted: true", Danger::Notice),
        ] {
            let text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                 etcd: {{version: 3.5.30}}\nmembers: [{{name: m1, address: 10.0.0.11}}]\n\
                 backup: {{location: s3://etcd/prod{more}}}\n"
            );
            let inventory = Inventory {
                declared: Some(etcdha_model::ClusterSpec::parse(&text).unwrap().spec),
                ..Inventory::default()
            };
            let finding = finding_of(judge(&[run(None)], &inventory));
            assert_eq!(finding.danger, danger);
            assert!(finding.advice().unwrap().contains("--backup-key"));
        }
    }
}
