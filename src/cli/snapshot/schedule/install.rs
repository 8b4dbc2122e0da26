//! `etcdha snapshot schedule install`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use etcdha_formats::snapshot::schedule::Share;
use etcdha_host::node::{HOST_STATE, Node};
use etcdha_manifest::snapshot_job::{SnapshotJob, status_file};
use etcdha_model::{ClusterSpec, NodeName, ResourceList, Sha256, parse_duration};
use etcdha_plan::Context;
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::hosts::program;
use etcdha_workflow::snapshot::schedule::{
    HostFiles, InstallRequest, JobFile, next_commands, observe, plan, rendered,
};

use super::hosts::{self, Members};
use super::job::JobArgs;
use crate::cli::args::{ChangeArgs, is_stdout};
use crate::cli::change::{Change, Changed, Scope};
use crate::cli::cluster_source;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;

const ENVIRONMENT_FILE: &str = "/etc/etcdha/snapshot.env";
const METRICS_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9379);

/// Install a snapshot schedule: systemd units, a CronJob or a static pod
///
/// systemd: a service and a timer, which catches up if the host was off. static-pod: a pod that
/// runs permanently. Both go to all members if the cluster file reaches them by ssh, else to this
/// machine. The job runs once; if that fails, the installation is undone. cronjob: a manifest for
/// `kubectl apply`; it runs on a control plane node (Kubernetes 1.21 or newer).
///
/// All of them run `etcdha snapshot schedule run` with these flags, and create missing directories.
/// The store's credentials are not written to any of these files: systemd reads them from
/// --environment-file or --s3-credentials, a CronJob from --secret, a static pod from
/// --s3-credentials. `etcdha snapshot schedule remove` takes the schedule away again.
///
/// Examples:
///   $ etcdha snapshot schedule install /var/backups/etcd --every 6h --keep-last 28
///   $ etcdha snapshot schedule install --as cronjob s3://etcd-backups/prod \
///       --image REGISTRY/etcdha --secret etcdha-s3 --compress zstd --recipient age1…
///
/// Exit codes: 0 done, or nothing to do, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct InstallArgs {
    /// What runs it: systemd, cronjob or static-pod
    #[arg(
        long = "as",
        value_enum,
        value_name = "KIND",
        hide_possible_values = true,
        default_value = "systemd",
        help_heading = "Target"
    )]
    kind: Kind,

    #[command(flatten)]
    job: JobArgs,

    /// Image with etcdha, for cronjob and static-pod
    #[arg(long, value_name = "IMAGE", help_heading = "Target", required_if_eq_any([("kind", "cronjob"), ("kind", "static-pod")]))]
    image: Option<String>,

    /// Only these nodes of the cluster file, comma-separated
    #[arg(
        long = "node",
        alias = "nodes",
        env = "ETCDHA_NODES",
        value_name = "NODE",
        value_delimiter = ',',
        help_heading = "Target"
    )]
    nodes: Vec<NodeName>,

    /// The etcdha program, in the image or on the hosts, where it is copied if it is missing
    /// [default: etcdha in the image; /usr/bin/etcdha of a package, else /usr/local/bin/etcdha, or
    /// /opt/bin/etcdha where that is read-only]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    binary: Option<String>,

    /// Write the files to this directory of this machine instead of installing them on the
    /// members, or print them with -
    #[arg(
        long = "out",
        alias = "dir",
        env = "ETCDHA_DIR",
        value_name = "DIR",
        help_heading = "Target"
    )]
    dir: Option<PathBuf>,

    /// File with the store's credentials, for systemd: AWS_ACCESS_KEY_ID=… on a line; mode 0600
    #[arg(long, value_name = "FILE", default_value = ENVIRONMENT_FILE, help_heading = "S3 store")]
    environment_file: PathBuf,

    /// Secret in kube-system with the store's credentials, for cronjob: the same variables
    #[arg(long, value_name = "NAME", help_heading = "S3 store")]
    secret: Option<String>,

    /// Where a static pod serves metrics
    #[arg(long, value_name = "ADDRESS", default_value_t = METRICS_LISTEN, help_heading = "Output")]
    metrics_listen: SocketAddr,

    /// The former spelling of --out -
    #[arg(long, hide = true)]
    print: bool,

    /// Longest wait for the first snapshot on each host
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration, help_heading = "Behaviour")]
    wait: Duration,

    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    Systemd,
    Cronjob,
    StaticPod,
}

