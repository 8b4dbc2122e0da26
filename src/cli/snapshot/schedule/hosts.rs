//! Which hosts get a schedule, and what a member's job needs in place of the cluster file.
//!
//! Invariant: a member's job reads no cluster file and uses no ssh. Endpoints, certificates and
//! the cluster's name are in its command line.

use std::path::PathBuf;

use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Scheme};
use etcdha_workflow::Cluster;
use etcdha_workflow::hosts::identity;
use etcdha_workflow::snapshot::schedule::{COPIED_NAMES, HostFiles, HostFilesError};

use super::job::JobArgs;
use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::session::Session;

/// The cluster, and those of its hosts that get the schedule.
pub(super) struct Members {
    pub(super) spec: Cluster,
    pub(super) chosen: Vec<MemberSpec>,
}

/// Chooses the named nodes; else all members if some have `ssh:`; else the member that is this
/// machine. `None` means this machine, as a host outside the cluster.
///
/// # Errors
/// An unknown name, or a host that is unreachable or is not the declared one.
pub(super) fn choose(nodes: &[NodeName], session: &Session) -> Result<Option<Members>, CliError> {
    let declared = cluster_source::load_optional_offline(session)?;
    let by_ssh = declared.is_some_and(|spec| spec.etcd_members().any(|it| it.ssh.is_some()));
    let Some(spec) = cluster_source::load_optional(session)? else {
        return nodes
            .is_empty()
            .then_some(None)
            .ok_or_else(cluster_source::no_file);
    };
    cluster_source::ensure_known_nodes(nodes, &spec)?;
    let chosen: Vec<_> = if !nodes.is_empty() {
        let members = spec.members.iter();
        members.filter(|it| nodes.contains(&it.name)).collect()
    } else if by_ssh {
        spec.etcd_members().collect()
    } else {
        let is_here =
            |it: &&MemberSpec| !it.is_elsewhere() && identity::ensure(&spec, [*it]).is_ok();
        spec.etcd_members().find(is_here).into_iter().collect()
    };
    identity::ensure_running(&spec, chosen.iter().copied()).map_err(|refusal| {
        CliError::refusal(refusal).fix("or install it on the other hosts only: --node NODE")
    })?;
    let chosen: Vec<_> = chosen.into_iter().cloned().collect();
    Ok((!chosen.is_empty()).then_some(Members { spec, chosen }))
}

/// Rewrites the job's flags to use files that the host has or will get. `environment` is the unit's
/// environment file; pods have none.
///
/// # Errors
/// `schedule-file-missing`, or a file that can't be read.
pub(super) fn adapt(
    job: &mut JobArgs,
    environment: Option<&mut PathBuf>,
    spec: &ClusterSpec,
    files: &mut HostFiles<'_>,
) -> Result<(), CliError> {
    let needs_credentials = job.uses_store() && job.store.s3_credentials.is_none();
    let etcd = &mut job.etcd;
    if etcd.endpoints.is_empty() {
        etcd.endpoints = spec
            .etcd_members()
            .map(|it| spec.client_url(it).into())
            .collect();
    }
    if etcd
        .endpoints
        .iter()
        .any(|it| it.url.0.scheme == Scheme::Https)
    {
        let pair = etcd.cert.take().zip(etcd.key.take());
        let found = files.etcd_tls(spec, etcd.cacert.take(), pair);
        [etcd.cacert, etcd.cert, etcd.key] = found.map_err(error)?.map(Some);
    }
    let [ca_name, credentials_name, environment_name] = COPIED_NAMES;
    for (path, name) in [
        (&mut job.store.s3_ca, ca_name),
        (&mut job.store.s3_credentials, credentials_name),
    ] {
        if let Some(path) = path {
            let provided = files.provide(path, name, "name a file that exists");
            *path = provided.map_err(error)?;
        }
    }
    if let Some(path) = environment {
        let fix = "give the job its credentials in a file on this machine, which is copied to the \
                   hosts: --s3-credentials FILE, or --environment-file FILE";
        match files.provide(path, environment_name, fix) {
            Ok(provided) => *path = provided,
            Err(HostFilesError::Refused(_)) if !needs_credentials => {}
            Err(other) => return Err(error(other)),
        }
    }
    Ok(())
}

fn error(error: HostFilesError) -> CliError {
    match error {
        HostFilesError::File(error) => CliError::from(error),
        HostFilesError::Refused(refusal) => CliError::refusal(refusal),
    }
}
