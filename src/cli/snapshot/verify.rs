//! `etcdha snapshot verify`.

use std::fmt::Write as _;

use clap::Args;
use etcdha_backup::inspect::snapshot_verify;
use etcdha_formats::snapshot::verify::{
    Finding, Rule, Severity, Verification, VerifiedContents, VerifyOptions,
};
use etcdha_model::{SnapshotLocation, hex};
use etcdha_planner::commands::restore::snapshot_notes::{
    COPY_LACKS, copy_instead_advice, encryption_keys_note,
};
use serde::Serialize;

use super::selection::Purpose;
use super::source::SourceArgs;
use super::total_loss::Verdict;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, bytes, count, counted, sanitize};
use crate::cli::session::Session;

/// Check whether a snapshot is intact and can be restored
///
/// Checks the SHA-256, every page, the order of every tree, every revision, lease, member and meta
/// entry. Names the offset of each defect. `etcdha help ID` explains each rule.
/// Of a directory it checks what `etcdha restore` would read, with the segments of a continuous backup.
///
/// It also decrypts the files beside the snapshot, checks their keys, and says whether the backup
/// would survive the loss of all hosts. The cluster file, if there is one, supplies today's CAs.
///
/// Examples:
///   $ etcdha snapshot verify backup.db
///   $ etcdha snapshot verify /mnt/old/member/snap/db --skip-hash-check
///   $ etcdha snapshot verify backup.db -o json | jq .restorable
///
/// Exit codes: 0 it can be restored, 1 the file cannot be read, 5 it cannot be restored, or the
/// files beside it are damaged
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    source: SourceArgs,

    /// Only warn if the SHA-256 is missing or wrong, as in a copy of a member's database
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        hide_default_value = true,
        hide_possible_values = true,
        action = clap::ArgAction::Set,
        help_heading = "Behaviour"
    )]
    skip_hash_check: bool,
}

struct VerifyReport {
    place: SnapshotLocation,
    found: Verification,
    /// It is missing for a snapshot that cannot be restored.
    total_loss: Option<Verdict>,
}

impl VerifyReport {
    fn encryption_keys(&self) -> &[String] {
        let contents = self.found.contents.as_ref();
        contents.map_or(&[], |contents| &contents.encryption_keys)
    }
}

fn hash_kv_document(found: &etcdha_formats::snapshot::HashKv) -> v1::SnapshotHashKv {
    v1::SnapshotHashKv {
        hash: found.hash,
        hash_revision: found.revision,
        compact_revision: found.compact_revision,
        current_revision: found.current_revision,
        live_keys: found.live_keys,
    }
}

impl Report for VerifyReport {
    const KIND: &'static str = "SnapshotVerification";

    fn document(&self) -> impl Serialize {
        let found = &self.found;
        let contents = found.contents.as_ref();
        let hash_kv = contents.and_then(|contents| contents.hash_kv.as_ref());
        v1::SnapshotVerification {
            path: self.place.to_string(),
            restorable: found.is_restorable(),
            errors: found.errors,
            warnings: found.warnings,
            file_bytes: found.file_bytes,
            sha256: found.sha256.as_ref().map(|sum| hex(sum)),
            revision: hash_kv.map(|hash_kv| hash_kv.current_revision),
            hash_kv: hash_kv.map(hash_kv_document),
            storage_version: contents.map(|contents| contents.meta.version().to_string()),
            cluster_version: contents.and_then(|contents| contents.cluster_version.clone()),
            entries: contents.map(|contents| contents.entries),
            members: contents.map(|contents| contents.members.len() as u64),
            free_percent: contents.map(free_percent),
            encryption_keys: self.encryption_keys().to_vec(),
            findings: found.findings.iter().map(finding).collect(),
            total_loss: self.total_loss.as_ref().map(Verdict::document),
        }
    }

