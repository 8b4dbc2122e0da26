//! `etcdha node clean`.

use clap::Args;
use etcdha_model::request::Request;
use etcdha_model::{
    ClusterSpec, Endpoint, MemberSpec, NodeName, SSH_DESTINATION_FORMS, SshDestination,
    is_ssh_destination,
};
use etcdha_workflow::Logins;
use etcdha_workflow::node::check::NodeCheckError;
use etcdha_workflow::node::clean::Prepared;
use etcdha_workflow::receipts::removals::read_removals;
use etcdha_workflow::ssh::clean;
use etcdha_workflow::{Cluster, node};
use serde::Serialize;

use super::hand_back;
use crate::cli::change::{Change, Scope};
use crate::cli::cluster_source::{load_including, load_optional_offline, ssh_error};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::{CommonArgs, clean_hosts};
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::undo::receipt_error;

/// Remove what former members and etcdha have left on hosts
///
/// If a member was removed while its host was down, or left out of a restore, its etcd is stopped,
/// and its manifest and data are set aside. A host that has run only etcd also loses its backup
/// jobs, credentials and keys. On hosts that have neither Kubernetes nor etcd, the changes of `node
/// prepare` are reverted, and the front end is removed. Finally, the copy of etcdha that was uploaded
/// over ssh is deleted. Receipts and backups stay.
///
/// With --hand-back, the cluster goes on without etcdha. Kubelets, kube-proxy and kubeadm move to your
/// load balancer or to one master, and all hosts lose etcdha's programs, backup jobs, front ends and
/// replaced keys. A cluster without a front end needs no endpoint.
///
/// Examples:
///   $ etcdha node clean
///   $ etcdha node clean m2 root@10.0.0.13
///   $ etcdha node clean --hand-back lb.example.com:6443
///
/// Exit codes: 0 nothing is left, 1 a host can't be reached, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CleanArgs {
    /// Members, or names that ssh knows [default: all members with ssh: in the cluster file]
    #[arg(value_name = "NODE")]
    hosts: Vec<String>,

    /// Keep the front end and the changes of node prepare, for hosts that are yet to join
    #[arg(long, help_heading = "Behaviour")]
    keep_prepared: bool,

    /// Remove etcdha from the whole cluster, and move the nodes to this endpoint of the API
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["hosts", "keep_prepared"],
        help_heading = "Behaviour")]
    #[expect(clippy::option_option, reason = "clap's type for an optional value")]
    hand_back: Option<Option<Endpoint>>,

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
    if let Some(endpoint) = &args.hand_back {
        return hand_back::run(endpoint.as_ref(), &args.common, session, output);
    }
    let mut spec = load_optional_offline(session)?;
    if let Some(spec) = &mut spec {
        spec.include_absent(|name| args.hosts.contains(&name.to_string()));
    }
    let uploaded = match &spec {
        Some(spec) => fetch_receipts(spec, args, session)?,
        None => Vec::new(),
    };
    let (mut done, mut failed, mut is_any_selected) = (Vec::new(), Vec::new(), false);
    if let Some(spec) = &spec {
        (is_any_selected, failed) = clean_up(spec, args, session, output)?;
    }
    if args.common.change.dry_run {
        output.found_work(args.common.change);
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
    let is_none_selected = !is_any_selected && args.hosts.is_empty();
    if done.is_empty() && failed.is_empty() && is_none_selected {
        return Err(CliError::usage("no member has ssh: in the cluster file")
            .fix(format!("name the hosts: {}", Request::clean("HOST"))));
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
    let fetch = || {
        session.run.attach(&Cluster::connect(
            spec.clone(),
            ssh,
            hosts.clone(),
            Logins::Servers,
        ));
        session
            .run
            .fetch_all_receipts()
            .map_err(receipt_error)
            .map(drop)
    };
    if args.common.change.dry_run {
        return fetch().map(|()| Vec::new());
    }
    ssh.uploads_during(fetch)
}

/// Cleans the hosts of removed members and reverts `node prepare`, in one run. Returns whether any
/// host was selected for that, and the errors that don't keep the binaries from being deleted.
fn clean_up(
    spec: &ClusterSpec,
    args: &CleanArgs,
    session: &Session,
    output: &Output,
) -> Result<(bool, Vec<CliError>), CliError> {
    let (names, undeclared) = former_members(spec, args, session, output);
    let mut prepared = node::clean::prepared(spec, &session.run.receipts());
    prepared.retain(|name, _| {
        !args.keep_prepared && (args.hosts.is_empty() || args.hosts.contains(name))
    });
    if names.is_empty() && prepared.is_empty() {
        return Ok((false, Vec::new()));
    }
    let common = &args.common;
    let mut failed = Vec::new();
    let named = Vec::from_iter(args.hosts.iter().map(String::as_str));
    let cleaned = load_including(&named, session).and_then(|mut cluster| {
        cluster.members.extend(undeclared);
        if !names.is_empty() {
            match clean_hosts(&cluster, &names, prepared.clone(), common, session, output) {
                // Nothing has changed. The rest needs no etcd, which may be gone for good.
                Err(error) if error.exit_code() == ExitCode::Failed => failed.push(error),
                cleaned => return cleaned,
            }
        }
        unprepare(&cluster, &prepared, common, session, output)
    });
    let stays = |error| CliError::failed("a host stays prepared").cause(&error);
    match cleaned {
        Ok(unobserved) => failed.extend(unobserved.into_iter().map(stays)),
        Err(error) if error.exit_code() == ExitCode::Failed => failed.push(error),
        Err(error) => return Err(error),
    }
    Ok((true, failed))
}

/// The selected hosts of removed members, and those of them that the cluster file no longer has.
fn former_members(
    spec: &ClusterSpec,
    args: &CleanArgs,
    session: &Session,
    output: &Output,
) -> (Vec<NodeName>, Vec<MemberSpec>) {
    let pending = read_removals(spec, &session.run.receipts());
    let mut names = pending.uncleaned;
    names.retain(|name| args.hosts.is_empty() || args.hosts.contains(&name.to_string()));
    let mut undeclared = Vec::new();
    for former in pending.undeclared {
        let (name, address) = (former.name, former.address);
        let is_its = |host: &&String| {
            SshDestination::parse(host)
                .is_some_and(|it| it.host == name.as_str() || it.host == address.to_string())
        };
        let absent = spec.absent.iter().find(|entry| entry.name == name);
        if let Some(entry) = absent.filter(|_| args.hosts.is_empty()) {
            names.push(name);
            undeclared.push(MemberSpec {
                state: None,
                ..entry.clone()
            });
        } else if let Some(destination) = args.hosts.iter().find(is_its) {
            names.push(name.clone());
            undeclared.push(MemberSpec {
                ssh: Some(destination.clone()),
                ..MemberSpec::new(name, address, spec.topology)
            });
        } else if args.hosts.is_empty() {
            output.note(format!(
                "{name} is no longer in the cluster file and was never cleaned. If it still \
                 exists: {}",
                Request::clean(&name)
            ));
        }
    }
    (names, undeclared)
}

/// Reverts `node prepare`. Returns the errors of hosts that could not be observed; they don't block
/// the others.
fn unprepare(
    spec: &Cluster,
    prepared: &Prepared,
    common: &CommonArgs,
    session: &Session,
    output: &Output,
) -> Result<Vec<NodeCheckError>, CliError> {
    let (plan, failed) = node::clean::observe_and_plan(spec, prepared, &[])?;
    if plan.is_empty() {
        plan.notes.iter().for_each(|note| output.note(note));
        return Ok(failed);
    }
    let change = Change::new(
        plan,
        common.change,
        session,
        Scope::cluster(spec).and("nodes"),
    );
    let context = spec.context_for(&change.plan);
    block_on(change.run(context, output))??;
    Ok(failed)
}
