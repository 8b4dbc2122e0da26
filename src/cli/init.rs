//! `etcdha init`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_host::{Host, stat};
use etcdha_model::request::{Query, Request, SetupRequest, WorkflowRequest};
use etcdha_model::{
    BackupSpec, CheckedSpec, ClusterSpec, EtcdSpec, MemberSpec, RefusalId, Role, ServiceSpec,
    counted,
};
use etcdha_workflow::config::file::DEFAULT_PATHS;
use etcdha_workflow::discover::{
    Contradiction, HostReading, InitError, Overrides, ensure_no_cluster_file, ignore_in_git,
    write_cluster_file,
};
use etcdha_workflow::ssh;
use serde::Serialize;

use super::cluster_args::ClusterArgs;
use super::cluster_source::spec_error;
use super::discover::destination;
use super::error::{CliError, Outcome};
use super::exit_code::ExitCode;
use super::init_hosts::{self, MissingProgram};
use super::output::json::v1;
use super::output::{Output, Page, Report, sanitize, wrapped};
use super::session::Session;
use super::snapshot::keygen::{BACKUP_KEY, KeyFile, ensure_key_file};

/// Write a cluster file for hosts that have no cluster yet
///
/// It logs in to the hosts, and reads their names, their addresses and the etcd that they have. The
/// file describes an etcd with TLS under systemd, or with --topology stacked the masters of a
/// Kubernetes cluster. `etcdha apply` then creates that cluster. With --member in place of hosts,
/// nothing is read, and the members are masters.
///
/// The file declares encrypted backups on each host. Their secret key is written to backup.key
/// beside it, unless that file has a key already, and is listed in .gitignore. No backup can be
/// restored without that key, so keep a copy.
///
/// The file explains its keys in comments. An existing file is not replaced. For a cluster that
/// runs already, use `etcdha discover`.
///
/// Example:
///   $ etcdha init root@10.0.0.11 root@10.0.0.12 root@10.0.0.13
///   $ etcdha init root@10.0.0.11 root@10.0.0.12 root@10.0.0.13 --topology stacked
///   $ etcdha init --name prod --member m1=root@10.0.0.11 --member m2=root@10.0.0.12
///
/// Exit codes: 0 written, 2 too little is known or backup.key is not a key, 3 refused because the file exists
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct InitArgs {
    /// The hosts, each as ssh takes it: HOST, USER@HOST or USER@HOST:PORT
    #[arg(value_name = "HOST", value_parser = destination)]
    hosts: Vec<String>,

    /// Overwrite an existing file
    #[arg(long, help_heading = "Behaviour")]
    force: bool,

    /// Print the file and write nothing
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,

    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) struct InitReport {
    file: PathBuf,
    written: bool,
    content: String,
    checked: CheckedSpec,
    host: Option<HostReading>,
    backup_key: Option<KeyFile>,
    programs: MissingProgram,
    /// False if the file's release of etcd is only a default, which `apply` will replace.
    is_release_known: bool,
}

/// How the file is written.
#[derive(Clone, Copy)]
pub(super) struct WriteOptions {
    /// Defaults and their explanations are left out.
    pub(super) is_short: bool,
    /// An existing file is overwritten.
    pub(super) force: bool,
    /// Nothing is written.
    pub(super) dry_run: bool,
}

impl Report for InitReport {
    const KIND: &'static str = "ClusterFile";

