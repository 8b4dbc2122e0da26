//! Shows, confirms and applies a command that adds and removes members.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_workflow::member::phases::{MemberChange, Summary};
use etcdha_workflow::node::check::NodeCheckError;
use etcdha_workflow::{Cluster, ObserveError};

use super::common::CommonArgs;
use super::{add, remove};
use crate::cli::change::{Change, Changed, Scope, StepEvents, nothing_to_do, run_error};
use crate::cli::error::CliError;
use crate::cli::etcd;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;

/// Runs the change that `plan` makes, and reports each phase. Returns why hosts stay prepared.
pub(in crate::cli) fn run(
    spec: &Cluster,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
    plan: impl AsyncFnOnce(&ClusterAccess) -> Result<MemberChange, ObserveError>,
) -> Result<Vec<NodeCheckError>, CliError> {
    session.run.fetch_receipts().map_err(receipt_error)?;
    let access = etcd::access(&common.etcd, Some(spec))?;
    block_on(async {
        let checking = output.progress("checking the cluster and the hosts");
        let planned = Box::pin(plan(&access)).await;
        if matches!(planned, Ok(_) | Err(ObserveError::Refused(_))) {
            checking.done();
        }
        let planned = planned.map_err(etcd::observe_error)?;
        if planned.is_unneeded() {
            return nothing_to_do(&planned.plan.headline, output).map(|_| Vec::new());
        }
        let change = Change {
            plan: planned.plan.clone(),
            args: common.change,
            run: &session.run,
            scope: Scope::cluster(spec),
        };
        let (results, receipt) = match change.confirm(output)? {
            Some(Changed::Nothing) if !common.change.dry_run => (planned.unchanged(), None),
            Some(_) => return Ok(Vec::new()),
            None => {
                let (active, guard) = change.begin(Some(planned.targets.clone()), output)?;
                let receipt = active.receipt().to_owned();
                let events = StepEvents::new(output, &change.plan);
                let results = Box::pin(planned.apply(active, &events)).await;
                guard.disarm();
                (
                    results.map_err(|error| run_error(error, &session.run))?,
                    Some(receipt),
                )
            }
        };
        let mut still_prepared = Vec::new();
        for mut result in results {
            if let Summary::Unprepare(failed) = &mut result.summary {
                still_prepared.append(failed);
            }
            let shown = receipt.as_ref().filter(|_| !result.outcomes.is_empty());
            let shown = shown.map(|path| path.display().to_string());
            match &result.summary {
                // Its members are those from before the other phases.
                Summary::Add(_) if receipt.is_some() && shown.is_none() => {}
                Summary::Add(summary) => {
                    output.emit(&add::report(spec, &access, summary, &result, shown).await?)?;
                }
                Summary::Remove(summary) => output.emit(&remove::RemovalReport {
                    cluster: &spec.name,
                    summary,
                    availability: result.availability,
                    receipt: shown,
                })?,
                Summary::Clean(summary) => {
                    if let Some(hint) = remove::clean_later(summary) {
                        output.note(hint);
                    }
                }
                Summary::Unprepare(_) | Summary::Apply => {}
            }
        }
        Ok(still_prepared)
    })?
}
