//! Where a command's cluster comes from: the cluster file, flags in its place, or flags over it.

use std::path::{Path, PathBuf};

use crate::model::{
    ClusterSpec, Mistake, NodeName, PkiSpec, Severity, SpecError, is_ssh_destination,
};
use crate::ops::cluster_file::{ClusterFile, ClusterFileError, PLACES, load_cluster_file};
use crate::ops::ssh_hosts::{self, SshError, Tried, Wish};

use super::args::GlobalArgs;
use super::change::look_begins_there;
use super::cluster_args::{CaArgs, ClusterArgs};
use super::error::CliError;
use super::output::{Output, clean};

/// Reads the cluster file if there is one, and reaches the hosts that it wants reached by ssh.
///
/// # Errors
/// As [`declared`].
pub(super) fn load_if_there(global: &GlobalArgs) -> Result<Option<ClusterSpec>, CliError> {
    let mut spec = declared(global)?;
    if let Some(spec) = &mut spec {
        reach(spec, global);
    }
    Ok(spec)
}

/// Reaches the hosts that the file wants reached by ssh. Who needs one that can't be reached is refused later.
fn reach(spec: &mut ClusterSpec, global: &GlobalArgs) {
    let output = Output::new(global.output, global.quiet, global.color);
    let tried = ssh_hosts::reach(spec, &wish(spec.ssh.command.clone(), global));
    tell_of_copies(&tried, &output);
    for (host, error) in tried.failed {
        output.warn(format!("{host}: {}", clean(&error.to_string())));
    }
    look_begins_there();
}

/// Reads the cluster file if there is one, for those who look at no host.
///
/// # Errors
/// A file that was named with `--config` and is missing, and every mistake of a file. Exit 2.
pub(super) fn declared(global: &GlobalArgs) -> Result<Option<ClusterSpec>, CliError> {
    let file = read(global)?;
    Ok(file.map(|file| file.checked.spec))
}

/// The root directory of a host that ssh knows by this name.
///
/// # Errors
/// No such name: exit 2. A host that can't be reached.
pub(super) fn reach_host(name: &str, global: &GlobalArgs) -> Result<PathBuf, CliError> {
    if !is_ssh_destination(name) {
        return Err(CliError::usage(format!("{name:?} is no name of a host"))
            .expected("a name that ssh knows, or USER@ADDRESS"));
    }
    Ok(reach_hosts(&[name.to_owned()], global)?.swap_remove(0))
}

/// The root directories of hosts that ssh knows by these names, in their order.
///
/// # Errors
/// Every host that can't be reached.
pub(super) fn reach_hosts(names: &[String], global: &GlobalArgs) -> Result<Vec<PathBuf>, CliError> {
    let (roots, tried) = ssh_hosts::reach_named(names, &ssh_wish(global));
    tell_of_copies(
        &tried,
        &Output::new(global.output, global.quiet, global.color),
    );
    let failed = tried.failed.into_iter().map(|(_, error)| ssh_error(error));
    CliError::all(failed).map_or(Ok(roots), Err)
}

fn tell_of_copies(tried: &Tried, output: &Output) {
    for (host, dir) in &tried.brought {
        output.note(format!(
            "{host}: copied etcdha to {}; `etcdha node clean` removes it",
            clean(dir)
        ));
    }
}

/// What the operator has said about `ssh`, in the cluster file if there is one, and by flags.
pub(super) fn ssh_wish(global: &GlobalArgs) -> Wish {
    let spec = declared(global).ok().flatten();
    wish(spec.and_then(|spec| spec.ssh.command), global)
}

fn wish(command: Option<String>, global: &GlobalArgs) -> Wish {
    Wish {
        command,
        timeout: global.ssh_timeout,
        accept_new: global.accept_new,
    }
}

/// Why hosts can't be reached, and what to do about it.
pub(super) fn ssh_error(error: SshError) -> CliError {
    let fix = error.fix();
    CliError::from(error).fix(fix)
}

/// The cluster of a command that needs one: the file, flags alone, or flags over the file.
///
/// # Errors
/// As [`load_if_there`]; and flags that do not fit, or neither file nor members. Exit 2.
pub(super) fn load(global: &GlobalArgs, args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    let mut spec = load_declared(global, args)?;
    reach(&mut spec, global);
    Ok(spec)
}

