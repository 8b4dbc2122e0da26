//! Runs the steps [`ChangeComponent`] and [`ProveComponent`].

use std::time::Duration;

use etcdha_host::files;
use etcdha_steps::{
    ChangeComponent, ComponentFileCopy, FileExpectation, Outcome, ProveComponent, Serves, sha256,
};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::expectation::expect;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT, Wait};
use super::{Operation, backup, replace_manifest, static_pod, wait_component};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// A pod counts as crashed once it has had no process for this long. The kubelet repeats the first
/// start at once, and the second after ten seconds.
const CRASHED: Duration = Duration::from_secs(4);

impl Operation for ChangeComponent {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        for file in &self.files {
            copy(context, on, file)?;
        }
        let manifest = &self.manifest;
        if manifest.expect == FileExpectation::of_text(&manifest.contents) {
            static_pod::restart(
                &context.hosts,
                context.node(on)?,
                &manifest.path,
                false,
                progress,
            )
            .await?;
            return Ok(Outcome::Plain);
        }
        replace_manifest::write(context, on, manifest, progress).await
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let mut has_old_files = false;
        for file in &self.files {
            has_old_files |= put_back(context, on, file)?;
        }
        if !replace_manifest::put_back(context, on, &self.manifest, outcome).await? {
            if !has_old_files {
                return Ok(());
            }
            static_pod::restart(
                &context.hosts,
                context.node(on)?,
                &self.manifest.path,
                false,
                &drop,
            )
            .await?;
        }
        match &self.serves {
            Some(serves) => wait(serves, &[], context, on, &drop).await.map(drop),
            None => Ok(()),
        }
    }
}

fn copy(context: &Context, on: &str, file: &ComponentFileCopy) -> Result<(), StepError> {
    let contents = Zeroizing::new(files::read(&file.from)?);
    expect(
        &file.from,
        &FileExpectation::Sha256 {
            hash: file.sha256.clone(),
        },
        Some(&contents),
    )?;
    let path = context.path(on, &file.path)?;
    let found = files::read_optional(&path)?.map(Zeroizing::new);
    if found.as_ref() == Some(&contents) {
        return Ok(());
    }
    expect(
        &file.path,
        &file.expect,
        found.as_ref().map(|bytes| bytes.as_slice()),
    )?;
    backup::back_up(context, on, &file.path)?;
    if let Some(directory) = path.parent() {
        files::ensure_dir(directory, 0o700)?;
    }
    Ok(files::write_atomic(&path, &contents, 0o600)?)
}

/// Restores or removes a file that [`copy`] has written. Returns false if the master has another one.
fn put_back(context: &Context, on: &str, file: &ComponentFileCopy) -> Result<bool, StepError> {
    let (node, path) = (context.node(on)?, context.path(on, &file.path)?);
    let found = files::read_optional(&path)?.map(Zeroizing::new);
    if found.is_none_or(|found| sha256(&found) != file.sha256) {
        return Ok(false);
    }
    match &file.expect {
        FileExpectation::Absent => {
            files::remove(&path)?;
        }
        FileExpectation::Sha256 { hash } => {
            let old = Zeroizing::new(files::read(
                node.path(backup::backup_by_hash(context, node, &file.path, hash)),
            )?);
            files::write_atomic(&path, &old, 0o600)?;
        }
    }
    Ok(true)
}

impl Operation for ProveComponent {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, program) = (context.node(on)?, self.serves.program());
        let crash = async {
            let mut last_running = Instant::now();
            while last_running.elapsed() < CRASHED {
                sleep(Duration::from_secs(1)).await;
                if !static_pod::has_exited(node, program) {
                    last_running = Instant::now();
                }
            }
        };
        tokio::select! {
            served = wait(&self.serves, &self.old_processes, context, on, progress) => served,
            () = crash => {
                let (change, place) = match &self.release {
                    Some(release) => (release.to_string(), "the cluster file, or in its manifests"),
                    None => ("the new settings".to_owned(), "the cluster file"),
                };
                let error = StepError::Message(format!("{program} on {on} does not start with {change}"));
                let logged = static_pod::logged_by_pod(node, program);
                Err(StepError::Pod {
                    error: Box::new(error),
                    reasons: Vec::from_iter(logged.map(|reason| format!("it has logged: {}", reason.text))),
                    fixes: vec![format!("correct the settings of {program} in {place}")],
                })
            }
        }
    }
}

/// Waits until the `old` processes have ended, and another one serves.
async fn wait(
    serves: &Serves,
    old: &[u32],
    context: &Context,
    on: &str,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let (node, program) = (context.node(on)?, serves.program());
    let check = async || {
        let running = node.processes(program)?;
        if running.is_empty() || running.iter().any(|process| old.contains(&process.pid)) {
            return Ok(Err("its new process has not started".to_owned()));
        }
        match serves {
            Serves::Apiserver(_) => Ok(Ok(Outcome::Plain)),
            Serves::Other(wait) => {
                wait_component::check(wait, node, context.request_timeout(REQUEST_TIMEOUT)).await
            }
        }
    };
    let seconds = match serves {
        Serves::Apiserver(wait) => wait.deadline_seconds,
        Serves::Other(wait) => wait.deadline_seconds,
    };
    // The controller manager answers for a moment before it rejects some of its settings.
    let poll = Poll::for_seconds(seconds, INTERVAL)
        .steady(5)
        .reporting(progress);
    let started = poll.until(format!("{program} on {on}"), check).await;
    started.map_err(|error| static_pod::explain(context, [on], program, error))?;
    match serves {
        Serves::Apiserver(wait) => {
            Wait {
                target: &wait.target,
                etcd: Some(&wait.etcd),
                file: &wait.file,
            }
            .run(context, seconds, progress)
            .await
        }
        Serves::Other(_) => Ok(Outcome::Plain),
    }
}
