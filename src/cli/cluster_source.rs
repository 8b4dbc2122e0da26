//! Loads a command's cluster from the cluster file, from flags, or from both.

use std::path::{Path, PathBuf};

use etcdha_model::{
    ClusterSpec, Diagnostic, NodeName, PkiSpec, Severity, SpecError, is_ssh_destination,
};
use etcdha_workflow::config::file::{
    ClusterFile, ClusterFileError, DEFAULT_PATHS, load_cluster_file,
};
use etcdha_workflow::ssh::{self, ConnectReport, SshError, SshOptions};

use super::args::GlobalArgs;
use super::change::record_remote_baseline;
use super::cluster_args::{CaArgs, ClusterArgs};
use super::error::CliError;
use super::output::{Output, sanitize};

/// Reads the cluster file, if any, and connects to its `ssh:` hosts.
///
/// # Errors
/// As [`load_optional_offline`].
pub(super) fn load_optional(global: &GlobalArgs) -> Result<Option<ClusterSpec>, CliError> {
    let mut spec = load_optional_offline(global)?;
    if let Some(spec) = &mut spec {
        connect_ssh_hosts(spec, global);
    }
    Ok(spec)
}

/// Connects to the `ssh:` hosts. An unreachable host is only a warning here; a command that needs
/// it is refused later.
fn connect_ssh_hosts(spec: &mut ClusterSpec, global: &GlobalArgs) {
    let output = Output::new(global.output, global.quiet, global.color);
    let report = ssh::connect(spec, &build_ssh_options(spec.ssh.command.clone(), global));
    report_uploads(&report, &output);
    for (host, error) in report.failed {
        output.warn(format!("{host}: {}", sanitize(&error.to_string())));
    }
    record_remote_baseline();
}

/// Reads the cluster file, if any, without connecting to a host.
///
/// # Errors
/// The file named with `--config` is missing, or the file is invalid. Exit 2.
pub(super) fn load_optional_offline(global: &GlobalArgs) -> Result<Option<ClusterSpec>, CliError> {
    let file = read(global)?;
    Ok(file.map(|file| file.checked.spec))
}

/// Connects to an ssh destination and returns its root directory.
///
/// # Errors
/// An invalid name (exit 2), or an unreachable host.
pub(super) fn connect_host(name: &str, global: &GlobalArgs) -> Result<PathBuf, CliError> {
    if !is_ssh_destination(name) {
        return Err(
            CliError::usage(format!("{name:?} is not a valid host name"))
                .expected("a name that ssh knows, or USER@ADDRESS"),
        );
    }
    Ok(connect_hosts(&[name.to_owned()], global)?.swap_remove(0))
}

/// Connects to ssh destinations and returns their root directories, in the same order.
///
/// # Errors
/// Lists every unreachable host.
pub(super) fn connect_hosts(
    names: &[String],
    global: &GlobalArgs,
) -> Result<Vec<PathBuf>, CliError> {
    let (roots, report) = ssh::connect_named(names, &ssh_options(global));
    report_uploads(
        &report,
        &Output::new(global.output, global.quiet, global.color),
    );
    let failed = report.failed.into_iter().map(|(_, error)| ssh_error(error));
    CliError::all(failed).map_or(Ok(roots), Err)
}

fn report_uploads(report: &ConnectReport, output: &Output) {
    for (host, dir) in &report.uploaded {
        output.note(format!(
            "{host}: copied etcdha to {}; `etcdha node clean` removes it",
            sanitize(dir)
        ));
    }
}

/// Returns the ssh options from the cluster file, if any, and from flags.
pub(super) fn ssh_options(global: &GlobalArgs) -> SshOptions {
    let spec = load_optional_offline(global).ok().flatten();
    build_ssh_options(spec.and_then(|spec| spec.ssh.command), global)
}

fn build_ssh_options(command: Option<String>, global: &GlobalArgs) -> SshOptions {
    SshOptions {
        command,
        timeout: global.ssh_timeout,
        accept_new: global.accept_new,
    }
}

/// Converts an ssh error, adding its fix.
pub(super) fn ssh_error(error: SshError) -> CliError {
    let fix = error.fix();
    CliError::from(error).fix(fix)
}

/// Loads the cluster for a command that requires one: from the file, from flags, or from both.
///
/// # Errors
/// As [`load_optional`]. Also conflicting flags, or neither a file nor `--member`. Exit 2.
pub(super) fn load(global: &GlobalArgs, args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    let mut spec = load_offline(global, args)?;
    connect_ssh_hosts(&mut spec, global);
    Ok(spec)
}

