//! Opens the newest snapshot of a directory, and names the next intact one if it is damaged.
//!
//! The older one is never taken unasked, because it lacks writes that another copy may still have.

use etcdha_backup::source::Source;
use etcdha_backup::store::{SnapshotListing, State, StoredSnapshot};
use etcdha_formats::snapshot::verify::{Severity, VerifyOptions, verify};

use super::backups::Backups;
use super::list::time;
use super::selection::Purpose;
use super::source::{OpenError, open_at};
use crate::cli::error::CliError;
use crate::cli::output::{Output, sanitize};

/// How many older snapshots are read. Each may have to be fetched.
const MAX_TRIED: usize = 5;

pub(super) fn open_newest(
    directory: &Backups,
    found: &SnapshotListing,
    newest: &StoredSnapshot,
    purpose: Purpose,
    output: &Output,
) -> Result<Source, OpenError> {
    let open = |stored: &StoredSnapshot| {
        open_at(&directory.request.for_location(&stored.location), output)
    };
    let advice = || {
        let older = found.snapshots.iter().rev().skip(1);
        let older = older.filter(|it| !matches!(it.state, State::Damaged(_)));
        let is_intact = |it: &&StoredSnapshot| open(it).is_ok_and(|it| damage_of(&it).is_none());
        let intact = older.take(MAX_TRIED).find(is_intact)?;
        Some(format!(
            "the newest intact snapshot is of {}; name it instead of the directory: {}",
            time(intact.taken_at),
            sanitize(&directory.describe(&intact.location))
        ))
    };
    let source = open(newest).map_err(|failed| match failed.is_damage.then(advice).flatten() {
        Some(advice) => OpenError {
            error: failed.error.first_fix(advice),
            ..failed
        },
        None => failed,
    })?;
    // Other commands can work on a damaged file, and report the damage themselves.
    let is_checked = purpose == Purpose::Restore || matches!(newest.state, State::Damaged(_));
    let damage = (is_checked && found.snapshots.len() > 1).then(|| damage_of(&source));
    let Some((damage, advice)) = damage.flatten().and_then(|it| Some((it, advice()?))) else {
        return Ok(source);
    };
    let what = format!("{} is damaged", directory.describe(&newest.location));
    if purpose != Purpose::Restore {
        output.warn(sanitize(&format!("{what}; {advice}")));
        return Ok(source);
    }
    Err(OpenError {
        error: CliError::failed(what).detail(damage).fix(advice),
        is_damage: true,
    })
}

/// Reads the whole snapshot, and returns the first reason why it can't be restored.
fn damage_of(source: &Source) -> Option<String> {
    match verify(&*source.file, VerifyOptions::default()) {
        Ok(found) if found.is_restorable() => None,
        Ok(found) => {
            let mut findings = found.findings.into_iter();
            let error = findings.find(|it| it.severity == Severity::Error);
            Some(error.map(|it| it.message).unwrap_or_default())
        }
        Err(error) => Some(error.to_string()),
    }
}
