//! `etcdha reset`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_model::NodeName;
use etcdha_model::request::WorkflowRequest;
use etcdha_steps::Request;
use etcdha_workflow::ObserveError;
use etcdha_workflow::apply::reset::Reset;
use serde::Serialize;

use super::apiserver::parse_wait;
use super::args::{ChangeArgs, EtcdArgs};
use super::change::{Change, Changed, Scope, StateArgs, ensure_unlocked};
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::output::json::v1;
use super::output::{Output, Page, Report, sanitize};
use super::runtime::block_on;
use super::session::Session;
use super::snapshot::AutomaticSave;
use super::{apply, cluster_source, etcd};

/// Take hosts back to bare: one node, or the whole cluster
///
/// Saves a snapshot if etcd is affected, and sets etcd's data aside. Then it removes Kubernetes, the
/// front end and the proxies, and reverts the preparation of the hosts. Programs and images stay.
/// While a master remains, the nodes are first drained and taken out of its cluster, and their entries
/// get state: absent. You confirm by typing the cluster's name.
///
/// The plan and the progress have one line for each phase. --verbose and -o wide show every step.
///
/// Examples:
///   $ etcdha reset w2
///   $ etcdha reset --snapshot backups/
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied, 5 a problem remains
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ResetArgs {
    /// Nodes of the cluster file [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeName>,

    /// The file or directory for the snapshot [default: the store of backup: in the cluster file, else
    /// snapshots/ in the state directory]
    #[arg(long, value_name = "PATH", help_heading = "Behaviour")]
    snapshot: Option<PathBuf>,

    /// Save no snapshot, for an etcd that does not answer
    #[arg(long, help_heading = "Behaviour")]
    no_snapshot: bool,

    /// How long to wait for a member to stop, and for a node to be drained
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    wait: Duration,

    /// Remove a master although the next failure would then stop all writes
    #[arg(long, help_heading = "Behaviour")]
    allow_quorum_risk: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    etcd: EtcdArgs,
}

struct ResetReport {
    result: v1::ResetResult,
    ends_cluster: bool,
}

impl Report for ResetReport {
    const KIND: &'static str = "ResetResult";

    fn document(&self) -> impl Serialize {
        &self.result
    }

    fn page(&self, page: &mut Page) {
        let Some(receipt) = &self.result.receipt else {
            page.line("Nothing to do.");
            return;
        };
        page.line(
            "Done. Reboot the hosts to clear what kube-proxy and the network plugin have set up.",
        );
        if let Some(snapshot) = &self.result.snapshot {
            page.line(format!("Snapshot: {}", sanitize(snapshot)));
        }
        let again = if self.ends_cluster {
            WorkflowRequest::Apply
        } else {
            WorkflowRequest::BringBack("NODE".to_owned())
        };
        page.hint(format!("To set them up again: {again}"));
        page.hint(format!("Receipt: {receipt}"));
    }
}

pub(super) fn run(args: &ResetArgs, session: &Session, output: &Output) -> Outcome {
    let mut file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
    (file.checked.spec).include_absent(|name| args.nodes.contains(name));
    cluster_source::ensure_known_nodes(&args.nodes, &file.checked.spec)?;
    let mut request = apply::request(file, &args.etcd, args.wait, session)?;
    request.remove.allow_quorum_risk = args.allow_quorum_risk;
    let scope = Scope::cluster(&request.spec).and("frontend").and("nodes");
    ensure_unlocked(&session.run, &scope, args.change)?;
    let spec = request.spec.clone();
    let automatic =
        AutomaticSave::new(&spec, args.snapshot.as_deref(), Vec::new(), session)?.off_the_hosts();

    block_on(async {
        let planned = Box::pin(Reset::plan(request, &args.nodes)).await;
        let reset = planned.map_err(etcd::observe_error)?;
        let mut snapshot = None;
        let mut change = Change::new(reset.plan.clone(), args.change, session, scope)
            .shown_by_phase()
            .confirmed_by_name(&spec.name);
        // An interrupted reset has saved its snapshot, and may have stopped etcd since.
        let earlier = session
            .run
            .unfinished()
            .and_then(|it| it.receipt.request.as_ref());
        let is_resumed = earlier.is_some_and(|it| is_same_reset(it, &args.nodes));
        let saves = reset.has_data && !args.no_snapshot && !is_resumed;
        if saves {
            change.plan.notes.push(automatic.announcement());
            let access = reset.etcd();
            change = change.prepared_by(async {
                snapshot = Some(save(access, &automatic, output).await?);
                Ok(())
            });
        }
        let ends_cluster = reset.ends_cluster;
        if ends_cluster {
            change = change.without_ending();
        }
        let changed = change.run_with_ending(output, async |active, events| {
            Ok((reset.apply(active, events).await?, ()))
        });
        let receipt = match Box::pin(changed).await? {
            Changed::DryRun => return Ok(ExitCode::Done),
            Changed::Nothing => None,
            Changed::Applied(finished) => Some(finished.receipt.display().to_string()),
        };
        let result = v1::ResetResult {
            result: if receipt.is_some() {
                "applied"
            } else {
                "unchanged"
            },
            snapshot,
            receipt,
        };
        output.emit(&ResetReport {
            result,
            ends_cluster,
        })?;
        Ok::<_, CliError>(ExitCode::Done)
    })?
}

/// A reset of other nodes may have saved no snapshot, and has left the cluster running.
fn is_same_reset(earlier: &Request, nodes: &[NodeName]) -> bool {
    let targets: BTreeSet<_> = earlier.targets.iter().map(String::as_str).collect();
    earlier.command == "reset" && targets == nodes.iter().map(NodeName::as_str).collect()
}

/// Saves the snapshot, and returns where it is.
async fn save(
    access: Result<ClusterAccess, ObserveError>,
    automatic: &AutomaticSave<'_>,
    output: &Output,
) -> Result<String, CliError> {
    let saved = match access {
        Ok(access) => automatic.save(&access, output).await,
        Err(error) => Err(etcd::observe_error(error)),
    };
    let fix = "nothing was changed; to reset without a snapshot: --no-snapshot";
    saved.map_err(|error| error.fix(fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_reset_goes_on_without_a_snapshot() {
        let earlier = |command: &str, targets: &[&str]| Request {
            command: command.to_owned(),
            targets: targets.iter().map(ToString::to_string).collect(),
            ..Request::default()
        };
        let nodes = ["w1", "m3"].map(|name| name.parse().unwrap());
        assert!(is_same_reset(&earlier("reset", &[]), &[]));
        assert!(is_same_reset(&earlier("reset", &["m3", "w1"]), &nodes));
        assert!(!is_same_reset(&earlier("reset", &["w1"]), &[]));
        assert!(!is_same_reset(&earlier("apply", &[]), &[]));
    }
}
