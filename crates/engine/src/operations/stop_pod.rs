//! Runs the step [`StopPod`].

use etcdha_host::{files, stat};
use etcdha_steps::{Outcome, StopPod};

use super::restore_mark::set_aside;
use super::{Operation, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for StopPod {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let outcome = copy_aside(context, on, self)?;
        let text = self.contents.as_bytes();
        static_pod::stop_member(
            &context.hosts,
            context.node(on)?,
            &self.path,
            text,
            self.release.as_ref(),
            progress,
        )
        .await?;
        Ok(outcome)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        undo_stop(context, on, self)?;
        static_pod::start_after_stop(&context.hosts, context.node(on)?, &self.path, &drop).await
    }
}

/// Mode of a manifest that was set aside: at least as restrictive as the original.
const ASIDE_MODE: u32 = 0o600;

/// Copies the manifest, durably, before the original is removed.
fn copy_aside(context: &Context, on: &str, pod: &StopPod) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let (path, aside) = (node.path(&pod.path), set_aside(context, node, &pod.path));
    let Some(found) = files::read_optional(&path)? else {
        return if stat::is_file(&aside)? {
            Ok(Outcome::Unchanged)
        } else {
            Err(precondition_failed(pod, "no file"))
        };
    };
    if found != pod.contents.as_bytes() {
        return Err(precondition_failed(pod, "different contents"));
    }
    if let Some(parent) = aside.parent() {
        files::ensure_dir(parent, 0o700)?;
    }
    files::write_atomic(&aside, &found, ASIDE_MODE)?;
    Ok(Outcome::Plain)
}

fn precondition_failed(pod: &StopPod, found: &str) -> StepError {
    StepError::PreconditionFailed {
        what: pod.path.display().to_string(),
        expected: "the manifest that was there".into(),
        found: found.into(),
    }
}

/// Restores the manifest that was set aside, unless someone has written another one since.
fn undo_stop(context: &Context, on: &str, pod: &StopPod) -> Result<(), StepError> {
    let node = context.node(on)?;
    let (path, aside) = (node.path(&pod.path), set_aside(context, node, &pod.path));
    let Some(old) = files::read_optional(&aside)? else {
        return Ok(());
    };
    if let Some(old_data) = &pod.old_data
        && stat::exists(node.path(old_data.join("member")))?
    {
        // On an empty directory etcd would bootstrap a new cluster.
        return Err(StepError::PreconditionFailed {
            what: format!("the data of {on}"),
            expected: "the old data in its place".into(),
            found: format!("it is still in {}", old_data.display()),
        });
    }
    if !stat::exists(&path)? {
        files::write_new(&path, &old, pod.mode)?;
    }
    Ok(files::remove(&aside)?)
}