/// A member's part in a schedule.
#[derive(Clone, Copy)]
struct Member<'a> {
    spec: &'a ClusterSpec,
    share: Option<Share>,
}

impl InstallArgs {
    fn prints(&self) -> bool {
        self.print || self.dir.as_deref().is_some_and(is_stdout)
    }

    fn directory(&self) -> Option<&Path> {
        self.dir.as_deref().filter(|path| !is_stdout(path))
    }

    /// Rejects invalid flags before any host is contacted, and warns about those without effect.
    fn check(&self, output: &Output) -> Result<(), CliError> {
        self.job.cadence()?;
        self.job.args(None)?;
        let kind = self.kind;
        let lacks_credentials = self.job.uses_store() && self.job.store.s3_credentials.is_none();
        if kind == Kind::StaticPod && lacks_credentials {
            return Err(CliError::usage("a static pod can't use a Secret")
                .fix("put the store's credentials into a file: --s3-credentials FILE"));
        }
        if kind == Kind::Cronjob && !self.nodes.is_empty() {
            return Err(
                CliError::usage("--node: a CronJob runs on any control plane node")
                    .fix("leave it out, or use --as systemd"),
            );
        }
        if self.directory().is_some() && !self.nodes.is_empty() {
            return Err(
                CliError::usage("--out writes to this machine, and --node to the members")
                    .fix("leave out one of them"),
            );
        }
        let names_environment = self.environment_file != Path::new(ENVIRONMENT_FILE);
        let names_address = self.metrics_listen != METRICS_LISTEN;
        for (flag, has_no_effect) in [
            ("--image", self.image.is_some() && kind == Kind::Systemd),
            ("--secret", self.secret.is_some() && kind != Kind::Cronjob),
            (
                "--jitter",
                self.job.jitter.is_some() && kind == Kind::Cronjob,
            ),
            (
                "--environment-file",
                names_environment && kind != Kind::Systemd,
            ),
            ("--metrics-listen", names_address && kind != Kind::StaticPod),
        ] {
            if has_no_effect {
                output.warn(format!("{flag} has no effect with this --as"));
            }
        }
        Ok(())
    }

    fn requests(
        &self,
        members: Option<&Members>,
        session: &Session,
    ) -> Result<Vec<InstallRequest>, CliError> {
        let Some(Members { spec, chosen }) = members else {
            return Ok(vec![self.request(operator_node(), None, session)?]);
        };
        let is_shared = chosen.len() > 1 && self.job.uses_store();
        let requests = chosen.iter().enumerate().map(|(index, member)| {
            let share = Share::new(index + 1, chosen.len()).filter(|_| is_shared);
            self.request(spec.node(member), Some(Member { spec, share }), session)
        });
        requests.collect()
    }

    fn request(
        &self,
        node: Node,
        member: Option<Member<'_>>,
        session: &Session,
    ) -> Result<InstallRequest, CliError> {
        let (mut job, is_unit) = (self.job.clone(), self.kind == Kind::Systemd);
        let mut environment_file = absolute(&self.environment_file)?;
        let mut files = HostFiles::new(&node);
        let cluster_file = cluster_source::read(session)?;
        let config = match member {
            Some(Member { spec, .. }) => {
                let environment = is_unit.then_some(&mut environment_file);
                hosts::adapt(&mut job, environment, spec, &mut files)?;
                None
            }
            // A service does not start in the current directory, so pass the path explicitly.
            None if is_unit => cluster_file.as_ref().map(|file| file.path.as_path()),
            None => session.config.as_deref(),
        };
        let HostFiles { copies, digest, .. } = files;
        let mut command = self.command(&node, job.args(config)?, member)?;
        let status_file = self.status_file(&command, digest);
        if let Some(path) = &status_file {
            command.extend(["--status-file".to_owned(), path.display().to_string()]);
        }
        // PrivateTmp=yes gives a unit both; a pod has an emptyDir.
        let temporary: &[&str] = if is_unit {
            &["/tmp", "/var/tmp"]
        } else {
            &["/var/tmp"]
        };
        let mut write = job.write_directories(temporary);
        if !is_unit {
            // For its lock and its records.
            write.push(HOST_STATE.into());
        }
        let spec = cluster_file.as_ref().map(|file| &file.checked.spec);
        let release = spec.and_then(|spec| spec.kubernetes.version.as_ref());
        let file = match self.kind {
            Kind::Systemd => JobFile::Systemd,
            Kind::Cronjob => JobFile::CronJob,
            Kind::StaticPod => JobFile::StaticPod,
        };
        let (cadence, listen) = (job.cadence()?, self.metrics_listen);
        Ok(InstallRequest {
            node,
            file,
            job: SnapshotJob {
                command,
                image: self.image.clone().unwrap_or_default(),
                on_calendar: cadence.on_calendar(),
                cron: cadence.cron(),
                jitter_seconds: job.jitter()?.as_secs(),
                read: job.read_directories(config),
                write,
                write_foreign: job.metrics_directory().into_iter().collect(),
                // On by default since 1.25. An unknown release is assumed to be a maintained one.
                has_time_zone: release.is_none_or(|release| release.at_least(25)),
                environment_file,
                secret: self.secret.clone(),
                metrics: Some((listen.ip().to_string(), listen.port())),
                limits: ResourceList::default(),
            },
            directory: absolute(
                self.directory()
                    .unwrap_or(file.default_directory().as_ref()),
            )?,
            copies,
            status_file,
        })
    }