/// Like [`load`], but does not connect to any host.
///
/// # Errors
/// As [`load_optional_offline`] and [`load`].
pub(super) fn load_offline(
    global: &GlobalArgs,
    args: &ClusterArgs,
) -> Result<ClusterSpec, CliError> {
    or_flags(load_optional_offline(global)?, args)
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

/// Applies flags to a cluster that was read from a file.
///
/// # Errors
/// Conflicting flags. Exit 2.
pub(super) fn with_flags(spec: ClusterSpec, args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    checked(args.apply_to(spec))
}

/// Builds the cluster from flags alone, ignoring any file.
///
/// # Errors
/// Conflicting flags. Exit 2.
pub(super) fn from_flags(args: &ClusterArgs) -> Result<ClusterSpec, CliError> {
    checked(args.to_spec())
}

fn checked(spec: Result<ClusterSpec, String>) -> Result<ClusterSpec, CliError> {
    let checked = spec.map_err(CliError::usage)?.checked();
    checked
        .map(|checked| checked.spec)
        .map_err(|error| spec_error(None, &error))
}

/// Loads only the PKI settings, for commands that need no members. Flags override the cluster file,
/// if any.
///
/// # Errors
/// As [`load_optional`].
pub(super) fn load_pki(global: &GlobalArgs, args: &CaArgs) -> Result<PkiSpec, CliError> {
    let mut pki = load_optional(global)?
        .map(|spec| spec.pki)
        .unwrap_or_default();
    args.apply_to(&mut pki);
    Ok(pki)
}

/// Reads the cluster file, if any, without applying flags.
pub(super) fn read(global: &GlobalArgs) -> Result<Option<ClusterFile>, CliError> {
    load_cluster_file(global.config.as_deref()).map_err(file_error)
}

/// The error for when neither `./etcdha.yaml` nor `/etc/etcdha/etcdha.yaml` exists.
pub(super) fn no_file() -> CliError {
    CliError::usage("there is no cluster file")
        .detail(format!("looked for {}", DEFAULT_PATHS.join(" and ")))
        .fix("write one: etcdha init --from-host, or etcdha init --member m1=10.0.0.11")
}

/// Fails unless all of these nodes are in the cluster file.
pub(super) fn ensure_known_nodes(nodes: &[NodeName], spec: &ClusterSpec) -> Result<(), CliError> {
    let Some(unknown) = nodes.iter().find(|name| spec.member(name).is_none()) else {
        return Ok(());
    };
    let known: Vec<_> = spec.members.iter().map(|it| it.name.to_string()).collect();
    Err(
        CliError::usage(format!("{unknown} is not in the cluster file"))
            .expected(format!("one of {}", known.join(", "))),
    )
}

/// Converts the error of an unusable cluster file.
pub(super) fn file_error(error: ClusterFileError) -> CliError {
    match &error {
        ClusterFileError::Invalid { path, error } => spec_error(Some(path), error),
        ClusterFileError::Unreadable(_) => CliError::from(error),
        ClusterFileError::Missing { .. } => {
            CliError::usage(error.to_string()).fix("write it: etcdha init")
        }
        ClusterFileError::NotText { .. } => CliError::usage(error.to_string()),
    }
}

/// Combines all validation errors of a declaration into one error.
pub(super) fn spec_error(path: Option<&Path>, error: &SpecError) -> CliError {
    let diagnostics = error.mistakes.iter();
    let errors = diagnostics.filter(|diagnostic| diagnostic.severity == Severity::Error);
    CliError::all(errors.map(|diagnostic| diagnostic_error(path, diagnostic)))
        .unwrap_or_else(|| CliError::usage(error.to_string()))
}

/// Formats a diagnostic as `etcdha.yaml:14:17: …` with an excerpt of the file.
pub(super) fn diagnostic_error(path: Option<&Path>, diagnostic: &Diagnostic) -> CliError {
    let what = match path {
        Some(path) if diagnostic.position.is_some() => format!("{}:{diagnostic}", path.display()),
        Some(path) => format!("{}: {diagnostic}", path.display()),
        None => diagnostic.to_string(),
    };
    let error = match diagnostic.severity {
        Severity::Error => CliError::usage(what),
        Severity::Warning | Severity::Info => CliError::warning(what),
    };
    let mut error = error.excerpt(diagnostic.excerpt.iter().cloned());
    if let Some(values) = &diagnostic.expected {
        error = error.expected(values);
    }
    if let Some(advice) = &diagnostic.fix {
        error = error.fix(advice);
    }
    error
}
