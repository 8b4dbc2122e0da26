//! `etcdha certs rotate`.

use std::collections::BTreeSet;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use etcdha_clients::etcd::ClusterAccess;
use etcdha_model::request::{CertificateRequest, Key, KeyChoice, KeysRequest, RotateOptions};
use etcdha_planner::commands::cert_lifetime::keys::{Course, older_pods, result};
use etcdha_steps::Plan;
use etcdha_steps::key_rotation::RotationStage;
use etcdha_workflow::cert_lifetime::{self, keys};
use etcdha_workflow::certs::retired;

use super::authority::{connect, observe};
use crate::cli::change::{Change, ChangeResult, Changed, Results, Scope, nothing_to_do};
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::maintenance::{Maintenance, RollingArgs, SnapshotFirst};
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{etcd, secrets};

/// Replace keys, and lock the old ones out
///
/// For keys that have leaked; for an expiry, `certs renew` is enough. Keys that are named together share
/// their restarts. The certificates of a CA get new keys too. At the end, it proves that the old keys
/// are refused. A backup is saved before and after.
///
/// With a KEY or --all, your pods keep running. Without, it finishes the rotation that is under way,
/// and restarts the pods that still have Kubernetes' old CA, within their disruption budgets.
///
/// Applications in pki/clients get new files from a rotation of etcd's CA. It then stops while both CAs
/// are trusted: hand those files over, and run it again.
///
/// If the key of etcd's CA is encrypted, set its passphrase in ETCDHA_CA_PASSPHRASE; the new key gets
/// the same one.
///
/// Examples:
///   $ etcdha certs rotate --all --recipient age1…
///   $ etcdha certs rotate ca service-accounts --keep-old
///
/// Exit codes: 0 done, 1 failed, 3 refused, 4 partly applied, 5 a second run is needed
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RotateArgs {
    /// The keys to replace
    #[arg(value_name = "KEY", value_parser = key_parser())]
    keys: Vec<Key>,

    /// Replace all keys that the cluster has
    #[arg(long, conflicts_with_all = ["keys", "peers"], help_heading = "Behaviour")]
    all: bool,

    /// Replace no key, but put back what kubeadm or a restore has undone since the last rotation
    #[arg(long, conflicts_with_all = ["keys", "all", "peers", "keep_old"], help_heading = "Behaviour")]
    repair: bool,

    #[command(flatten)]
    backups: SnapshotFirst,
    #[command(flatten)]
    common: CommonArgs,
}

impl RotateArgs {
    pub(super) fn for_repair(call: &RepairCall<'_>) -> Result<Self, CliError> {
        Ok(Self {
            repair: true,
            common: CommonArgs {
                rolling: RollingArgs::for_repair(call),
                ..call.defaults()?
            },
            ..call.defaults()?
        })
    }
}

#[derive(Args, Debug)]
struct CommonArgs {
    /// Replace etcd's separate CA for peers, if there is one, instead of its CA for clients
    #[arg(long, help_heading = "Behaviour")]
    peers: bool,

    /// Stop while the old keys are still accepted, so that other clients can follow. A run without it finishes
    #[arg(long, help_heading = "Behaviour")]
    keep_old: bool,

