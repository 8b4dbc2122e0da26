//! Shows, confirms and applies a command that adds and removes members.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::Context;
use etcdha_planner::commands::add::postponed_restart;
use etcdha_workflow::member::master_without_member;
use etcdha_workflow::member::phases::{MemberChange, Summary};
use etcdha_workflow::node::check::NodeCheckError;
use etcdha_workflow::{Cluster, ObserveError};

use super::common::CommonArgs;
use super::{add, remove};
use crate::cli::change::{Change, Changed, Scope, checking};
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
        let planned = checking("checking the cluster and the hosts", output, plan(&access)).await;
        let planned = planned.map_err(etcd::observe_error)?;
        let change = Change::new(
            planned.plan.clone(),
            common.change,
            session,
            Scope::cluster(spec),
        );
        let change = change.with_targets(planned.targets.clone());
        let postponed = postponed_restart(&planned.plan).cloned();
        let (results, receipt) = if planned.plan.is_empty() {
            // Without steps, each phase still reports what it has found.
            if let Changed::DryRun = change.run(Context::default(), output).await? {
                return Ok(Vec::new());
            }
            (planned.unchanged(), None)
        } else {
            let changed = change.run_with_ending(output, async |active, events| {
                planned.apply_before(active, &[], events).await
            });
            let Changed::Applied(finished) = changed.await? else {
                return Ok(Vec::new());
            };
            (finished.result, Some(finished.receipt))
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
                Summary::Remove(summary) => {
                    output.emit(&remove::RemovalReport {
                        cluster: &spec.name,
                        summary,
                        availability: result.availability,
                        receipt: shown,
                    })?;
                    if let Some(warning) = master_without_member(spec, summary) {
                        output.left_work(&warning);
                    }
                }
                Summary::Clean(summary) => {
                    if let Some(hint) = remove::clean_later(summary) {
                        output.note(hint);
                    }
                }
                Summary::Unprepare(_) | Summary::Apply => {}
            }
        }
        if let Some(reason) = postponed {
            output.left_work(&reason);
        }
        Ok(still_prepared)
    })?
}