    fn page(&self, page: &mut Page) {
        let found = &self.found;
        for finding in &found.findings {
            print_finding(page, finding);
        }
        let listed = found.findings.len() as u64;
        let all = found.errors + found.warnings;
        if all > listed {
            page.line(format!("… and {} more", count(all - listed)));
        }
        page.line(verdict(&self.place, found));
        if let Some(note) = encryption_keys_note(self.encryption_keys()) {
            page.line(sanitize(&note).into_owned());
        }
        if let Some(verdict) = &self.total_loss {
            verdict.print(page, "It");
        }
        if found
            .findings
            .iter()
            .any(|it| it.rule == Rule::DigestMissing)
        {
            page.hint(format!(
                "Not a whole snapshot: {COPY_LACKS}. Better: {}",
                copy_instead_advice()
            ));
        }
        if !found.is_restorable() {
            page.hint(advice(found));
        }
    }
}

fn finding(found: &Finding) -> v1::SnapshotFinding {
    v1::SnapshotFinding {
        rule: found.rule.id(),
        name: found.rule.name(),
        severity: found.severity.as_str(),
        offset: found.location.offset,
        bucket: found.location.bucket.clone(),
        message: found.message.clone(),
    }
}

fn print_finding(page: &mut Page, found: &Finding) {
    let place = match found.location.offset {
        Some(offset) => format!("offset {offset}"),
        None => "file".to_owned(),
    };
    let bucket = found.location.bucket.as_ref();
    let detail = bucket.map(|name| format!("in bucket {name}"));
    page.finding(found, Some(&place), detail.as_deref());
}

/// Returns the summary line.
fn verdict(place: &SnapshotLocation, found: &Verification) -> String {
    let path = place.to_string();
    let path = sanitize(&path);
    let warnings = match found.warnings {
        0 => String::new(),
        many => format!(", {}", counted(many, "warning")),
    };
    let (true, Some(contents)) = (found.is_restorable(), &found.contents) else {
        let errors = counted(found.errors, "error");
        let bad = Style::Bad.paint("Cannot be restored");
        return format!("{bad}: {path}: {errors}{warnings}");
    };
    let good = Style::Good.paint("Can be restored");
    let mut text = format!("{good}: {path}: {}", facts(contents));
    if found.sha256.is_some() && found.warnings == 0 {
        text.push_str(", SHA-256 matches");
    }
    text + &warnings
}

/// `revision 46, 11 keys, HashKV 4148963519, etcd 3.4.0, 24 KiB`.
fn facts(contents: &VerifiedContents) -> String {
    let mut text = String::new();
    if let Some(hash_kv) = &contents.hash_kv {
        // Writing to a string does not fail.
        let _ = write!(
            text,
            "revision {}, {}, HashKV {}, ",
            hash_kv.current_revision,
            hash_kv
                .live_keys
                .map_or_else(|| "? keys".to_owned(), |it| counted(it, "key")),
            hash_kv.hash
        );
    }
    let version = match &contents.cluster_version {
        Some(version) => version.clone(),
        None => contents.meta.version().to_string(),
    };
    let _ = write!(text, "etcd {version}, {}", bytes(contents.image_bytes));
    let free = free_percent(contents);
    if free > 0 {
        let _ = write!(text, " ({free} % free pages)");
    }
    text
}

fn free_percent(contents: &VerifiedContents) -> u64 {
    let free = contents.pages.saturating_sub(contents.used_pages);
    free.saturating_mul(100) / contents.pages.max(1)
}

fn advice(found: &Verification) -> String {
    let only_without_digest = found.findings.iter().all(|finding| {
        finding.severity == Severity::Warning || finding.rule == Rule::DigestMissing
    });
    if only_without_digest {
        "Next: to take the copy of a stopped member's database anyway, add --skip-hash-check"
            .to_owned()
    } else {
        "Next: take another snapshot; every member holds the same data".to_owned()
    }
}

pub(super) fn run(args: &VerifyArgs, session: &Session, output: &Output) -> Outcome {
    let options = VerifyOptions {
        skip_hash_check: args.skip_hash_check,
        count_live: true,
        known: None,
    };
    let (backups, source) = match args.source.open(Purpose::Check, session, output) {
        Ok(opened) => opened,
        Err(open_error) => return open_error.end(output),
    };
    let found = snapshot_verify(&source, options)?;
    let judge = || Verdict::of_opened(&source, &backups, session);
    let total_loss = found.is_restorable().then(judge).transpose()?;
    let is_good = total_loss.as_ref().is_some_and(|it| !it.is_damaged);
    output.emit(&VerifyReport {
        place: source.location,
        found,
        total_loss,
    })?;
    Ok(if is_good {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
