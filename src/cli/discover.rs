//! `etcdha discover`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_host::{Host, files};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::request::Query;
use etcdha_model::{
    ClusterSpec, SSH_DESTINATION_FORMS, SshDestination, counted, is_ssh_destination,
};
use etcdha_workflow::Cluster;
use etcdha_workflow::Logins;
use etcdha_workflow::config::file::DEFAULT_PATHS;
use etcdha_workflow::discover::{
    HostReading, NamedWorker, Trial, add_other_members, add_reset_master, add_workers, finish,
    observation, read_despite_damage, try_cluster_file,
};
use etcdha_workflow::ssh::complete_destinations;

use crate::cli::args::UserArg;
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::cluster_source::connect_hosts;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::init::{WriteOptions, host_error, overrides, paths_for, write, write_file};
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

/// Read a running cluster into a cluster file
///
/// Reads etcd's static pod or systemd service, its certificates and the control plane's manifests.
/// One host is enough: etcd names the other members, and they are read by ssh as the same user. A
/// host that does not answer is noted. Name a worker if it has lost its Node. Flags override what was
/// read. An existing file is not replaced. At the end it connects to etcd with the new file.
///
/// Examples:
///   $ etcdha discover root@10.0.0.11
///   $ etcdha discover node1 --member node4=10.0.0.14 --dry-run
///
/// Exit codes: 0 written, 2 too little is known, 3 hosts contradict each other, or the file exists,
/// 5 written, but etcd runs and can't be reached with the file
#[derive(Args, Debug, Default)]
#[command(verbatim_doc_comment)]
pub(super) struct DiscoverArgs {
    /// Hosts to read by ssh, as ssh knows them, such as m1 or root@10.0.0.11
    #[arg(value_name = "HOST", conflicts_with = "root", value_parser = destination)]
    hosts: Vec<String>,

    /// Root directory of a host to read; may be repeated [default: /]
    #[arg(long, value_name = "DIR", help_heading = "Target")]
    root: Vec<PathBuf>,

    /// User and password, if etcd's authentication is on. Prefer ETCDHA_USER: process lists show
    /// arguments
    #[arg(long, value_name = "NAME:PASSWORD", help_heading = "Target")]
    user: Option<UserArg>,

    /// Leave the workers out of the file
    #[arg(long, help_heading = "Behaviour")]
    no_workers: bool,

    /// Overwrite an existing file
    #[arg(long, help_heading = "Behaviour")]
    force: bool,

