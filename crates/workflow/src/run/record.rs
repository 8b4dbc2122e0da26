//! Checks a run against the cluster's record of applied files, and adds the run to that record.
//!
//! The record is written when a command has succeeded, also with nothing to do. So a setting that has
//! failed and was undone never counts as applied. A run that is interrupted blocks all others, and its
//! removals are recorded when it is continued or abandoned. A repair records nothing new.

use std::path::{Path, PathBuf};

use etcdha_host::{locked, machine};
use etcdha_inventory::Part;
use etcdha_inventory::applied::{AppliedFile, AppliedState, Author};
use etcdha_model::{ClusterSpec, Section};
use etcdha_planner::guards::applied as rules;
use etcdha_steps::{Action, Plan, Receipt, Step, Target};
use jiff::Timestamp;

use super::Run;
use crate::hosts::applied;
use crate::hosts::survey::Survey;
use crate::snapshot::known_keys::KeyMemory;
use crate::snapshot::schedule::installed_recipients;
use crate::{Cluster, Refusal};

/// What a run adds to the record if it succeeds.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The path of the cluster file, and its text with the edits that the run makes.
    file: Option<(PathBuf, String)>,
    sections: Vec<Section>,
    steps: Vec<Step>,
    /// The recipients of the jobs that were installed before the cluster had a record.
    earlier_recipients: Vec<String>,
    is_planned: bool,
}

impl Pending {
    /// Takes over the text that a plan writes to the cluster file. Returns false if it writes none.
    fn follow_edit(&mut self, plan: &Plan) -> bool {
        self.file.as_mut().is_some_and(|(path, text)| {
            let edited = edit_of(path, plan);
            edited.map(|edited| edited.clone_into(text)).is_some()
        })
    }
}

impl Run {
    /// A phase may edit the cluster file in a way that could not be predicted.
    pub(super) fn follow_edit_of_file(&self, phase: &Plan) {
        if !self.is_by_doctor() {
            locked(&self.pending).follow_edit(phase);
        }
    }

    /// Names the cluster file as it was read, because somebody may edit it during the run.
    pub fn uses_file(&self, path: &Path, text: &str) {
        let file = &mut locked(&self.pending).file;
        file.get_or_insert_with(|| (absolute(path), text.to_owned()));
    }

    /// Refuses a cluster file with a removed recipient, for a command that saves a backup without a plan.
    ///
    /// # Errors
    /// `brings-back`.
    pub fn ensure_current_recipients(&self, spec: &Cluster) -> Result<(), Refusal> {
        if spec.backup.iter().all(|it| it.recipients.is_empty()) {
            return Ok(());
        }
        rules::ensure_no_removed_recipient(&applied::read(spec), spec, self.request())
    }

    pub(super) fn check_against_record(&self, plan: &Plan) -> Result<(), Refusal> {
        let Some(spec) = self.declared.get() else {
            return Ok(());
        };
        let (state, request) = (applied::read(spec), self.request());
        rules::ensure_nothing_comes_back(&state, spec, request, plan)?;

        let mut pending = locked(&self.pending);
        pending.is_planned = true;
        if self.is_by_doctor() {
            return Ok(());
        }
        let edits_file = pending.follow_edit(plan);
        pending.sections = rules::sections_of(request, plan, edits_file);
        pending.steps.extend(plan.steps.iter().cloned());
        if pending.sections.contains(&Section::Backup) && state.recipients.is_empty() {
            pending.earlier_recipients = installed_recipients(spec);
        }
        Ok(())
    }

    /// Returns true if a plan writes the cluster file.
    pub(super) fn edits_file(&self, plan: &Plan) -> bool {
        let file = &locked(&self.pending).file;
        file.as_ref()
            .is_some_and(|(path, _)| edit_of(path, plan).is_some())
    }

    /// Lets this machine remember the CAs that a phase installs. If that fails, a backup from the middle
    /// of it only needs the operator's consent, so the phase goes on.
    pub(super) fn remember_new_cas(&self, phase: &Plan) {
        let file = locked(&self.pending).file.clone();
        if let Some((spec, (path, _))) = self.declared.get().zip(file)
            && let Err(error) = KeyMemory::of(&path, &self.state).expect(spec, phase)
        {
            tracing::warn!(
                "the new CA is not recorded for a rebuild: {error}: {}",
                error.source
            );
        }
    }

