//! Follows a command's own work with the ending that all commands share, in the same run and receipt.

use std::time::Duration;

use clap::{Args, FromArgMatches};
use etcdha_engine::Events;
use etcdha_steps::Ending;
use etcdha_workflow::apply::ending::EndingRun;
use etcdha_workflow::run::{ActiveRun, RunError};

use super::{Change, Changed, Finished};
use crate::cli::args::EtcdArgs;
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::session::Session;
use crate::cli::{apply, cluster_source, etcd};

/// How long a step of the ending may wait.
const WAIT: Duration = Duration::from_secs(600);

impl<'a> Change<'a> {
    /// As [`Change::run_phases`], for work that leaves the run open. What depends on that work is then
    /// brought in step. If a part of that fails, the command warns and exits with 5.
    ///
    /// # Errors
    /// They are those of [`Change::run_phases`].
    pub(in crate::cli) async fn run_with_ending<T>(
        mut self,
        output: &Output,
        work: impl AsyncFnOnce(ActiveRun<'a>, &dyn Events) -> Result<(ActiveRun<'a>, T), RunError>,
    ) -> Result<Changed<Finished<T>>, CliError> {
        let ending = self.run.ending_of(&self.scope, &self.plan);
        let session = self.session.filter(|_| !ending.is_empty());
        let is_work_done = self.plan.is_empty();
        if let Some(session) = session {
            if !is_work_done {
                self.plan.add_detail(ending.announcement());
            } else if let Some(prepared) = Box::pin(prepare(&ending, session)).await? {
                // An earlier run was killed after its own work.
                self.plan.append_phase(prepared.preview().await);
            }
        }
        let changed = self.run_phases(output, async |mut active, events| {
            let mut result = None;
            if !is_work_done {
                let outcome;
                (active, outcome) = work(active, events).await?;
                result = Some(outcome);
            }
            let prepared = match session {
                Some(session) => Box::pin(prepare(&ending, session)).await,
                None => Ok(None),
            };
            let warnings = match prepared {
                Ok(Some(prepared)) => Box::pin(prepared.apply(&mut active, events)).await?,
                Ok(None) => Vec::new(),
                Err(error) => Vec::from_iter(
                    (ending.dependents.iter()).map(|it| it.warning(&error.one_line())),
                ),
            };
            active.finish(events);
            for warning in warnings {
                output.left_work(&warning);
            }
            Ok(result)
        });
        Ok(match changed.await? {
            Changed::DryRun => Changed::DryRun,
            Changed::Applied(Finished {
                result: Some(result),
                receipt,
            }) => Changed::Applied(Finished { result, receipt }),
            Changed::Applied(_) | Changed::Nothing => Changed::Nothing,
        })
    }
}

/// Reads the cluster file again, because the command may have edited it. Returns `None` without one.
async fn prepare(ending: &Ending, session: &Session) -> Result<Option<EndingRun>, CliError> {
    let Some(file) = cluster_source::read(session)? else {
        return Ok(None);
    };
    let spec = cluster_source::connect_quietly(file.checked.spec, session);
    // The jobs and kubeadm have only what the cluster file says, whatever flags the command was given.
    let unset = EtcdArgs::augment_args(clap::Command::new("")).get_matches_from([""]);
    let flags = EtcdArgs::from_arg_matches(&unset).map_err(|it| CliError::usage(it.to_string()))?;
    let request = apply::default_request(spec, &file.path, &flags, WAIT, session)?;
    let prepared = EndingRun::new(ending.clone(), request, &session.run).await;
    prepared.map(Some).map_err(etcd::observe_error)
}