/// As [`load`], for those who look at no host.
///
/// # Errors
/// As [`declared`], and as [`load`].
pub(super) fn load_declared(
    global: &GlobalArgs,
    args: &ClusterArgs,
) -> Result<ClusterSpec, CliError> {
    or_flags(declared(global)?, args)
}

fn or_flags(file: Option<ClusterSpec>, args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    match file {
        Some(spec) => with_flags(spec, args),
        None if args.member.is_empty() => {
            Err(no_file().fix("or name the nodes: --member m1=10.0.0.11 --member …"))
        }
        None => from_flags(args),
    }
}

/// The cluster of a file that was read, and flags over it.
///
/// # Errors
/// Flags that do not fit. Exit 2.
pub(super) fn with_flags(spec: ClusterSpec, args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    checked(args.over(spec))
}

/// The cluster that flags alone describe, whatever a file says.
///
/// # Errors
/// Flags that do not fit. Exit 2.
pub(super) fn from_flags(args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    checked(args.alone())
}

fn checked(spec: Result<ClusterSpec, String>) -> Result<ClusterSpec, CliError> {
    let checked = spec.map_err(CliError::usage)?.checked();
    checked
        .map(|checked| checked.spec)
        .map_err(|error| spec_error(None, &error))
}

/// The certificates' part of a cluster, for commands that need no members: of the file if there is
/// one, and flags over it.
///
/// # Errors
/// As [`load_if_there`].
pub(super) fn load_pki(global: &GlobalArgs, args: &CaArgs) -> Result<PkiSpec, CliError> {
    let mut pki = load_if_there(global)?
        .map(|spec| spec.pki)
        .unwrap_or_default();
    args.over(&mut pki);
    Ok(pki)
}

/// The cluster file as it is written, if there is one.
pub(super) fn read(global: &GlobalArgs) -> Result<Option<ClusterFile>, CliError> {
    load_cluster_file(global.config.as_deref()).map_err(file_error)
}

/// Neither `./etcdha.yaml` nor `/etc/etcdha/etcdha.yaml` is there.
pub(super) fn no_file() -> CliError {
    CliError::usage("there is no cluster file")
        .detail(format!("looked for {}", PLACES.join(" and ")))
        .fix("write one: etcdha init --from-host, or etcdha init --member m1=10.0.0.11")
}

/// Demands that the cluster file has these nodes.
pub(super) fn demand_known(nodes: &[NodeName], spec: &ClusterSpec) -> Result<(), CliError> {
    let Some(unknown) = nodes.iter().find(|name| spec.member(name).is_none()) else {
        return Ok(());
    };
    let known: Vec<_> = spec.members.iter().map(|it| it.name.to_string()).collect();
    Err(
        CliError::usage(format!("{unknown} is not in the cluster file"))
            .expected(format!("one of {}", known.join(", "))),
    )
}

/// Tells why a cluster file is of no use.
pub(super) fn file_error(error: ClusterFileError) -> CliError {
    match &error {
        ClusterFileError::Mistakes { path, error } => spec_error(Some(path), error),
        ClusterFileError::Unreadable(_) => CliError::from(error),
        ClusterFileError::Missing { .. } => {
            CliError::usage(error.to_string()).fix("write it: etcdha init")
        }
        ClusterFileError::NoText { .. } => CliError::usage(error.to_string()),
    }
}

/// Shows every error of a declaration, one after the other.
pub(super) fn spec_error(path: Option<&Path>, error: &SpecError) -> CliError {
    let mistakes = error.mistakes.iter();
    let errors = mistakes.filter(|mistake| mistake.severity == Severity::Error);
    CliError::all(errors.map(|mistake| mistake_error(path, mistake)))
        .unwrap_or_else(|| CliError::usage(error.to_string()))
}

/// One mistake as `etcdha.yaml:14:17: …` with its lines.
pub(super) fn mistake_error(path: Option<&Path>, mistake: &Mistake) -> CliError {
    let what = match path {
        Some(path) if mistake.position.is_some() => format!("{}:{mistake}", path.display()),
        Some(path) => format!("{}: {mistake}", path.display()),
        None => mistake.to_string(),
    };
    let error = match mistake.severity {
        Severity::Error => CliError::usage(what),
        Severity::Warning => CliError::warning(what),
    };
    let mut error = error.excerpt(mistake.excerpt.iter().cloned());
    if let Some(values) = &mistake.expected {
        error = error.expected(values);
    }
    if let Some(advice) = &mistake.fix {
        error = error.fix(advice);
    }
    error
}