    fn command(
        &self,
        node: &Node,
        flags: Vec<String>,
        member: Option<Member<'_>>,
    ) -> Result<Vec<String>, CliError> {
        let program = match &self.binary {
            Some(binary) => binary.clone(),
            None if self.kind == Kind::Systemd => {
                program::default_path(node)?.display().to_string()
            }
            None => "etcdha".to_owned(),
        };
        let mut command = vec![program];
        command.extend(["snapshot", "schedule", "run"].map(str::to_owned));
        command.extend(flags);
        if let Some(Member { spec, share }) = member {
            command.extend(["--cluster-name".to_owned(), spec.name.clone()]);
            if let Some(share) = share {
                command.extend(["--share".to_owned(), share.to_string()]);
            }
        }
        if self.kind == Kind::StaticPod {
            command.extend([
                "--metrics-listen".to_owned(),
                self.metrics_listen.to_string(),
            ]);
        } else {
            command.push("--once".to_owned());
        }
        Ok(command)
    }

    /// Returns the path of the status file. `copied` is the digest of the files copied to the host.
    fn status_file(&self, command: &[String], copied: Sha256) -> Option<PathBuf> {
        let mut digest = match self.kind {
            Kind::Cronjob => return None,
            Kind::Systemd => Sha256::default(),
            // A pod reads credentials when it starts, so new ones must change its manifest.
            Kind::StaticPod => copied,
        };
        digest.update(command.join("\0"));
        Some(status_file(&digest.finish()))
    }
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path)
        .map_err(|error| CliError::failed(format!("find {}", path.display())).cause(&error))
}

pub(super) fn run(args: &InstallArgs, session: &Session, output: &Output) -> Outcome {
    args.check(output)?;
    let members = if args.kind == Kind::Cronjob || args.directory().is_some() {
        None
    } else {
        hosts::choose(&args.nodes, session)?
    };
    let requests = args.requests(members.as_ref(), session)?;
    let texts = requests.iter().map(rendered).collect::<Result<Vec<_>, _>>();
    let texts = texts.map_err(|error| CliError::usage(error.to_string()))?;
    if args.prints() {
        let texts: Vec<_> = texts.into_iter().flatten().map(|(_, text)| text).collect();
        output.raw(&texts.join("---\n"))?;
        return Ok(ExitCode::Done);
    }
    let context = Context {
        nodes: requests.iter().map(|it| it.node.clone()).collect(),
        hosts: session.hosts(),
        ..Context::default()
    };
    let mut hosts = Vec::new();
    for (request, texts) in requests.into_iter().zip(texts) {
        let observed = observe(&request).map_err(CliError::from)?;
        hosts.push((request, texts, observed));
    }
    let scope = members.map(|members| Scope::cluster(&members.spec));
    let change = Change {
        plan: plan(&hosts, args.wait).map_err(CliError::refusal)?,
        args: args.change,
        run: &session.run,
        scope: scope.unwrap_or_default().and("snapshot-schedule"),
    };
    match block_on(change.run_and_report(context, output))?? {
        Changed::DryRun => {}
        Changed::Nothing => output.note("It is in place already."),
        Changed::Applied(_) => {
            output.note(
                if args.kind == Kind::Cronjob || args.directory().is_some() {
                    "The files of the schedule are written."
                } else {
                    "The schedule is installed."
                },
            );
            output.note(format!("Next: {}", next_commands(&hosts)));
        }
    }
    Ok(ExitCode::Done)
}
