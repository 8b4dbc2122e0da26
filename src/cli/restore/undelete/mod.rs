//! `etcdha restore --only`.

mod moment;

use std::sync::Arc;

use clap::Args;
use etcdha_clients::etcd::ClusterAccess;
use etcdha_engine::{Context, Undeletion};
use etcdha_formats::snapshot::segments::KeySelector;
use etcdha_formats::snapshot::undelete::{Selected, Selection, keys_at};
use etcdha_host::locked;
use etcdha_model::counted;
use etcdha_planner::commands::restore::undelete::{Planned, Undelete, refusals};
use etcdha_workflow::Cluster;
use etcdha_workflow::undelete::{Earlier, Kubernetes, UndeleteError, prepare, unmet};

use self::moment::{Chosen, Search};
use super::RestoreClusterArgs;
use crate::cli::change::{Change, Changed, Results, Scope};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::{Output, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::snapshot::rescue::{self, Histories};
use crate::cli::snapshot::source::open_best_files;
use crate::cli::{cluster_source, etcd};

/// The most problems that are listed at the end.
const MAX_PROBLEMS: usize = 20;

#[derive(Args, Debug)]
#[command(next_help_heading = "After a wrong deletion")]
pub(super) struct UndeleteArgs {
    /// Bring back only this, and stop nothing: namespace/NAME, KIND/NAME, or a prefix of keys
    #[arg(
        long,
        value_name = "WHAT",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = [
            "files_only", "files_from", "replace_running", "without", "member", "new_keys",
            "bump_revision", "before_delete", "before_empty_start", "from_other_cluster",
        ]
    )]
    pub(super) only: Option<String>,

    /// The namespace of KIND/NAME [default: default]
    #[arg(short, long, value_name = "NAME", requires = "only")]
    namespace: Option<String>,

    /// Also give the keys or objects that exist their earlier version
    #[arg(long, requires = "only")]
    replace: bool,
}

pub(super) fn run(
    only: &str,
    args: &RestoreClusterArgs,
    session: &Session,
    output: &Output,
) -> Outcome {
    let (common, flags) = (&args.common, &args.undelete);
    let spec = cluster_source::load_optional(session)?;
    let access = etcd::access(&args.etcd, spec.as_ref())?;
    let histories = save_history(spec.as_ref(), &access, args, session, output)?;
    let mut kubernetes = match &spec {
        Some(spec) => block_on(Kubernetes::find(
            spec,
            args.kubeconfig.as_deref(),
            access.timeout,
        ))??,
        None => None,
    };
    for why in kubernetes.iter().flat_map(|it| &it.unread) {
        output.warn(sanitize(&format!("encryption keys may be missing: {why}")));
    }
    let selection = selection(only, flags.namespace.as_deref(), kubernetes.as_ref())?;
    let search = Search {
        args: &common.source,
        selection: &selection,
        kubernetes: kubernetes.as_ref(),
        skips_hash_check: common.skip_hash_check,
        session,
        output,
    };
    let chosen = search.choose(&histories)?;
    if let Some((kubernetes, backups)) = kubernetes.as_mut().zip(chosen.backups.as_ref()) {
        // Most backups need only the masters' keys. A value that lacks its key is named in the plan.
        match open_best_files(backups, &chosen.source, output) {
            Ok(files) => files.iter().for_each(|files| kubernetes.add_keys_of(files)),
            Err(error) => tracing::info!("{}", error.into_cli_error().one_line()),
        }
    }
    let request = Undelete {
        what: selection.to_string(),
        source: chosen.describe(),
        replaces: flags.replace,
        wait_seconds: args.wait.as_secs(),
    };
    let earlier = earlier(&chosen, &selection)?;
    let prepared = block_on(Box::pin(prepare(
        &request,
        earlier,
        &access,
        kubernetes.as_ref(),
    )))?;
    let (mut planned, work) = prepared.map_err(prepare_error)?;
    let work = Arc::new(work);
    let context = Context {
        access: Some(access),
        hosts: session.hosts(),
        undeletion: Some(Arc::clone(&work)),
        ..Context::default()
    };
    let scope = spec
        .as_ref()
        .map_or_else(|| Scope::local("restore-only"), |it| Scope::cluster(it));
    let plan = std::mem::take(&mut planned.plan);
    let change = Change::new(plan, common.change, session, scope).without_ending();
    let changed = block_on(change.run(context, output))??;
    if let (Changed::Applied(_) | Changed::Nothing, Some(kubernetes)) = (&changed, &kubernetes) {
        await_workloads(&planned, kubernetes, &work, args, output)?;
    }
    report(&changed, &request.what, planned.lost, &work, output)
}

/// Saves etcd's history if it is going to be searched. Before a replacement it is saved in any case,
/// because that destroys the present values.
fn save_history(
    spec: Option<&Cluster>,
    access: &ClusterAccess,
    args: &RestoreClusterArgs,
    session: &Session,
    output: &Output,
) -> Result<Histories, CliError> {
    let (source, replaces) = (&args.common.source, args.undelete.replace);
    rescue::remove_expired(source, session)?;
    if !moment::searches_history(source) {
        // Nothing else is removed then, because the operator may have named an earlier run's snapshot.
        if replaces {
            rescue::save(spec, access, session, output)?;
        }
        return Ok(Histories::default());
    }
    let new = match rescue::save(spec, access, session, output) {
        Ok(new) => Some(new),
        Err(error) if replaces || error.exit_code() != ExitCode::Failed => return Err(error),
        Err(error) => {
            let why = error.one_line();
            output.warn(sanitize(&format!(
                "etcd's present history is not searched: {why}"
            )));
            None
        }
    };
    rescue::list(new, access, source, session)
}

