//! Loads a command's cluster from the cluster file, from flags, or from both.

use std::path::Path;
use std::sync::Once;

use etcdha_clients::etcd::observe_settled;
use etcdha_host::{Host, Hosts, parallel_map};
use etcdha_inventory::applied::AppliedState;
use etcdha_model::request::SetupRequest;
use etcdha_model::{
    ClusterSpec, Diagnostic, MemberSpec, NodeName, PkiSpec, SSH_DESTINATION_FORMS, Severity,
    SpecError, is_ssh_destination,
};
use etcdha_workflow::Cluster;
use etcdha_workflow::Logins;
use etcdha_workflow::config::file::{
    ClusterFile, ClusterFileError, DEFAULT_PATHS, load_cluster_file,
};
use etcdha_workflow::discover::{
    InitError, Overrides, add_other_members, cluster_of_members, read_damaged_host,
};
use etcdha_workflow::ssh::{SshError, named_target};

use super::args::EtcdArgs;
use super::cluster_args::{CaArgs, ClusterArgs, NodesAndPkiArgs};
use super::error::CliError;
use super::etcd;
use super::output::sanitize;
use super::runtime::block_on;
use super::session::Session;

/// Reads the cluster file, if any, and connects to its `ssh:` hosts.
///
/// # Errors
/// As [`load_optional_offline`].
pub(super) fn load_optional(session: &Session) -> Result<Option<Cluster>, CliError> {
    Ok(load_optional_offline(session)?.map(|spec| connect(spec, session)))
}

/// Connects to the `ssh:` hosts. An unreachable host is only a warning here; a command that needs
/// it is refused later.
pub(super) fn connect(spec: ClusterSpec, session: &Session) -> Cluster {
    connect_with(spec, session, Logins::Servers)
}

/// Like [`connect`], for a command that may say that it needs the workers too.
pub(super) fn connect_with(spec: ClusterSpec, session: &Session, logins: Logins) -> Cluster {
    let cluster = log_in(spec, session, logins);
    for member in cluster.members.iter().filter(|member| !member.is_worker()) {
        if let Some(error) = cluster.host(member).login_error() {
            session
                .output()
                .warn(format!("{}: {}", member.name, sanitize(&error.what)));
        }
    }
    session.run.attach(&cluster);
    cluster
}

/// Connects to the `ssh:` hosts, for a command that has warned of the unreachable ones already.
pub(super) fn connect_quietly(spec: ClusterSpec, session: &Session) -> Cluster {
    log_in(spec, session, Logins::Servers)
}

fn log_in(spec: ClusterSpec, session: &Session, logins: Logins) -> Cluster {
    let (ssh, hosts) = session.ssh_with(spec.ssh.command.clone());
    Cluster::connect(spec, ssh, hosts.clone(), logins)
}

/// Reads the cluster file, if any, without connecting to a host.
///
/// # Errors
/// The file named with `--config` is missing, or the file is invalid. Exit 2.
pub(super) fn load_optional_offline(session: &Session) -> Result<Option<ClusterSpec>, CliError> {
    let declared = read(session)?.map(|file| file.checked.spec);
    match &session.cluster_flags {
        Some(flags) if declared.is_some() || !flags.nodes.member.is_empty() => {
            or_flags(declared, flags).map(Some)
        }
        _ => Ok(declared),
    }
}

/// Connects to an ssh destination.
///
/// # Errors
/// An invalid name (exit 2), or an unreachable host.
pub(super) fn connect_host(name: &str, session: &Session) -> Result<Host, CliError> {
    if !is_ssh_destination(name) {
        return Err(
            CliError::usage(format!("{name:?} is not a valid host name"))
                .expected(SSH_DESTINATION_FORMS),
        );
    }
    Ok(connect_hosts(&[name.to_owned()], session)?.swap_remove(0))
}

/// Connects to ssh destinations and returns their hosts, in the same order.
///
/// # Errors
/// Lists every unreachable host.
pub(super) fn connect_hosts(names: &[String], session: &Session) -> Result<Vec<Host>, CliError> {
    let (_, connections) = session.ssh();
    let hosts = parallel_map(names, |name| connections.connect(&named_target(name)));
    let failed = hosts.iter().filter_map(Host::login_error);
    let failed = failed.map(|error| CliError::failed(error.what.clone()).fix(&error.fix));
    CliError::all(failed).map_or(Ok(hosts), Err)
}

/// Converts an ssh error, adding its fix.
pub(super) fn ssh_error(error: SshError) -> CliError {
    let fix = error.fix();
    CliError::from(error).fix(fix)
}

