//! `render static-pod` and `render systemd`: render one host's files from the cluster file.

use std::io;
use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_manifest::{ClusterState, RenderError, UnitError, UnitFiles, render, render_unit};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, PeerUrl, RefusalId, ServiceSpec};
use etcdha_planner::member_files::{MANIFEST_MODE, UNIT_MODE, pod_config, unit_config};

use crate::Refusal;

/// Which member, and the cluster it starts in.
#[derive(Clone, Debug)]
pub struct MemberRequest<'a> {
    /// The declared cluster.
    pub spec: &'a ClusterSpec,
    pub member: &'a MemberSpec,
    /// Whether it bootstraps a cluster or joins one.
    pub state: ClusterState,
    /// The members of the initial cluster; empty means all etcd members of the cluster file.
    pub listed: Vec<NodeName>,
}

/// What a unit needs beyond the member.
#[derive(Clone, Debug)]
pub struct UnitRequest<'a> {
    pub member: MemberRequest<'a>,
    pub service: &'a ServiceSpec,
}

/// Renders the static pod. `attempt` is the number of this attempt to start it.
///
/// # Errors
/// When etcd would not start with what is declared.
pub fn render_pod(
    request: &MemberRequest<'_>,
    attempt: Option<u32>,
) -> Result<String, RenderError> {
    let MemberRequest {
        spec,
        member,
        state,
        ..
    } = request;
    let mut config = pod_config(spec, member, initial_cluster(request), *state);
    config.attempt = attempt;
    render(&config)
}

/// Renders the systemd unit and its environment file.
///
/// # Errors
/// When etcd would not start with what is declared, or systemd would misread it.
pub fn render_service(request: &UnitRequest<'_>) -> Result<UnitFiles, UnitError> {
    let MemberRequest {
        spec,
        member,
        state,
        ..
    } = &request.member;
    let listed = initial_cluster(&request.member);
    let mut config = unit_config(spec, member, listed, *state);
    config.binary.clone_from(&request.service.binary);
    config.user.clone_from(&request.service.user);
    config
        .environment_file
        .clone_from(&request.service.environment_file);
    render_unit(&config)
}

fn initial_cluster(request: &MemberRequest<'_>) -> Vec<(String, PeerUrl)> {
    let is_listed = |member: &&MemberSpec| {
        request.listed.is_empty()
            || request.listed.contains(&member.name)
            || member.name == request.member.name
    };
    let members = request.spec.etcd_members().filter(is_listed);
    members
        .map(|member| (member.etcd_name().to_owned(), request.spec.peer_url(member)))
        .collect()
}

/// Writes a manifest that only its owner can read. An identical file is left as it is, and a
/// different one is replaced only with `force`. No backup is kept beside it, because the kubelet
/// would run that too.
///
/// # Errors
/// The file can't be read or written. The inner [`Refusal`] means that a different file exists.
pub fn store_pod(path: &Path, text: &str, force: bool) -> Result<Result<(), Refusal>, FileError> {
    store_document(path, text, MANIFEST_MODE, force)
}

/// Writes a unit's files, given as name and text, into `dir`. They are replaced like manifests.
///
/// # Errors
/// A file can't be read or written. The inner [`Refusal`] means that a different file exists.
pub fn store_unit(
    dir: &Path,
    named: [(&str, &str); 2],
    force: bool,
) -> Result<Result<(), Refusal>, FileError> {
    files::ensure_dir(dir, 0o755)?;
    for (name, text) in named {
        if let Err(refusal) = store_document(&dir.join(name), text, UNIT_MODE, force)? {
            return Ok(Err(refusal));
        }
    }
    Ok(Ok(()))
}

/// Writes a new file. An identical file is left as it is, and a different one is replaced only with
/// `force`.
///
/// # Errors
/// The file can't be read or written. The inner [`Refusal`] means that a different file exists.
pub(crate) fn store_document(
    path: &Path,
    text: &str,
    mode: u32,
    force: bool,
) -> Result<Result<(), Refusal>, FileError> {
    if files::read_optional(path)?.is_some_and(|found| found == text.as_bytes()) {
        return Ok(Ok(()));
    }
    if force {
        return files::write_atomic(path, text.as_bytes(), mode).map(Ok);
    }
    match files::write_new(path, text.as_bytes(), mode) {
        Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => {
            let what = format!("{} exists already and differs", path.display());
            let fix = "--force replaces it; without an output path, the text is printed";
            Ok(Err(Refusal::new(RefusalId::FileExists, what, fix)))
        }
        written => written.map(Ok),
    }
}