    /// Returns the sections of the cluster file that this run puts into effect.
    pub(crate) fn applied_sections(&self) -> Vec<Section> {
        locked(&self.pending).sections.clone()
    }

    pub(super) fn record_success(&self) {
        let pending = std::mem::take(&mut *locked(&self.pending));
        let Some(spec) = self.declared.get().filter(|_| pending.is_planned) else {
            return;
        };
        if rules::ends_cluster(spec, self.request()) {
            return applied::delete(spec);
        }
        update(spec, |state, author| {
            rules::record_hosts(state, spec, pending.steps.iter(), author);
            if !self.is_by_doctor() {
                rules::record_named_hosts(state, spec, self.request(), author);
            }
            if let Some((_, text)) = pending.file {
                if pending.sections.contains(&Section::Backup) {
                    record_recipients(state, &text, pending.earlier_recipients, author);
                }
                state.add_file(AppliedFile {
                    sections: pending.sections,
                    text,
                    author: author.clone(),
                });
            }
        });
    }

    /// Records the hosts that an unfinished run has removed, unless it was going to add them again.
    pub(super) fn record_unfinished(&self, receipt: &Receipt) {
        let Some(spec) = self.declared.get().filter(|_| !receipt.is_by_doctor) else {
            return;
        };
        let steps = receipt.plan.steps.iter().zip(&receipt.steps);
        let counted = steps.filter(|(step, record)| {
            record.state.has_begun() || !matches!(step.action, Action::RemoveMember(_))
        });
        update(spec, |state, author| {
            let earlier = std::mem::take(&mut state.removed_hosts);
            rules::record_hosts(state, spec, counted.map(|(step, _)| step), author);
            state
                .removed_hosts
                .retain(|new| earlier.iter().all(|it| it.name != new.name));
            state.removed_hosts.splice(0..0, earlier);
        });
    }

    /// Records that the settings which a run had applied are no longer in effect.
    pub fn record_undo(&self, receipt: &Receipt) {
        if let Some((spec, request)) = self.declared.get().zip(receipt.request.as_ref()) {
            let sections = rules::sections_of(request, &receipt.plan, true);
            update(spec, |state, _| state.forget(&sections));
        }
    }
}

/// Changes the record, and gives it to the hosts that lack it, such as those that have just joined.
fn update(spec: &Cluster, change: impl FnOnce(&mut AppliedState, &Author)) {
    let _observation = Survey::of(&[Part::Runs]).begin(spec);
    let before = applied::read(spec);
    let mut state = before.clone();
    change(&mut state, &author());
    if state == AppliedState::default() {
        return;
    }
    state.addresses = spec.all_but_workers().map(|it| it.address).collect();
    state.sequence += u64::from(state != before);
    applied::write(spec, &state);
}

fn author() -> Author {
    let user = machine::user();
    Author {
        name: user.map_or_else(machine::name, |user| format!("{user}@{}", machine::name())),
        at: Timestamp::now(),
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the text that a plan writes to the cluster file.
fn edit_of<'p>(path: &Path, plan: &'p Plan) -> Option<&'p str> {
    let mut local = plan
        .steps
        .iter()
        .filter(|it| it.on == Target::Operator)
        .rev();
    local.find_map(|step| match &step.action {
        Action::WriteFile(file) if absolute(&file.path) == path => {
            // As in a file that has been loaded, so that the two compare equal.
            Some(file.contents.trim_start_matches('\u{feff}'))
        }
        _ => None,
    })
}

/// A file without backups removes no recipient, because nothing says that its key is no longer trusted.
fn record_recipients(state: &mut AppliedState, text: &str, earlier: Vec<String>, author: &Author) {
    state.recipients.extend(earlier);
    if let Some(backup) = ClusterSpec::parse(text).ok().and_then(|it| it.spec.backup) {
        state.set_recipients(&backup.recipients, author);
    }
}
