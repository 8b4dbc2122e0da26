//! Puts the defaults that `apply` chooses into the cluster file: the other commands must know them,
//! too.

use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::accepts_credentials;
use etcdha_host::{files, stat};
use etcdha_model::{CaFiles, ClusterSpec, MemberSpec, RefusalId};
use etcdha_pki::ca_paths_of;
use etcdha_planner::commands::apply::defaults::{Defaults, UNAUTHORIZED};
use etcdha_planner::commands::apply::endpoint::default_endpoint;
use etcdha_steps::{FileExpectation, WriteFile};

use super::endpoint::observe_name;
use super::observe::find_source;
use super::{ApplyRequest, preflight};
use crate::config::writable::ensure_writable;
use crate::frontend::files::CONFIG_DIR;
use crate::hosts::ca_location::ca_files;
use crate::{Cluster, ObserveError, Refusal};

/// Returns true if the front ends' checks would be refused. They are anonymous, unless the operator
/// has given the nodes a client certificate for them.
pub(super) async fn are_checks_refused(request: &ApplyRequest) -> Result<bool, ObserveError> {
    let spec = &request.spec;
    let reachable = preflight::reachable(spec);
    let (node, _, mut access) = find_source(spec, &reachable, request.access.timeout).await?;
    access.credentials.identity = None;
    access.credentials.token = None;
    let certificate = node.path(CONFIG_DIR).join("client.crt");
    Ok(!accepts_credentials(&access).await && !stat::exists(certificate)?)
}

/// The warning that goes with [`Defaults::accept`].
pub(super) const BLIND_CHECKS: &str = "The apiservers refuse anonymous requests, so the front ends count any that answers as ready. \
     For better checks, see client.crt in docs/guides/endpoint.md.";

/// Gives `spec` the defaults that it needs, and returns the same edit of its file at `path`.
pub(super) fn defaults(
    spec: &mut Cluster,
    path: &Path,
    is_new: bool,
    are_checks_refused: bool,
) -> Result<Option<WriteFile>, ObserveError> {
    let endpoint = default_endpoint(spec, observe_name(spec)?);
    let has_frontend = endpoint.is_some() || spec.frontend.vip.is_some();
    let accepted = &spec.frontend.accept;
    let lacks_code = are_checks_refused && has_frontend && !accepted.contains(&UNAUTHORIZED);
    let defaults = Defaults {
        endpoint,
        accept: lacks_code.then(|| [accepted.as_slice(), &[UNAUTHORIZED]].concat()),
        ..Defaults::default()
    };
    declare(spec, path, is_new, defaults)
}

/// Like [`defaults`], for these ones and for the CA of a cluster that `is_new`.
pub(super) fn declare(
    spec: &mut Cluster,
    path: &Path,
    is_new: bool,
    mut defaults: Defaults,
) -> Result<Option<WriteFile>, ObserveError> {
    // A CA from `certs gen` stays where it is.
    let needs_ca = is_new && spec.pki.ca.is_none() && !stat::exists(ca_files(&spec.pki).cert)?;
    let holder = spec.etcd_members().next().filter(|_| needs_ca).cloned();
    defaults.ca = holder.as_ref().map(|holder| {
        ca_on_host(spec, |file| {
            format!("{}:{}", holder.name, file.display()).into()
        })
    });
    let (mut names, mut fixes) = (Vec::new(), Vec::new());
    if let Some((endpoint, vip)) = &defaults.endpoint {
        names.push(format!("the endpoint {endpoint}"));
        fixes.push(format!(
            "apiserver.controlPlaneEndpoint: {endpoint}, frontend.vip: {vip}"
        ));
    }
    if let Some(CaFiles { cert, key }) = &defaults.ca {
        names.push("pki.ca".to_owned());
        fixes.push(format!(
            "pki.ca: {{cert: {}, key: {}}}",
            cert.display(),
            key.display()
        ));
    }
    if let Some(codes) = &defaults.accept {
        names.push("frontend.accept".to_owned());
        fixes.push(format!("frontend.accept: {codes:?}"));
    }
    if let Some(release) = &defaults.release {
        names.push(format!("etcd.version {release}"));
        fixes.push(format!("etcd.version: {release}"));
    }
    if names.is_empty() {
        return Ok(None);
    }
    let (bytes, names) = (files::read(path)?, names.join(" and "));
    let text = std::str::from_utf8(&bytes).ok();
    let contents = text.and_then(|text| defaults.edited(text)).ok_or_else(|| {
        let what = format!("{names} can't be added to {}", path.display());
        Refusal::new(
            RefusalId::EndpointByHand,
            what,
            format!("set {}", fixes.join(", ")),
        )
    })?;
    ensure_writable(path)?;
    defaults.set(spec);
    if let Some(holder) = holder {
        spec.pki.ca = Some(ca_of(spec, &holder));
    }
    Ok(Some(WriteFile {
        what: format!("{names} to the cluster file"),
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents,
        expect: FileExpectation::of(&bytes),
        starts: None,
    }))
}

/// The files of etcd's CA among a member's certificates, as a connected cluster names them.
pub(super) fn ca_of(spec: &Cluster, member: &MemberSpec) -> CaFiles {
    ca_on_host(spec, |file| spec.node(member).path(file).shown())
}

fn ca_on_host(spec: &ClusterSpec, name: impl Fn(PathBuf) -> PathBuf) -> CaFiles {
    let names = ca_paths_of(&spec.pki);
    CaFiles {
        cert: name(spec.pki.host_dir.join(names.cert)),
        key: name(spec.pki.host_dir.join(names.key)),
    }
}
