//! The messages for a run that did not begin or did not finish.

use etcdha_engine::{Failure, StepError};
use etcdha_host::lock::LockError;
use etcdha_host::trust::InsecurePermissions;
use etcdha_inventory::UnfinishedRun;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{RefusalId, node_path};
use etcdha_steps::Target;
use etcdha_workflow::run::{Run, RunError};

use super::{aftermath, list, state};
use crate::cli::error::CliError;
use crate::cli::etcd::observe_error;

/// Converts the error of a run, and adds what to do.
pub(in crate::cli) fn run_error(error: RunError, run: &Run) -> CliError {
    match error {
        RunError::Observe(error) => observe_error(error),
        RunError::Lock(LockError::Held { holder, .. }) => CliError::refused(
            RefusalId::Locked,
            format!("another run holds the lock: {holder}"),
        )
        .fix("wait for it to end; a run that was killed holds no lock"),
        RunError::Lock(LockError::InsecurePermissions(error)) | RunError::InsecureState(error) => {
            insecure_state_error(&error)
        }
        RunError::Lock(LockError::File(error)) => {
            let fix = match node_path(&error.path) {
                Some(_) => "check the host: its disk may be full or read-only",
                None => "run it as root, or name a directory of yours: --state-dir DIR",
            };
            CliError::from(error).fix(fix)
        }
        RunError::Stale(ref receipt) => {
            CliError::refused(RefusalId::ChangedMeanwhile, error.to_string())
                .detail(format!("its receipt: {}", receipt.display()))
                .fix("run it again to get a new plan")
        }
        RunError::Unfinished(unfinished) => {
            let refused = CliError::refused(RefusalId::UnfinishedRun, unfinished.to_string());
            with_ways_out(
                refused.detail(format!("its receipt: {}", unfinished.path)),
                run,
            )
        }
        RunError::Step(error) => failure(*error),
        RunError::Stopped {
            done,
            receipt,
            cause,
        } => observe_error(cause)
            .after(&done.join("; "), &receipt)
            .fix(format!(
                "or: {}{}",
                WorkflowRequest::Resume,
                state::flag_for(run.state())
            )),
    }
}

/// Adds the commands that end an unfinished run.
pub(in crate::cli) fn with_ways_out(error: CliError, run: &Run) -> CliError {
    ways_out(run).into_iter().fold(error, CliError::fix)
}

/// The commands that end an unfinished run.
pub(in crate::cli) fn ways_out(run: &Run) -> [String; 3] {
    let flag = state::flag_for(run.state());
    UnfinishedRun::advice().map(|advice| format!("{advice}{flag}"))
}

/// Returns the refusal for state files with insecure ownership or permissions.
pub(in crate::cli) fn insecure_state_error(error: &InsecurePermissions) -> CliError {
    CliError::refused(RefusalId::StateNotTrusted, error.to_string())
        .detail("whoever writes there can have this run change files and members")
        .fix(format!(
            "check what is in it; if that is all right: {}",
            error.fix
        ))
}

fn failure(failure: Failure) -> CliError {
    match failure {
        Failure::Receipt(error) => CliError::failed("write the receipt, so nothing was started")
            .cause(&error)
            .fix("free up space or name another directory (--state-dir DIR), then run it again"),
        Failure::Step {
            error: StepError::Refused { id, what, fix },
            undone,
            kept,
            remaining,
            ..
        } if undone.is_empty() && kept.is_empty() && remaining.is_empty() => {
            CliError::refused(id, what).fix(fix)
        }
        Failure::Step {
            number,
            what,
            on,
            error,
            undone,
            kept,
            remaining,
            remaining_steps,
            writes_set_aside,
            stuck,
            not_serving,
            receipt_path,
        } => {
            let headline = format!("step {number} ({what}) failed");
            let shown = if remaining.is_empty() {
                CliError::failed(headline)
            } else {
                CliError::partial(headline, &receipt_path)
            };
            let shown = shown.cause(&error);
            let shown = match &error {
                StepError::NotStarted { member, .. } => shown.fix(format!(
                    "check on {member}: systemctl status kubelet; crictl ps -a --name etcd; \
                     crictl logs ID"
                )),
                StepError::Pod { fixes, .. } => fixes.iter().fold(shown, CliError::fix),
                StepError::Refused { fix, .. } => shown.fix(fix),
                _ => shown,
            };
            let is_explained = matches!(error, StepError::Pod { .. } | StepError::Refused { .. });
            let shown = match &on {
                Target::Node(name) if !is_explained => shown.on_host(name.as_str()),
                _ => shown,
            };
            let again = "when the cause is gone, run the command again";
            let shown = if undone.is_empty() {
                shown
            } else {
                shown.detail(format!("undone: step {}", list(&undone)))
            };
            let down = not_serving.iter().map(ToString::to_string);
            let shown = down.fold(shown, CliError::detail);
            let lost_writes = aftermath::writes_set_aside(&writes_set_aside);
            let shown = lost_writes.iter().fold(shown, CliError::detail);
            if remaining.is_empty() {
                let summary = aftermath::after_rollback(&kept, &not_serving, lost_writes.is_some());
                return shown.detail(summary).fix(again);
            }
            let shown = shown.detail(aftermath::still_in_effect(&remaining_steps));
            if stuck.is_empty() {
                shown.fix(format!(
                    "{again}, or {}: it continues from here",
                    WorkflowRequest::Resume
                ))
            } else {
                shown.fix(format!(
                    "when {} can be changed again: {}, or run this command again",
                    Vec::from_iter(stuck.into_iter().map(String::from)).join(", "),
                    WorkflowRequest::Undo
                ))
            }
        }
    }
}
