//! `etcdha node clean --hand-back`.

use std::time::Duration;

use etcdha_model::Endpoint;
use etcdha_workflow::apply::hand_back::{self, HandBack};

use crate::cli::change::{Change, Changed, Results, Scope, checking, ensure_unlocked};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::CommonArgs;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{apply, cluster_source, etcd};

/// How long a step may wait.
const WAIT: Duration = Duration::from_secs(600);

const RESULTS: Results<'_> = Results {
    done: "The cluster runs without etcdha.",
    unneeded: "the cluster runs without etcdha",
};

pub(super) fn run(
    endpoint: Option<&Endpoint>,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
    let request = apply::request(file, &common.etcd, WAIT, session)?;
    let spec = request.spec.clone();
    let scope = Scope::cluster(&spec).and("frontend").and("nodes");
    ensure_unlocked(&session.run, &scope, common.change)?;
    let (changed, remarks) = block_on(async {
        let planning = HandBack::plan(request, endpoint.cloned());
        let planned = checking("checking the cluster and the hosts", output, planning).await;
        let planned = planned.map_err(etcd::observe_error)?;
        let remarks = planned.remarks.clone();
        let change = Change::new(planned.plan.clone(), common.change, session, scope)
            .shown_by_phase()
            .confirmed_by_name(&spec.name);
        let changed = change.run_phases(output, async |active, events| {
            planned.apply(active, events).await
        });
        Ok::<_, CliError>((Box::pin(changed).await?, remarks))
    })??;
    let changed = match changed {
        Changed::DryRun => return Ok(ExitCode::Done),
        Changed::Nothing => Changed::Nothing,
        Changed::Applied(finished) => Changed::Applied(etcdha_engine::Applied {
            outcomes: Vec::new(),
            receipt_path: finished.receipt,
        }),
    };
    // This writes the last record to the hosts.
    session.run.succeeded();
    hand_back::delete_state(&spec).map_err(etcd::observe_error)?;
    let cleaned = etcdha_workflow::ssh::clean(Some(&spec), &[], &session.ssh().0);
    let failed = cleaned.into_iter().filter_map(|(_, result)| result.err());
    if let Some(error) = CliError::all(failed.map(cluster_source::ssh_error)) {
        return Err(error);
    }
    RESULTS.report(&changed, output)?;
    remarks.iter().for_each(|it| output.note(sanitize(it)));
    Ok(ExitCode::Done)
}