/// Reads the cluster file for a command that requires one, and connects to its `ssh:` hosts.
///
/// # Errors
/// As [`load_offline`].
pub(super) fn load(session: &Session) -> Result<Cluster, CliError> {
    Ok(connect(load_offline(session)?, session))
}

/// Like [`load`], but the nodes of these names count as members although they are absent.
///
/// # Errors
/// As [`load_offline`].
pub(super) fn load_including(names: &[&str], session: &Session) -> Result<Cluster, CliError> {
    let mut spec = load_offline(session)?;
    spec.include_absent(|name| names.contains(&name.as_str()));
    Ok(connect(spec, session))
}

/// Like [`load`], for the commands that issue certificates before there is a cluster file.
///
/// # Errors
/// As [`load_optional`]. Also conflicting flags, or neither a file nor `--member`. Exit 2.
pub(super) fn load_with_flags(
    session: &Session,
    flags: &NodesAndPkiArgs,
) -> Result<Cluster, CliError> {
    Ok(connect(
        or_flags(load_optional_offline(session)?, &flags.into())?,
        session,
    ))
}

/// What a command without a cluster file needs from the host that it runs on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ThisHost {
    /// It is one of the members. The command says what it could not see of the others.
    AnyMember,
    /// It is the only member, because the command would have to log in to the others.
    OnlyMember,
}

/// Like [`load`], but a host that runs etcd needs no file.
///
/// # Errors
/// As [`file_or_this_host`].
pub(super) fn load_or_read_host(session: &Session, needed: ThisHost) -> Result<Cluster, CliError> {
    Ok(connect(file_or_this_host(session, needed)?, session))
}

/// Reads the cluster file or, if there is none, the cluster that runs on this host.
///
/// # Errors
/// As [`load_optional_offline`] and [`read_this_host`]. Also if there is neither. Exit 2.
pub(super) fn file_or_this_host(
    session: &Session,
    needed: ThisHost,
) -> Result<ClusterSpec, CliError> {
    match load_optional_offline(session)? {
        Some(spec) => Ok(spec),
        None => read_this_host(session, needed)?.ok_or_else(no_file),
    }
}

/// Loads the cluster for a command that needs no login, so that endpoints can take the place of a
/// cluster file.
///
/// # Errors
/// As [`file_or_this_host`], or no member answers.
pub(super) fn load_without_login(
    args: &EtcdArgs,
    session: &Session,
) -> Result<ClusterSpec, CliError> {
    if !etcd::names_endpoints(args) || read(session)?.is_some() {
        return file_or_this_host(session, ThisHost::OnlyMember);
    }
    let access = etcd::access(args, None)?;
    let view =
        block_on(observe_settled(&access))?.map_err(|error| etcd::observe_error(error.into()))?;
    let spec = cluster_of_members(&view).ok_or_else(|| {
        no_file().detail("a member has not started, or its address can't be resolved here")
    })?;
    session.output().note(
        "There is no cluster file, so etcdha works only through etcd, and drains no apiserver.",
    );
    Ok(spec)
}

/// Reads the cluster from this host's manifests or units. Returns `None` if it runs no etcd.
///
/// # Errors
/// This host runs etcd, but its files can't be read or understood, or it is not as `needed`.
fn read_this_host(session: &Session, needed: ThisHost) -> Result<Option<ClusterSpec>, CliError> {
    // The exporter comes here for each collection.
    static NOTE: Once = Once::new();
    let overrides = Overrides::default();
    let mut reading = match read_damaged_host(&Host::Local) {
        Ok(reading) => reading,
        Err(InitError::NoManifest { .. }) => return Ok(None),
        Err(error) => {
            return Err(no_file().detail(format!("this host could not be read instead: {error}")));
        }
    };
    // The host's own files name only the members that there were when it joined.
    let are_listed = block_on(add_other_members(
        &mut reading,
        &Hosts::default(),
        &overrides,
        None,
    ))?;
    let members = reading.spec.etcd_members().count();
    if members > 1 && needed == ThisHost::OnlyMember {
        return Err(CliError::usage("there is no cluster file")
            .detail(format!(
                "this host is one of {members} members, and the command has to log in to the others"
            ))
            .fix(format!(
                "write one on a machine that reaches them by ssh: {}",
                SetupRequest::Discover
            )));
    }
    if !are_listed && needed == ThisHost::OnlyMember {
        return Err(no_file()
            .detail("neither etcd nor its database tells whether this host is the only member"));
    }
    NOTE.call_once(|| {
        session.output().note(format!(
            "There is no cluster file, so etcdha has read this host, and logs in to no \
                 other. To include the others, write one: {}",
            SetupRequest::Discover
        ));
    });
    checked(Ok(reading.spec)).map(Some)
}