    fn document(&self) -> impl Serialize {
        let host = self.host.as_ref();
        let manifests = host
            .map(|host| host.manifests.as_slice())
            .unwrap_or_default();
        let warnings = self.checked.warnings.iter();
        v1::ClusterFile {
            file: self.file.display().to_string(),
            written: self.written,
            manifests: manifests
                .iter()
                .map(|path| path.display().to_string())
                .collect(),
            certificates: host.map_or(0, |host| host.certificates),
            notes: host.map(|host| host.notes.clone()).unwrap_or_default(),
            warnings: warnings.map(|warning| warning.message.clone()).collect(),
            backup_key: (self.backup_key.is_some())
                .then(|| self.file.with_file_name(BACKUP_KEY).display().to_string()),
            content: self.content.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        if !self.written {
            page.line(&self.content);
            return;
        }
        if let Some(host) = &self.host {
            page.line(read_line(host));
        }
        let spec = &self.checked.spec;
        page.line(wrote_line(&self.file, spec, self.is_release_known));
        if let Some((backup, key)) = spec.backup.as_ref().zip(self.backup_key.as_ref()) {
            page.line(wrapped(&format!(
                "It declares encrypted backups, every {} to {} on each host. {}",
                backup.every,
                backup.location,
                key.advice()
            )));
        }
        if let Some(next) = self
            .host
            .as_ref()
            .and_then(|host| how_to_add(&host.spec, spec))
        {
            page.hint(format!("Next: {next}"));
            return;
        }
        let has_logins = spec.members.iter().all(|it| it.ssh.is_some());
        let is_for_apply = spec.kubernetes.version.is_some() && has_logins;
        let is_new = self.host.is_none();
        let next = match spec.all_but_workers().count() {
            _ if self.programs != MissingProgram::Nowhere => {
                SetupRequest::ApplyWithProgram.to_string()
            }
            _ if is_new && has_logins => WorkflowRequest::Apply.to_string(),
            2.. if is_new && !spec.members.iter().any(MemberSpec::is_elsewhere) => {
                format!(
                    "set ssh: for each host under members:, then {}",
                    WorkflowRequest::Apply
                )
            }
            _ if spec.etcd.service != ServiceSpec::default() => Query::Status.to_string(),
            1 => format!(
                "add the other control plane nodes under members:, then {}",
                Query::Lint
            ),
            _ if is_for_apply => WorkflowRequest::Apply.to_string(),
            _ => Query::Lint.to_string(),
        };
        page.hint(format!("Next: {next}"));
    }
}

/// Says how to add the members that were named by flags and are not in the cluster that was found.
fn how_to_add(found: &ClusterSpec, spec: &ClusterSpec) -> Option<String> {
    let new = Vec::from_iter(
        spec.all_but_workers()
            .filter(|it| found.member(&it.name).is_none()),
    );
    if new.is_empty() {
        return None;
    }
    // Only `apply` makes a host a master, and it can't run kubeadm below a mounted root.
    let has_master = new.iter().any(|it| it.roles.contains(&Role::ControlPlane));
    let is_for_apply = has_master
        && spec.kubernetes.version.is_some()
        && spec.members.iter().all(|it| it.root.is_none());
    let command = if is_for_apply {
        WorkflowRequest::Apply.to_string()
    } else {
        Request::add(Vec::new()).to_string()
    };
    let names = Vec::from_iter(new.iter().map(|it| it.name.as_str())).join(", ");
    Some(if new.iter().all(|it| it.is_elsewhere()) {
        format!("to add {names}: {command}")
    } else {
        format!("to add {names}, set ssh: for each under members:, then {command}")
    })
}

fn read_line(host: &HostReading) -> String {
    let hosts = host.hosts.len();
    if hosts > 1 {
        let names = host.hosts.join(", ");
        let manifests = counted(host.manifests.len(), "file");
        let certificates = counted(host.certificates, "certificate");
        return format!("Read {manifests} and {certificates} of {hosts} hosts: {names}.");
    }
    let mut read: Vec<_> = host
        .manifests
        .iter()
        .enumerate()
        .map(|(index, path)| match path.file_name() {
            Some(name) if index > 0 => name.to_string_lossy().into_owned(),
            _ => path.display().to_string(),
        })
        .collect();
    let certificates = counted(host.certificates, "certificate");
    let last = read.pop().unwrap_or_default();
    let (first, comma) = (read.join(", "), if read.is_empty() { "" } else { ", " });
    format!("Read {first}{comma}{last} and {certificates}.")
}

fn wrote_line(file: &Path, spec: &ClusterSpec, is_release_known: bool) -> String {
    let mut members = match spec.all_but_workers().collect::<Vec<_>>().as_slice() {
        [only] => format!("1 member ({} {})", only.name, only.address),
        many => format!("{} members", many.len()),
    };
    if let workers @ 1.. = spec.workers().count() {
        members += &format!(", {}", counted(workers, "worker"));
    }
    if is_release_known {
        members += &format!(", etcd {}", spec.etcd.version);
    }
    let file = file.display().to_string();
    format!(
        "Wrote {}: cluster {:?}, {members}, {}.",
        sanitize(&file),
        spec.name,
        spec.topology.as_str()
    )
}

pub(super) fn run(args: &InitArgs, session: &Session, output: &Output) -> Outcome {
    if args.cluster.nodes.member.is_empty() && args.hosts.is_empty() {
        return Err(CliError::usage("no host is named")
            .fix(format!("for a running cluster: {}", SetupRequest::Discover))
            .fix(format!("for bare hosts: {}", SetupRequest::InitFromHosts)));
    }
    let file = session
        .config
        .clone()
        .unwrap_or_else(|| DEFAULT_PATHS[0].into());
    let (cluster, _) = paths_for(&file, &args.cluster, &[])?;
    let (spec, programs) = if args.hosts.is_empty() {
        (cluster.to_spec(), MissingProgram::Nowhere)
    } else {
        let (spec, programs) = init_hosts::read(&args.hosts, &cluster, session, output)?;
        (cluster.apply_to(spec), programs)
    };
    let options = WriteOptions {
        is_short: false,
        force: args.force,
        dry_run: args.dry_run,
    };
    let report = InitReport {
        programs,
        is_release_known: programs != MissingProgram::Everywhere,
        ..write_file(file, spec, None, options, output)?
    };
    output.emit(&report)?;
    Ok(ExitCode::Done)
}

/// Collects the flags that override what is read from the hosts.
pub(super) fn overrides(cluster: &ClusterArgs) -> Overrides {
    let mut members = ClusterArgs::default();
    members.nodes.member.clone_from(&cluster.nodes.member);
    let members = members
        .to_spec()
        .map(|spec| spec.members)
        .unwrap_or_default();
    let members = members.into_iter().map(|member| {
        let addresses = member.addresses().collect();
        (member.name, addresses)
    });
    Overrides {
        version: cluster.etcd_version.clone(),
        data_dir: cluster.data_dir.clone(),
        members: members.collect(),
    }
}

/// Writes the file of a cluster, and reports it.
pub(super) fn write(
    file: PathBuf,
    spec: Result<ClusterSpec, String>,
    host: Option<HostReading>,
    options: WriteOptions,
    output: &Output,
) -> Outcome {
    output.emit(&write_file(file, spec, host, options, output)?)?;
    Ok(ExitCode::Done)
}

/// Validates a cluster, writes its file and prints notes and warnings. A new cluster, of which no
/// `host` was read, also gets backups.
pub(super) fn write_file(
    file: PathBuf,
    spec: Result<ClusterSpec, String>,
    host: Option<HostReading>,
    options: WriteOptions,
    output: &Output,
) -> Result<InitReport, CliError> {
    let mut spec = spec.map_err(CliError::usage)?;
    ssh::complete_destinations(&mut spec);
    // Services have no image, so none was found that the file would have to name.
    if spec.etcd.image == EtcdSpec::default_image(&spec.etcd.version)
        && !spec.etcd_members().any(|it| spec.is_static_pod(it))
    {
        spec.etcd.image = spec.default_etcd_image();
    }
    let checked = spec.checked();
    let mut checked = checked.map_err(|error| spec_error(None, &error))?;
    let mut backup_key = None;
    if host.is_none() {
        backup_key = key_for_backups(&file, options, output)?;
        let recipient = backup_key.as_ref().map(KeyFile::recipient);
        checked.spec.backup = recipient.map(BackupSpec::encrypted_for);
    }
    let content = if options.is_short {
        checked.spec.render_short()
    } else {
        checked.spec.render()
    };
    if !options.dry_run {
        write_cluster_file(&file, &content, options.force)?.map_err(CliError::refusal)?;
    }
    for note in host.iter().flat_map(|host| &host.notes) {
        output.warn(sanitize(note));
    }
    for warning in &checked.warnings {
        output.warn(sanitize(&warning.message));
    }
    Ok(InitReport {
        file,
        written: !options.dry_run,
        content,
        checked,
        host,
        backup_key,
        programs: MissingProgram::Nowhere,
        is_release_known: true,
    })
}

/// Returns the key beside the cluster file, and makes it if there is none. It comes before the
/// cluster file, so that a killed run leaves no recipient without its key.
fn key_for_backups(
    file: &Path,
    options: WriteOptions,
    output: &Output,
) -> Result<Option<KeyFile>, CliError> {
    let path = file.with_file_name(BACKUP_KEY);
    if !options.dry_run && !options.force {
        ensure_no_cluster_file(file)?.map_err(CliError::refusal)?;
    }
    // The printed file may be saved and applied, so it must not name a recipient that is made up.
    if options.dry_run && stat::link_at(&path)?.is_none() {
        output.note(format!(
            "Without --dry-run, init also makes {}, and declares encrypted backups for that key.",
            sanitize(&path.display().to_string())
        ));
        return Ok(None);
    }
    let key = ensure_key_file(&path)?;
    if !options.dry_run {
        ignore_in_git(file, BACKUP_KEY)?;
    }
    Ok(Some(key))
}

/// Makes paths absolute if the file is not in the current directory, because flags are relative to
/// the current directory and paths in the file are relative to the file.
pub(super) fn paths_for(
    file: &Path,
    cluster: &ClusterArgs,
    hosts: &[Host],
) -> Result<(ClusterArgs, Vec<Host>), CliError> {
    let is_current_dir = file.parent().is_none_or(|dir| dir.as_os_str().is_empty());
    if is_current_dir {
        return Ok((cluster.clone(), hosts.to_vec()));
    }
    let hosts = hosts.iter().map(|host| match host {
        Host::Mounted(root) => std::path::absolute(root).map(Host::at),
        Host::Local | Host::Ssh(_) => Ok(host.clone()),
    });
    let hosts = hosts.collect::<Result<Vec<_>, _>>()?;
    Ok((cluster.relative_to(&std::env::current_dir()?), hosts))
}

/// Explains why hosts can't be read into a cluster file, and what to do about it.
pub(super) fn host_error(error: InitError) -> CliError {
    let usage = CliError::usage(error.to_string());
    match &error {
        InitError::NoManifest { .. } => usage.fix(
            "run it on a control plane node, name its root (--root DIR), or name the members: \
             --member m1=10.0.0.11",
        ),
        InitError::Removed { .. } => CliError::refused(RefusalId::MemberRemoved, error.to_string())
            .fix(format!(
                "read a host that is a member; this one joins again with {}",
                Request::add(Vec::new())
            )),
        InitError::Rancher { distribution } => {
            let directory = format!("/var/lib/rancher/{distribution}/server/tls/etcd");
            usage.fix(format!(
                "on that host, status, snapshot save and defrag work with --endpoints \
                 https://127.0.0.1:2379 --cacert {directory}/server-ca.crt --cert \
                 {directory}/server-client.crt --key {directory}/server-client.key"
            ))
        }
        InitError::NoPods { .. } => {
            usage.fix("name a host that runs etcd or a control plane, or its root: --root DIR")
        }
        InitError::NoEtcd => usage.fix("add an etcd host to this command, or its root: --root DIR"),
        InitError::NoName { address, .. } => {
            let address = address.map_or_else(|| "10.0.0.11".to_owned(), |ip| ip.to_string());
            usage.fix(format!(
                "add --member m1={address} to this command, with the node's name for m1"
            ))
        }
        InitError::Unsupported { fixes, .. } => fixes.iter().fold(usage, CliError::fix),
        InitError::Manifest { .. } | InitError::Damaged { .. } => usage,
        InitError::Disagree(contradictions) => {
            let lines: Vec<_> = contradictions.iter().map(ToString::to_string).collect();
            let is_same = |it: &Contradiction| matches!(it, Contradiction::SameHost { .. });
            let fix = if contradictions.iter().all(is_same) {
                "name the root of each host once: --root DIR"
            } else {
                "make them equal (or finish the upgrade that is under way), or read fewer hosts"
            };
            CliError::refused(RefusalId::HostsDisagree, lines.join("\n")).fix(fix)
        }
        InitError::File(_) => CliError::from(error),
    }
}
