//! `etcdha node clean`.

use clap::Args;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, SshDestination};
use etcdha_model::{SSH_DESTINATION_FORMS, is_ssh_destination};
use etcdha_workflow::Cluster;

use etcdha_workflow::member::pending_removals::PendingRemovals;
use etcdha_workflow::node;
use etcdha_workflow::node::clean::Prepared;

use etcdha_workflow::ssh::clean;
use serde::Serialize;

use super::context_for;
use crate::cli::change::{Change, Scope};
use crate::cli::cluster_source::{load, load_optional_offline, ssh_error};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::AppliedRun;
use crate::cli::member::{CommonArgs, clean_hosts};
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;

/// Remove what former members and etcdha have left on hosts
///
/// If a member was removed while its host was down, or left out of a restore, its etcd is stopped,
/// and its manifest and data are set aside. On hosts that have neither Kubernetes nor etcd, the
/// changes of `node prepare` are reverted. Finally, the copy of etcdha that was uploaded over ssh
/// is deleted. Receipts and backups stay.
///
/// Examples:
///   $ etcdha node clean
///   $ etcdha node clean m2 root@10.0.0.13
///
/// Exit codes: 0 nothing is left, 1 a host can't be reached, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CleanArgs {
    /// Members, or names that ssh knows [default: all members with ssh: in the cluster file]
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,

    /// Keep the changes of node prepare, for hosts that are yet to join
    #[arg(long, help_heading = "Behaviour")]
    keep_prepared: bool,

    #[command(flatten)]
    common: CommonArgs,
}

struct CleanReport(Vec<(String, usize)>);

impl Report for CleanReport {
    const KIND: &'static str = "NodeCleaning";