/// Like [`load`], but does not connect to any host.
///
/// # Errors
/// As [`load_optional_offline`]. Also if there is no file. Exit 2.
pub(super) fn load_offline(session: &Session) -> Result<ClusterSpec, CliError> {
    load_optional_offline(session)?.ok_or_else(no_file)
}

/// Applies flags to the cluster of a file, or builds the cluster from them if there is no file.
///
/// # Errors
/// Conflicting flags, or neither a file nor `--member`. Exit 2.
pub(super) fn or_flags(
    file: Option<ClusterSpec>,
    flags: &ClusterArgs,
) -> Result<ClusterSpec, CliError> {
    match file {
        Some(spec) => checked(flags.apply_to(spec)),
        None if flags.nodes.member.is_empty() => Err(no_file()),
        None => checked(flags.to_spec()),
    }
}

/// Validates a cluster that flags or a host have described.
pub(super) fn checked(spec: Result<ClusterSpec, String>) -> Result<ClusterSpec, CliError> {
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
pub(super) fn load_pki(session: &Session, args: &CaArgs) -> Result<PkiSpec, CliError> {
    let mut pki = load_optional(session)?
        .map(|cluster| cluster.spec.pki)
        .unwrap_or_default();
    args.apply_to(&mut pki);
    Ok(pki)
}

/// Reads the cluster file, if any. Of the flags, only `--member-root` is applied.
pub(super) fn read(session: &Session) -> Result<Option<ClusterFile>, CliError> {
    let Some(mut file) = load_cluster_file(session.config.as_deref()).map_err(file_error)? else {
        return Ok(None);
    };
    session.run.uses_file(&file.path, &file.text);
    // A node that `--member` adds gets its root later, together with its address.
    let has_more_nodes = session.run.request().has_option("member");
    for flag in &session.member_root {
        match flag.apply_to(&mut file.checked.spec) {
            Err(why) if !has_more_nodes => return Err(CliError::usage(why)),
            _ => {}
        }
    }
    if let Some(without_edits) = &session.without_edits {
        without_edits.put_into(&mut file.checked.spec);
    }
    Ok(Some(file))
}

/// Turns the operator's cluster file into the one towards which `doctor --fix` repairs.
pub(super) struct WithoutEdits {
    pub(super) applied: AppliedState,
    /// The hosts of the file that are not part of the cluster.
    pub(super) left_out: Vec<NodeName>,
}

impl WithoutEdits {
    pub(super) fn put_into(&self, spec: &mut ClusterSpec) {
        self.applied.put_into(spec);
        spec.members.retain(|it| !self.left_out.contains(&it.name));
        // A removal that is still due is an edit, too.
        spec.absent.clear();
    }
}

/// The error for when neither `./etcdha.yaml` nor `/etc/etcdha/etcdha.yaml` exists.
pub(super) fn no_file() -> CliError {
    CliError::usage("there is no cluster file")
        .detail(format!("looked for {}", DEFAULT_PATHS.join(" and ")))
        .fix(format!(
            "write one for a running cluster: {}",
            SetupRequest::Discover
        ))
        .fix(format!(
            "or for bare hosts: {}",
            SetupRequest::InitFromHosts
        ))
}

/// Fails unless all of these nodes are in the cluster file.
pub(super) fn ensure_known_nodes(nodes: &[NodeName], spec: &ClusterSpec) -> Result<(), CliError> {
    let mut names = nodes.iter();
    names.try_for_each(|name| known_node(name, spec).map(drop))
}

/// Looks up a node of the cluster file.
pub(super) fn known_node<'s>(
    name: &NodeName,
    spec: &'s ClusterSpec,
) -> Result<&'s MemberSpec, CliError> {
    spec.member(name).ok_or_else(|| {
        let known: Vec<_> = spec.members.iter().map(|it| it.name.as_str()).collect();
        CliError::usage(format!("{name} is not in the cluster file"))
            .expected(format!("one of {}", known.join(", ")))
            .fix("correct the name, or add the node under members: with its name and address")
    })
}

/// Converts the error of an unusable cluster file.
pub(super) fn file_error(error: ClusterFileError) -> CliError {
    match &error {
        ClusterFileError::Invalid { path, error } => spec_error(Some(path), error),
        ClusterFileError::Unreadable(_) => CliError::from(error),
        ClusterFileError::Missing { .. } => CliError::usage(error.to_string()).fix(format!(
            "write it: {}, with the same --config",
            SetupRequest::Discover
        )),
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