    /// Print the file and write nothing
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,

    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn destination(text: &str) -> Result<String, String> {
    if is_ssh_destination(text) {
        Ok(text.to_owned())
    } else {
        Err(format!("expected {SSH_DESTINATION_FORMS}"))
    }
}

/// Writes the file for another command, and prints only what could not be read.
pub(super) fn write_quietly(
    hosts: &[String],
    user: Option<&UserArg>,
    file: &Path,
    session: &Session,
    output: &Output,
) -> Outcome<()> {
    let args = DiscoverArgs {
        hosts: hosts.to_vec(),
        user: user.cloned(),
        ..DiscoverArgs::default()
    };
    let (spec, reading) = read(&args, file, session)?;
    session.run.ensure_trusted_state()?;
    files::ensure_dir(session.run.state(), 0o700)?;
    let options = WriteOptions {
        is_short: true,
        force: true,
        dry_run: false,
    };
    write_file(file.to_owned(), spec, Some(reading), options, output).map(drop)
}

/// A cluster, or what is wrong with the flags, and what it was read from.
type Found = (Result<ClusterSpec, String>, HostReading);

/// Reads the cluster for a file at this path.
fn read(args: &DiscoverArgs, file: &Path, session: &Session) -> Outcome<Found> {
    let _observation = (!args.hosts.is_empty()).then(|| observation(&session.ssh().1));
    let (mut found, mut masters) = read_from(&args.hosts, args, file, session)?;
    let destination = |master: &ListedNode| {
        let (first, host) = (args.hosts.first()?, &master.address?.to_string());
        Some(
            SshDestination {
                host,
                ..SshDestination::parse(first)?
            }
            .to_string(),
        )
    };
    // etcd does not name a master that has no member, or that has lost it.
    let mut all = args.hosts.clone();
    all.extend(masters.iter().filter_map(destination));
    if all.len() > args.hosts.len()
        && let Ok((with_others @ (Ok(_), _), rest)) = read_from(&all, args, file, session)
    {
        (found, masters) = (with_others, rest);
    }
    if let (Ok(spec), reading) = &mut found {
        for master in &masters {
            let host = destination(master).and_then(|it| connect_hosts(&[it], session).ok()?.pop());
            reading
                .notes
                .push(add_reset_master(spec, master, host.as_ref()));
        }
    }
    Ok(found)
}

/// Also returns the masters that were not read.
fn read_from(
    named: &[String],
    args: &DiscoverArgs,
    file: &Path,
    session: &Session,
) -> Outcome<(Found, Vec<ListedNode>)> {
    let (hosts, workers) = match (named, args.root.as_slice()) {
        ([], []) => (vec![Host::Local], Vec::new()),
        ([], roots) => (roots.iter().map(Host::at).collect(), Vec::new()),
        (hosts, _) => connect_named(hosts, session)?,
    };
    let (cluster, hosts) = paths_for(file, &args.cluster, &hosts)?;
    let reading = read_despite_damage(&hosts, &session.hosts(), &overrides(&cluster));
    let mut reading = reading.map_err(host_error)?;
    let credentials = args.user.as_ref().map(|user| user.0.clone());
    block_on(add_other_members(
        &mut reading,
        &session.hosts(),
        &overrides(&cluster),
        credentials,
    ))?;
    if cluster.nodes.pki.ca.pki_ca_key.is_some() {
        reading.forget_ca_notes();
    }
    let mut reading = finish(reading, None);
    let mut spec = cluster.apply_to(reading.spec.clone());
    let mut masters = Vec::new();
    // Without ssh there is no telling how a worker is reached, and commands that work on all nodes
    // would refuse the file.
    if let Ok(spec) = &mut spec
        && !args.hosts.is_empty()
        && !args.no_workers
    {
        let found = Cluster::new(reading.spec.clone(), session.hosts());
        let left_out = block_on(add_workers(&found, spec))?;
        reading.notes.extend(left_out.notes);
        masters = left_out.masters;
    }
    if let Ok(spec) = &mut spec {
        for worker in &workers {
            reading.notes.extend(worker.add_to(spec)?);
        }
    }
    Ok(((spec, reading), masters))
}

/// Returns the hosts that describe the cluster, and the workers. If only workers are named, the server
/// of their kubelets is taken for a master.
fn connect_named(names: &[String], session: &Session) -> Outcome<(Vec<Host>, Vec<NamedWorker>)> {
    let (mut hosts, mut workers) = (Vec::new(), Vec::new());
    for host in connect_hosts(names, session)? {
        match NamedWorker::read(&host)? {
            Some(worker) => workers.push(worker),
            None => hosts.push(host),
        }
    }
    if hosts.is_empty() {
        let fix = "name a master too";
        let master = workers
            .iter()
            .find_map(NamedWorker::master)
            .ok_or_else(|| {
                CliError::usage("only workers are named, and their kubelets name no master")
                    .fix(fix)
            })?;
        hosts = connect_hosts(&[master], session).map_err(|error| error.first_fix(fix))?;
    }
    Ok((hosts, workers))
}

pub(super) fn run(args: &DiscoverArgs, session: &Session, output: &Output) -> Outcome {
    let file = session
        .config
        .clone()
        .unwrap_or_else(|| DEFAULT_PATHS[0].into());
    let (spec, reading) = read(args, &file, session)?;
    let credentials = args.user.as_ref().map(|user| user.0.clone());
    let written = spec.clone().ok().filter(|_| args.root.is_empty());
    let directory = file.parent().unwrap_or(Path::new("")).to_owned();
    let options = WriteOptions {
        is_short: true,
        force: args.force,
        dry_run: args.dry_run,
    };
    let code = write(file, spec, Some(reading), options, output)?;
    let Some(mut spec) = written else {
        return Ok(code);
    };
    complete_destinations(&mut spec);
    spec.resolve_paths(&directory);
    let (ssh, hosts) = session.ssh_with(spec.ssh.command.clone());
    let cluster = Cluster::connect(spec, ssh, hosts.clone(), Logins::Servers);
    let trial = block_on(try_cluster_file(&cluster, credentials))?;
    Ok(report_trial(&trial, output))
}

fn report_trial(trial: &Trial, output: &Output) -> ExitCode {
    match trial {
        Trial::Connected { answering, members } => {
            output.note(format!(
                "With this file, etcdha reaches {answering} of {}.",
                counted(*members, "member")
            ));
        }
        Trial::NeedsUser(rejection) => {
            output.warn(format!(
                "{}, so for the other commands, {}",
                rejection.cause(),
                rejection.fix()
            ));
        }
        Trial::NoMemberRuns => {
            output.warn(format!(
                "no member runs, so the file is not proven; {} looks for the cause",
                Query::Doctor
            ));
        }
        Trial::Failed(why) => {
            output.warn(format!(
                "etcd runs, but can't be reached with this file: {}; {} looks for the cause",
                sanitize(why),
                Query::Doctor
            ));
            return ExitCode::Problems;
        }
    }
    ExitCode::Done
}
