//! Runs the step [`StartPod`].

use etcdha_host::{files, stat};
use etcdha_model::is_recorded_as;
use etcdha_steps::{Outcome, StartPod};

use super::restore_mark::{ensure_no_mark, set_aside};
use super::{Operation, static_pod, wait_stopped};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for StartPod {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let aside = stat::at(set_aside(context, node, &self.path))?;
        if let Some(stopped) = aside.and_then(|it| it.modified) {
            let text = self.contents.as_bytes();
            static_pod::await_start_without_delay(node, &self.path, text, stopped).await?;
        }
        let outcome = start(context, on, self)?;
        static_pod::start_after_stop(&context.hosts, node, &self.path, progress).await?;
        Ok(outcome)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        undo_start(context, on, self).await
    }
}

/// Writes the manifest.
fn start(context: &Context, on: &str, pod: &StartPod) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let path = node.path(&pod.path);
    let outcome = match files::read_optional(&path)? {
        Some(found) if found == pod.contents.as_bytes() => Outcome::Unchanged,
        Some(_) => {
            return Err(StepError::PreconditionFailed {
                what: pod.path.display().to_string(),
                expected: "no file: it was set aside".into(),
                found: "different contents".into(),
            });
        }
        None => {
            files::write_new(&path, pod.contents.as_bytes(), pod.mode)?;
            Outcome::Plain
        }
    };
    if pod.member.is_none() {
        files::remove(set_aside(context, node, &pod.path))?;
    }
    Ok(outcome)
}

/// Stops a member that was started on its new data.
async fn undo_start(context: &Context, on: &str, pod: &StartPod) -> Result<(), StepError> {
    let Some(member) = &pod.member else {
        return Ok(());
    };
    ensure_no_mark(context, on, member.cluster_id)?;
    let node = context.node(on)?;
    let text = match files::read_optional(node.path(&pod.path))? {
        Some(found) => is_recorded_as(&found, &pod.contents).then_some(found),
        // A killed rollback may have left the process running. The manifest identifies it, and a
        // receipt may hold only its digest.
        None => files::read_optional(set_aside(context, node, &pod.path))?,
    };
    if let Some(text) = text {
        static_pod::stop(&context.hosts, node, &pod.path, &text, &drop).await?;
    }
    wait_stopped::ensure_stopped(&context.hosts, node, member).await
}
