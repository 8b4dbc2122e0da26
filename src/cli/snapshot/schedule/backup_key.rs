//! `snapshot schedule install --backup-key`: makes a key, and declares backups that are encrypted for it.

use std::path::Path;

use clap::Parser;
use etcdha_inventory::node_setup::JobHost;
use etcdha_model::systemd::{Service, Specifiers, Unit};
use etcdha_model::{BackupSpec, KeepSpec, StoreSpec, file_text};
use etcdha_planner::commands::schedule::{FOLLOWER, JobFile, POD, SERVICE};
use etcdha_workflow::config::file::{ClusterFile, parse_cluster_file};
use etcdha_workflow::snapshot::schedule::{Declaration, declare_encrypted, find_installed};

use super::run::RunArgs;
use crate::cli::error::CliError;
use crate::cli::session::Session;
use crate::cli::snapshot::keygen::KeyFile;
use crate::cli::{cluster_source, etcd};

/// The key, and the cluster file that names its recipient. Neither is written yet.
pub(super) struct KeySetup {
    pub(super) key: KeyFile,
    pub(super) declaration: Declaration,
    pub(super) file: ClusterFile,
    /// What the plan has to say.
    pub(super) notes: Vec<String>,
}

#[derive(Parser)]
struct InstalledCommand {
    #[command(flatten)]
    run: RunArgs,
}

impl KeySetup {
    /// A schedule that was installed with flags is declared with its settings, so that its backups stay
    /// where they are.
    pub(super) fn plan(key_path: &Path, session: &Session) -> Result<Self, CliError> {
        let before = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
        let key = KeyFile::plan(&std::path::absolute(key_path)?)?;
        let spec = cluster_source::connect(before.checked.spec, session);
        let (mut installed, mut notes) = (None, vec![key.advice()]);
        let servers = spec.all_but_workers().filter(|_| spec.backup.is_none());
        for member in servers {
            let Some(schedule) = installed_schedule(&find_installed(&spec.node(member))?)? else {
                continue;
            };
            installed.get_or_insert(schedule);
            if !spec.backup_hosts().contains(&member) {
                notes.push(format!(
                    "{} keeps the schedule that it has, because declared backups run on the masters.",
                    member.name
                ));
            }
        }
        if installed.is_some()
            || spec
                .backup
                .as_ref()
                .is_some_and(|it| it.recipients.is_empty())
        {
            notes.push("Earlier snapshots stay unencrypted until they are deleted.".to_owned());
        }
        let path = std::path::absolute(&before.path)?;
        let declaration =
            declare_encrypted(&path, &key.recipient(), installed).map_err(etcd::observe_error)?;
        let file = parse_cluster_file(&before.path, declaration.text.as_bytes());
        Ok(Self {
            file: file.map_err(cluster_source::file_error)?,
            key,
            declaration,
            notes,
        })
    }
}

/// Returns the settings of a host's timer as a section of the cluster file.
fn installed_schedule(host: &JobHost) -> Result<Option<BackupSpec>, CliError> {
    let contents = |kind: JobFile, name: &str| {
        host.services
            .contents(&Path::new(kind.default_directory()).join(name))
    };
    let by_flags = "install it again with its flags, and add --recipient";
    if contents(JobFile::StaticPod, POD).is_some() {
        let what = format!(
            "{} has a schedule in a static pod, which can't be declared",
            host.name
        );
        return Err(CliError::usage(what).fix(by_flags));
    }
    let Some(unit) = contents(JobFile::Systemd, SERVICE) else {
        return Ok(None);
    };
    let unit = Unit::parse([&*file_text(unit)]);
    let command = Service::of(&unit, &Specifiers::default()).command();
    // The word `run` takes the place of the program's name.
    let parsed = InstalledCommand::try_parse_from(command.iter().skip_while(|word| *word != "run"));
    let unreadable = || {
        CliError::usage(format!(
            "{SERVICE} on {} has settings that can't be declared",
            host.name
        ))
        .fix(by_flags)
    };
    let job = parsed.map_err(|_| unreadable())?.run.job;
    let settings = job.settings(job.place.clone())?;
    if !settings.encoding.recipients.is_empty() {
        let what = format!("the schedule on {} has a recipient already", host.name);
        return Err(CliError::usage(what).fix("declare backup: with it in the cluster file"));
    }
    let rules = settings.retention;
    let keep = KeepSpec {
        last: rules.last,
        hourly: rules.hourly,
        daily: rules.daily,
        weekly: rules.weekly,
    };
    let every = format!("{}m", settings.every.as_secs() / 60);
    Ok(Some(BackupSpec {
        copies: settings.copies,
        every: every.parse().map_err(|_| unreadable())?,
        at: settings.at,
        keep: if rules.is_empty() {
            KeepSpec::USUAL
        } else {
            keep
        },
        compress: settings.encoding.compression,
        continuous: contents(JobFile::Systemd, FOLLOWER).is_some(),
        // The variables of this shell are not the job's.
        store: StoreSpec {
            endpoint: job.store.s3_endpoint.clone(),
            region: job.store.s3_region.clone(),
            ..settings.store
        },
        scratch: settings.scratch,
        metrics_file: settings.metrics_file,
        ..BackupSpec::new(settings.place)
    }))
}