    fn document(&self) -> impl Serialize {
        let hosts = self.0.iter().map(|(name, removed)| v1::CleanedHost {
            name: name.clone(),
            removed: *removed,
        });
        v1::NodeCleaning {
            hosts: hosts.collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        for (name, removed) in &self.0 {
            page.line(match removed {
                0 => format!("{name}: no copy of etcdha was there"),
                _ => format!("{name}: the copy of etcdha is deleted"),
            });
        }
    }
}

pub(super) fn run(args: &CleanArgs, session: &Session, output: &Output) -> Outcome {
    if let Some(invalid) = args.hosts.iter().find(|name| !is_ssh_destination(name)) {
        return Err(
            CliError::usage(format!("{invalid:?} is not a valid host name"))
                .expected(format!("a member, {SSH_DESTINATION_FORMS}")),
        );
    }
    let spec = load_optional_offline(session)?;
    let receipts = session.run.receipts();
    let uploaded = match &spec {
        Some(spec) => fetch_receipts(spec, args, session)?,
        None => Vec::new(),
    };
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    let (removed, cleaned) = match &spec {
        Some(spec) => clean_former_members(spec, args, session, output),
        None => (Vec::new(), Ok(None)),
    };
    let cleaned = match cleaned {
        // The uploaded binaries can be deleted even if etcd does not answer.
        Err(error) if error.exit_code() == ExitCode::Failed && !args.common.change.dry_run => {
            failed.push(error);
            None
        }
        ended => ended?,
    };
    let selected = spec.as_ref().filter(|_| !args.keep_prepared);
    let mut prepared = selected
        .map(|spec| node::clean::prepared(spec, &receipts))
        .unwrap_or_default();
    prepared.retain(|name, _| args.hosts.is_empty() || args.hosts.contains(name));
    if !prepared.is_empty() {
        let unprepared = unprepare(&prepared, &args.common, session, output);
        failed.extend(unprepared.map_err(|error| match &cleaned {
            Some((done, receipt)) => error.after(done, receipt),
            None => error,
        })?);
    }
    if args.common.change.dry_run {
        output.note("The copies of etcdha would be deleted.");
        return CliError::all(failed).map_or(Ok(ExitCode::Done), Err);
    }
    let mut hosts = args.hosts.clone();
    hosts.extend(
        uploaded
            .iter()
            .filter(|it| !args.hosts.is_empty() && !args.hosts.contains(it))
            .cloned(),
    );
    for (name, cleaned) in clean(spec.as_ref(), &hosts, &session.ssh().0) {
        let own = usize::from(uploaded.contains(&name));
        match cleaned {
            Ok(_) if !args.hosts.is_empty() && !args.hosts.contains(&name) => {}
            Ok(removed) => done.push((name, removed.saturating_sub(own))),
            Err(error) => failed.push(ssh_error(error)),
        }
    }
    let is_none_selected = removed.is_empty() && prepared.is_empty() && args.hosts.is_empty();
    if done.is_empty() && failed.is_empty() && is_none_selected {
        return Err(CliError::usage("no member has ssh: in the cluster file")
            .fix("name the hosts: etcdha node clean HOST…"));
    }
    output.emit(&CleanReport(done))?;
    CliError::all(failed).map_or(Ok(ExitCode::Done), Err)
}

/// Fetches the receipts of all operators. Returns the hosts that needed a copy of etcdha for that,
/// which is deleted again without mention.
fn fetch_receipts(
    spec: &ClusterSpec,
    args: &CleanArgs,
    session: &Session,
) -> Result<Vec<String>, CliError> {
    let (ssh, hosts) = session.ssh_with(spec.ssh.command.clone());
    session
        .run
        .attach(&Cluster::connect(spec.clone(), ssh, hosts.clone()));
    session.run.fetch_receipts().map_err(receipt_error)?;
    if args.common.change.dry_run {
        return Ok(Vec::new());
    }
    Ok(ssh
        .take_uploads()
        .into_iter()
        .map(|(host, _)| host)
        .collect())
}

/// Cleans the selected hosts of removed members. Returns their names, and the result.
fn clean_former_members(
    spec: &ClusterSpec,
    args: &CleanArgs,
    session: &Session,
    output: &Output,
) -> (Vec<NodeName>, Result<Option<AppliedRun>, CliError>) {
    let pending = PendingRemovals::read(spec, &session.run.receipts());
    let mut names = pending.uncleaned;
    names.retain(|name| args.hosts.is_empty() || args.hosts.contains(&name.to_string()));
    let mut undeclared = Vec::new();
    for former in pending.undeclared {
        let (name, address) = (former.name, former.address);
        let is_its = |host: &&String| {
            SshDestination::parse(host)
                .is_some_and(|it| it.host == name.as_str() || it.host == address.to_string())
        };
        if let Some(destination) = args.hosts.iter().find(is_its) {
            names.push(name.clone());
            undeclared.push(MemberSpec {
                ssh: Some(destination.clone()),
                ..MemberSpec::new(name, address, spec.topology)
            });
        } else if args.hosts.is_empty() {
            output.note(format!(
                "{name} is no longer in the cluster file and was never cleaned. If it still exists: \
                 etcdha node clean {name}"
            ));
        }
    }
    if names.is_empty() {
        return (names, Ok(None));
    }
    let cleaned = load(session, &args.common.cluster).and_then(|mut cluster| {
        cluster.members.extend(undeclared);
        clean_hosts(&cluster, &names, &args.common, session, output)
    });
    (names, cleaned)
}

/// Reverts `node prepare`. Returns the errors of hosts that could not be observed; they don't block
/// the others.
fn unprepare(
    prepared: &Prepared,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Result<Vec<CliError>, CliError> {
    let spec = load(session, &common.cluster)?;
    let (mut hosts, mut failed) = (Vec::new(), Vec::new());
    for observation in node::clean::observe(&spec, prepared) {
        match observation {
            Ok(host) => hosts.push(host),
            Err(error) => failed.push(CliError::failed("a host stays prepared").cause(&error)),
        }
    }
    let plan = node::clean::plan(&hosts).map_err(CliError::refusal)?;
    if plan.is_empty() {
        plan.notes.iter().for_each(|note| output.note(note));
        return Ok(failed);
    }
    let change = Change {
        plan,
        args: common.change,
        run: &session.run,
        scope: Scope::cluster(&spec).and("nodes"),
    };
    let context = context_for(&spec, &change.plan);
    block_on(change.run(context, output))??;
    Ok(failed)
}