    /// Go on although other clients are connected to etcd, or applications still need their new
    /// files. They may be locked out
    #[arg(long, help_heading = "Behaviour")]
    allow_other_clients: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

impl CommonArgs {
    fn options(&self) -> RotateOptions {
        RotateOptions {
            for_peers: self.peers,
            keep_old: self.keep_old,
            allow_other_clients: self.allow_other_clients,
        }
    }
}

fn key_parser() -> impl TypedValueParser<Value = Key> {
    PossibleValuesParser::new(Key::ALL.map(Key::as_str)).try_map(|name| {
        Key::ALL
            .into_iter()
            .find(|key| key.as_str() == name)
            .ok_or("it is not a key")
    })
}

pub(super) fn run(args: &RotateArgs, session: &Session, output: &Output) -> Outcome {
    let named = BTreeSet::from_iter(args.keys.iter().copied());
    let is_only_etcd = named == [Key::EtcdCa].into();
    if args.common.peers && !is_only_etcd {
        let fix = RotateOptions {
            for_peers: true,
            ..RotateOptions::default()
        };
        return Err(CliError::usage("--peers is only for etcd-ca").fix(format!(
            "run it by itself: {}",
            CertificateRequest::RotateCa(fix)
        )));
    }
    let command = connect(&args.common.rolling, session, output)?;
    let has_masters = command.spec.control_planes().next().is_some();
    if args.repair {
        return repair(&command, &args.common.rolling, session);
    }
    if is_only_etcd || (args.all && !has_masters) {
        return block_on(rotate_etcd_ca(
            command,
            &args.common,
            &args.backups,
            session,
            output,
        ))?;
    }
    if !has_masters {
        let fix = format!("for a plain etcd: {}", CertificateRequest::ROTATE_CA);
        return Err(CliError::usage("the cluster file has no masters of Kubernetes").fix(fix));
    }
    let keys = match (args.all, named.is_empty()) {
        (true, _) => KeyChoice::All,
        (false, true) => KeyChoice::UnderWay,
        (false, false) => KeyChoice::Named(named),
    };
    let request = KeysRequest {
        keys,
        options: args.common.options(),
    };
    block_on(rotate_keys(&command, args, &request, session, output))?
}

fn repair(command: &Maintenance<'_>, args: &RollingArgs, session: &Session) -> Outcome {
    let request = args.request(&command.spec, session);
    let results = Results {
        done: "What the last rotation has left is in place again.",
        unneeded: "nothing of a rotation was undone",
    };
    command.run(results, async {
        keys::plan_repair(&request, &observe(&request.spec)?).await
    })
}

/// Saves a backup with the keys that the cluster has now, if a recipient is known.
async fn back_up(
    backups: &SnapshotFirst,
    command: &Maintenance<'_>,
    access: &ClusterAccess,
    session: &Session,
    output: &Output,
) -> Result<(), CliError> {
    backups.save(&command.spec, access, session, output).await
}

/// Running the command again would replace the keys once more.
fn without_new_backup(error: CliError) -> CliError {
    error.detail(
        "the rotation has succeeded, so don't repeat it; only the backup after it is missing",
    )
}

async fn rotate_keys(
    command: &Maintenance<'_>,
    args: &RotateArgs,
    request: &KeysRequest,
    session: &Session,
    output: &Output,
) -> Outcome {
    let rolling = &args.common.rolling;
    let planning = keys::plan(
        rolling.request(&command.spec, session),
        request,
        secrets::ca_passphrase(),
        command.access.clone(),
    );
    let Some(planned) = command.check(planning).await? else {
        return Box::pin(finish(command, rolling, request, session, output)).await;
    };
    let course = planned.course().clone();
    let scope = Scope::cluster(&command.spec);
    let mut change =
        Change::new(planned.plan.clone(), rolling.common.change, session, scope).shown_by_phase();
    if !change.plan.is_empty() {
        change.plan.notes.push(
            args.backups
                .announcement_of_backups(&command.spec, session)?,
        );
    }
    if course.stages.contains(&RotationStage::Accept) && session.run.interrupted().is_none() {
        change = change.prepared_by(async {
            let saved = back_up(&args.backups, command, &command.access, session, output).await;
            saved.map_err(|error| error.detail("the cluster was not changed"))
        });
    }
    let changed =
        change.run_with_ending(output, async |run, events| planned.apply(run, events).await);
    match Box::pin(changed).await? {
        Changed::DryRun => Ok(ExitCode::Done),
        Changed::Nothing => {
            nothing_to_do("this stage of the rotation is done", output)?;
            Box::pin(report(command, &course, output)).await
        }
        Changed::Applied(finished) => {
            let saved = back_up(&args.backups, command, &finished.result, session, output).await;
            output.emit(&ChangeResult::Applied(&finished.receipt))?;
            let code = Box::pin(report(command, &course, output)).await?;
            output.note(format!("Receipt: {}", finished.receipt.display()));
            saved.map_err(without_new_backup)?;
            Ok(code)
        }
    }
}

/// Does what is left once the keys are retired: the restart of the older pods if no key is named, and
/// the ending of a run that was killed.
async fn finish(
    command: &Maintenance<'_>,
    args: &RollingArgs,
    request: &KeysRequest,
    session: &Session,
    output: &Output,
) -> Outcome {
    let restarts_pods = request.keys == KeyChoice::UnderWay;
    let mut plan = Plan {
        command: session.run.request().command.clone(),
        ..Plan::default()
    };
    if restarts_pods {
        let planned = keys::plan_pod_restarts(&args.request(&command.spec, session)).await;
        plan = planned.map_err(etcd::observe_error)?;
        if plan.is_empty() && session.run.interrupted().is_none() {
            return Err(
                CliError::usage("no key is named, and no rotation is under way")
                    .fix("name the keys, or add --all"),
            );
        }
    }
    let results = Results {
        done: "The old keys are retired.",
        unneeded: "the old keys are retired",
    };
    let code = Box::pin(command.apply(plan, results)).await?;
    if !args.common.change.dry_run {
        warn_of_older_pods(command, restarts_pods, output).await;
    }
    Ok(code)
}

/// The command exits with 5 unless it is proven that there are none.
async fn warn_of_older_pods(command: &Maintenance<'_>, were_restarted: bool, output: &Output) {
    let warning = match Box::pin(retired::older_pods(&command.spec)).await {
        Ok(pods) => older_pods::remaining(&pods, were_restarted),
        Err(error) => Some(etcd::observe_error(error).one_line()),
    };
    if let Some(warning) = warning {
        output.left_work(&warning);
    }
}

/// States the result. A run that has stopped unasked ends with the code for a second run.
async fn report(command: &Maintenance<'_>, course: &Course, output: &Output) -> Outcome {
    let lines = result(course, &command.spec);
    if let Some(first) = lines
        .first()
        .filter(|_| output.quiet && !output.format.is_machine())
    {
        output.raw(&format!("{first}\n"))?;
    }
    lines.iter().for_each(|line| output.note(sanitize(line)));
    if course.retires_ca() {
        warn_of_older_pods(command, course.restarts_pods, output).await;
    }
    if course.leaves_etcd_ca {
        output.warn(format!(
            "etcd still trusts its old CA, whose key is lost. To finish that: {}",
            CertificateRequest::ROTATE_CA
        ));
    }
    Ok(
        if (course.keeps_old && !course.options.keep_old)
            || course.awaits_publication
            || course.leaves_etcd_ca
        {
            command.end_with_problems()
        } else {
            ExitCode::Done
        },
    )
}

async fn rotate_etcd_ca(
    command: Maintenance<'_>,
    args: &CommonArgs,
    backups: &SnapshotFirst,
    session: &Session,
    output: &Output,
) -> Outcome {
    let request = args.rolling.request(&command.spec, session);
    let planning = async {
        let (found, passphrase) = (observe(&request.spec)?, secrets::ca_passphrase());
        let passphrase = passphrase.as_deref().map(String::as_str);
        cert_lifetime::rotate(
            &request,
            &found,
            args.options(),
            passphrase,
            &command.access,
        )
        .await
    };
    let (planned, access) = Box::pin(planning).await.map_err(etcd::observe_error)?;
    let context = etcdha_engine::Context {
        access: Some(access.clone()),
        ..command.spec.context_for(&planned.plan)
    };
    let flags = args.rolling.common.change;
    let mut change = Change::new(planned.plan, flags, session, Scope::cluster(&command.spec));
    if !change.plan.is_empty() {
        change
            .plan
            .notes
            .push(backups.announcement_of_backups(&command.spec, session)?);
        if planned.is_beginning {
            change = change.prepared_by(async {
                let saved = back_up(backups, &command, &command.access, session, output).await;
                saved.map_err(|error| error.detail("the cluster was not changed"))
            });
        }
    }
    let done = match (planned.is_last, planned.is_for_peers) {
        (true, false) => "The CA is replaced, and the members no longer trust the old one.",
        (true, true) => {
            "The CA for peers is replaced, and the members no longer trust the old one."
        }
        (false, false) => "The members have certificates of the new CA.",
        (false, true) => "The members have certificates of the new CA for peers.",
    };
    let results = Results {
        done,
        unneeded: "the new CA is in place",
    };
    let changed = Box::pin(change.run_and_report(context, results, output)).await?;
    if let Changed::Applied(_) = &changed {
        let saved = back_up(backups, &command, &access, session, output).await;
        saved.map_err(without_new_backup)?;
    }
    for sentence in planned.handovers.iter().filter(|_| !flags.dry_run) {
        output.note(sanitize(sentence));
    }
    if planned.is_last || flags.dry_run {
        return Ok(ExitCode::Done);
    }
    output.warn(format!(
        "the old CA is still trusted. When all other clients have the new one: {}",
        CertificateRequest::ROTATE_CA
    ));
    session.run.succeeded();
    Ok(if args.keep_old {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