fn selection(
    only: &str,
    namespace: Option<&str>,
    kubernetes: Option<&Kubernetes>,
) -> Result<Selection, CliError> {
    let named = only.split_once('/').filter(|(kind, _)| !kind.is_empty());
    let selected = match kubernetes.zip(named) {
        Some((kubernetes, (kind, name))) => object(kind, name, namespace, kubernetes)?,
        None if kubernetes.is_some() && !only.starts_with('/') => {
            let error =
                CliError::usage("--only names nothing that can be brought back").found(only);
            return Err(error.expected("namespace/NAME, KIND/NAME, or a prefix that begins with /"));
        }
        None => Selected::Prefix(only.to_owned()),
    };
    let has_namespace =
        matches!(&selected, Selected::Object { resource, .. } if resource.is_namespaced);
    if namespace.is_some() && !has_namespace {
        let what = format!("--namespace: {only} is no object in a namespace of this cluster");
        return Err(CliError::usage(what).fix("leave the flag out"));
    }
    Ok(Selection {
        selected,
        root: kubernetes.map(|it| it.root.clone()),
    })
}

fn object(
    kind: &str,
    name: &str,
    namespace: Option<&str>,
    kubernetes: &Kubernetes,
) -> Result<Selected, CliError> {
    if name.is_empty() || name.contains('/') {
        let error =
            CliError::usage("--only needs one name after the kind").found(format!("{kind}/{name}"));
        return Err(error.expected("KIND/NAME, with the namespace in -n"));
    }
    let Some(resource) = block_on(kubernetes.resource(kind))?? else {
        let error = CliError::usage(format!("--only: the cluster has no resource {kind}"));
        return Err(
            error.fix("kubectl api-resources lists them; apply a lost definition again first")
        );
    };
    if resource.api_version == "v1" && resource.kind == "Namespace" {
        return Ok(Selected::Namespace(name.to_owned()));
    }
    let namespace = resource
        .is_namespaced
        .then(|| namespace.unwrap_or("default"));
    Ok(Selected::Object {
        resource,
        namespace: namespace.unwrap_or_default().to_owned(),
        name: name.to_owned(),
    })
}

impl Chosen {
    fn describe(&self) -> String {
        match (self.source.moment, &self.backups) {
            (Some(chosen), _) => chosen.moment.to_string(),
            (None, Some(_)) => format!(
                "revision {} of {}",
                self.revision,
                self.source.location.name()
            ),
            (None, None) => match &self.source.record {
                Some(record) => format!(
                    "revision {} of etcd's history at {:.0}",
                    self.revision, record.taken_at
                ),
                None => format!("revision {} of etcd's history", self.revision),
            },
        }
    }
}

fn earlier<'a>(chosen: &Chosen, selection: &'a Selection) -> Result<Earlier<'a>, CliError> {
    let keys = moment::read(&chosen.source, |image| {
        keys_at(image, chosen.revision, selection)
    })?;
    let Some(keys) = keys else {
        return Err(CliError::refusal(refusals::too_many_keys(selection)));
    };
    if !keys.iter().any(|stored| selection.names(&stored.key)) {
        return Err(CliError::refusal(refusals::no_key(
            selection,
            &chosen.describe(),
        )));
    }
    Ok(Earlier {
        snapshot: Arc::clone(&chosen.source.file),
        selection,
        keys,
    })
}

fn prepare_error(error: UndeleteError) -> CliError {
    match error {
        UndeleteError::Refused(refusal) => CliError::refusal(refusal),
        UndeleteError::Etcd(error) => etcd::cluster_error(&error),
        error => error.into(),
    }
}

fn await_workloads(
    planned: &Planned,
    kubernetes: &Kubernetes,
    work: &Undeletion,
    args: &RestoreClusterArgs,
    output: &Output,
) -> Result<(), CliError> {
    let mut expected = planned.expectations.clone();
    expected.retain(|it| {
        !locked(&work.failures)
            .iter()
            .any(|(what, _)| *what == it.id.to_string())
    });
    if expected.is_empty() {
        return Ok(());
    }
    let progress = output.progress("wait until the claims are bound and the pods are ready");
    let unmet = block_on(unmet(&expected, kubernetes, args.wait))?;
    if unmet.is_empty() {
        progress.done();
    } else {
        progress.failed();
    }
    locked(&work.failures).extend(unmet);
    Ok(())
}

/// `lost` counts what the plan has named as unable to come back.
fn report(
    changed: &Changed,
    what: &str,
    lost: usize,
    work: &Undeletion,
    output: &Output,
) -> Outcome {
    let failures = locked(&work.failures);
    for (what, why) in failures.iter().take(MAX_PROBLEMS) {
        output.warn(sanitize(&format!("{what}: {why}")));
    }
    let problems = counted(lost + failures.len(), "problem");
    let (done, unneeded) = if lost == 0 && failures.is_empty() {
        (
            format!("{what} is back."),
            "nothing has to come back".to_owned(),
        )
    } else {
        (
            format!("{what} is back in part, with {problems} that the lines above name."),
            format!("no step would help with the {problems} that the lines above name"),
        )
    };
    let results = Results {
        done: &sanitize(&done),
        unneeded: &unneeded,
    };
    results.report(changed, output)?;
    let is_whole = matches!(changed, Changed::DryRun) || (lost == 0 && failures.is_empty());
    Ok(if is_whole {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}

/// Tells an operator who has asked for a whole restore after a deletion of the way that loses nothing.
pub(super) fn suggest(deleted: &KeySelector, output: &Output) {
    output.warn(sanitize(&format!(
        "this takes the whole cluster back. To bring back only {deleted}, and keep all later writes, \
         replace --before-delete by --only, and leave --replace-running out"
    )));
}
