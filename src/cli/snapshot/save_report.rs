//! Prints the plan and the result of a save.

use etcdha_backup::save::{Candidate, SavePlan, Saved};
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::packing::PackOptions;
use etcdha_model::request::SnapshotRequest;
use etcdha_model::{SnapshotLocation, counted, some_of};
use serde::Serialize;

use crate::cli::output::json::v1;
use crate::cli::output::{Page, Report, Style, Table, bytes, count, sanitize};

/// True if a member did not answer in time.
pub(super) fn is_timeout(why: &str) -> bool {
    why.contains("no answer within")
}

/// Describes the compression and encryption.
fn packing(packing: &PackOptions) -> Option<String> {
    let compressed = packing.compression.map(|it| format!("compressed ({it})"));
    let encrypted = match packing.recipients.as_slice() {
        [] => None,
        recipients => {
            let names: Vec<_> = recipients.iter().map(ToString::to_string).collect();
            Some(format!("encrypted to {}", names.join(", ")))
        }
    };
    let words: Vec<_> = compressed.into_iter().chain(encrypted).collect();
    (!words.is_empty()).then(|| words.join(", "))
}

pub(super) struct PlanReport<'a>(pub(super) &'a SavePlan);

impl Report for PlanReport<'_> {
    const KIND: &'static str = "SnapshotSavePlan";

    fn document(&self) -> impl Serialize {
        let asked = self.0.candidates.iter();
        v1::SnapshotSavePlan {
            path: self.0.location.to_string(),
            copies: self.0.copies.iter().map(ToString::to_string).collect(),
            packing: packing(&self.0.encoding),
            ask: asked
                .map(|candidate| candidate.endpoint.to_string())
                .collect(),
            warnings: self.0.warnings.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(format!(
            "{} save a snapshot to {}",
            Style::Strong.paint("Plan:"),
            sanitize(&self.0.location.to_string())
        ));
        for copy in &self.0.copies {
            page.line(format!("and a copy to {}", sanitize(&copy.to_string())));
        }
        if let Some(packing) = packing(&self.0.encoding) {
            page.line(format!("{packing}."));
        }
        page.blank();
        let mut table = Table::new(["ASK", "ENDPOINT", "ROLE", "DB SIZE"]);
        for candidate in &self.0.candidates {
            table.row([
                candidate.name.clone(),
                candidate.endpoint.to_string(),
                role(candidate).to_owned(),
                bytes(candidate.db_size),
            ]);
        }
        page.table(&table);
        page.blank();
        page.line("The next one is asked only if the one before fails.");
    }
}

pub(super) fn role(candidate: &Candidate) -> &'static str {
    if candidate.is_leader {
        "leader"
    } else {
        "follower"
    }
}

/// The report of a saved snapshot.
pub(in crate::cli) struct SavedReport<'a> {
    pub(in crate::cli) saved: &'a Saved,
    /// For a recovery: whether it is certain to contain every acknowledged write.
    pub(in crate::cli) is_complete: Option<bool>,
}

impl Report for SavedReport<'_> {
    const KIND: &'static str = "SnapshotSaved";

    fn document(&self) -> impl Serialize {
        let Saved {
            location: place,
            copies,
            missing,
            record,
            transfer,
            comparison: proof,
            failed,
        } = self.saved;
        let member_reasons = |pairs: &[(String, String)]| {
            let reasons = pairs.iter();
            reasons
                .map(|(member, why)| v1::MemberReason {
                    member: member.clone(),
                    reason: why.clone(),
                })
                .collect()
        };
        v1::SnapshotSaved {
            path: place.to_string(),
            copies: copies.iter().map(ToString::to_string).collect(),
            missing: missing
                .iter()
                .map(|(place, why)| v1::PlaceReason {
                    place: place.to_string(),
                    reason: why.clone(),
                })
                .collect(),
            record: record.clone(),
            transfer_seconds: transfer.as_secs_f64(),
            proven: proof.different.is_empty() && !proof.equal.is_empty(),
            complete: self.is_complete,
            different: proof.different.clone(),
            not_compared: member_reasons(&proof.not_compared),
            failed: failed
                .iter()
                .map(|failed| v1::MemberReason {
                    member: failed.member.clone(),
                    reason: failed.why.clone(),
                })
                .collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        let Saved {
            location: place,
            record,
            comparison: proof,
            ..
        } = self.saved;
        for place in [place].into_iter().chain(&self.saved.copies) {
            page.line(format!(
                "{} {}",
                Style::Good.paint("Saved"),
                Style::Strong.paint(&sanitize(&place.to_string()))
            ));
        }
        for (place, why) in &self.saved.missing {
            page.line(format!(
                "{} no copy is in {}: {}",
                Style::Bad.paint("problem:"),
                sanitize(&place.to_string()),
                sanitize(why)
            ));
        }
        let mut table = Table::new(["REVISION", "SIZE", "STORED", "FROM", "ETCD", "HASHKV"]);
        table.row([
            count(u64::try_from(record.revision).unwrap_or(0)),
            bytes(record.size_bytes),
            bytes(record.stored_bytes()),
            record.member.clone(),
            record.etcd_version.clone(),
            record.hash_kv.hash.to_string(),
        ]);
        page.blank();
        page.table(&table);
        page.blank();
        match (proof.equal.as_slice(), proof.different.as_slice()) {
            ([], []) => page.line(format!(
                "{} not proven: it is complete and intact, but no member could be compared with it",
                Style::Warn.paint("warning:")
            )),
            (equal, []) => page.line(format!(
                "Proven: HashKV is the same on {}.",
                equal.join(", ")
            )),
            (equal, different) => page.line(format!(
                "{} members disagree about revision {}: {} have the snapshot's HashKV, {} not",
                Style::Bad.paint("problem:"),
                record.hash_kv.revision,
                if equal.is_empty() {
                    "none".to_owned()
                } else {
                    equal.join(", ")
                },
                different.join(", ")
            )),
        }
        for (member, why) in &proof.not_compared {
            page.line(format!(
                "{} {member} was not compared: {}",
                Style::Warn.paint("warning:"),
                sanitize(why)
            ));
        }
        if self.is_complete.is_none() {
            print_files(page, record);
        }
        if proof.not_compared.iter().any(|(_, why)| is_timeout(why)) {
            page.hint("Next: give the members more time: --timeout 60s");
        }
        let is_remote = |place: &SnapshotLocation| place.path().is_none();
        if !is_remote(place) && !self.saved.copies.iter().any(is_remote) {
            page.hint("Next: keep a copy on another machine, with its record (--to s3://…)");
        }
    }
}

/// Says whether the files for a rebuild were saved, too.
fn print_files(page: &mut Page, record: &SnapshotRecord) {
    match &record.files {
        None => page.remark(
            "note:",
            &format!(
                "Without a recipient, the CAs, keys and manifests are not saved, so this \
                 snapshot can't bring back a cluster that has lost all its hosts. To make a \
                 recipient, run: {}",
                SnapshotRequest::MakeKey
            ),
        ),
        Some(files) if files.missing.is_empty() => page.line(format!(
            "The {} for a rebuild of the cluster are saved beside it, encrypted.",
            counted(files.count, "file")
        )),
        Some(files) => {
            let missing = some_of(files.missing.iter().map(String::as_str));
            let text = format!("a rebuild of the cluster would lack {missing}");
            page.remark(&Style::Warn.paint("warning:"), &sanitize(&text));
        }
    }
}
