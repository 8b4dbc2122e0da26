//! Puts the defaults that `apply` chooses into the cluster file: the other commands must know them,
//! too.

use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::{accepts_credentials, config_map_entry};
use etcdha_host::{files, stat};
use etcdha_inventory::node_setup::FoundFile;
use etcdha_manifest::kubeadm::kube_proxy::{CONFIG_KEY, mode_of};
use etcdha_model::{CaFiles, ClusterSpec, MemberSpec, ProxyMode};
use etcdha_pki::ca_paths_of;
use etcdha_planner::commands::apply::defaults::{Defaults, UNAUTHORIZED, needs_nftables};
use etcdha_planner::commands::apply::endpoint::default_endpoint;
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::frontend_files::CONFIG_DIR;
use etcdha_steps::WriteFile;

use super::ApplyRequest;
use super::endpoint::observe_name;
use crate::answering;
use crate::config::writable::ensure_writable;
use crate::hosts::ca_location::ca_files;
use crate::{Cluster, ObserveError};

/// What the defaults of the front end depend on.
#[derive(Default)]
pub(super) struct Surroundings {
    /// True if the front ends' checks would be refused. They are anonymous, unless the operator has
    /// given the nodes a client certificate for them.
    are_checks_refused: bool,
    proxy_mode: Option<String>,
}

impl Surroundings {
    /// Asks a cluster that serves.
    pub(super) async fn observe(request: &ApplyRequest) -> Result<Self, ObserveError> {
        let spec = &request.spec;
        let reachable = answering::reachable(spec);
        let (node, _, access) =
            answering::find_source(spec, &reachable, request.access.timeout).await?;
        let mut anonymous = access.clone();
        anonymous.credentials.identity = None;
        anonymous.credentials.token = None;
        let (is_accepted, config) = tokio::join!(
            accepts_credentials(&anonymous),
            config_map_entry(&access, "kube-system", "kube-proxy", CONFIG_KEY)
        );
        let config = config.map_err(|error| no_apiserver(&[error.to_string()]))?;
        let certificate = node.path(CONFIG_DIR).join("client.crt");
        Ok(Self {
            are_checks_refused: !is_accepted && !stat::exists(certificate)?,
            proxy_mode: config.as_deref().and_then(mode_of),
        })
    }

    /// Returns those of a cluster that is going to be created.
    pub(super) fn declared(request: &ApplyRequest) -> Self {
        let in_file = request.spec.kubernetes.proxy_mode.map(ProxyMode::as_str);
        Self {
            proxy_mode: (in_file.or(request.inputs.kubeadm.proxy_mode())).map(str::to_owned),
            ..Self::default()
        }
    }
}

/// The warning that goes with [`Defaults::accept`].
pub(super) const BLIND_CHECKS: &str = "The apiservers refuse anonymous requests, so the front ends count any that answers as ready. \
     For better checks, see client.crt in docs/guides/endpoint.md.";

/// Gives `spec` the defaults that it needs, and returns the same edit of its file at `path`.
pub(super) fn defaults(
    spec: &mut Cluster,
    path: &Path,
    is_new: bool,
    surroundings: &Surroundings,
) -> Result<Option<WriteFile>, ObserveError> {
    let endpoint = default_endpoint(spec, observe_name(spec)?);
    let has_frontend = endpoint.is_some() || spec.frontend.vip.is_some();
    let accepted = &spec.frontend.accept;
    let lacks_code =
        surroundings.are_checks_refused && has_frontend && !accepted.contains(&UNAUTHORIZED);
    let defaults = Defaults {
        endpoint,
        uses_nftables: has_frontend && needs_nftables(spec, surroundings.proxy_mode.as_deref()),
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
    defaults.ca = holder.as_ref().map(|holder| declared_ca(spec, holder));
    if defaults.is_empty() {
        return Ok(None);
    }
    let file = FoundFile {
        bytes: files::read(path)?,
        mode: stat::require(path)?.mode,
    };
    let edit = defaults.edit_of(path, &file)?;
    ensure_writable(path)?;
    defaults.set(spec);
    if let Some(holder) = holder {
        spec.pki.ca = Some(ca_of(spec, &holder));
    }
    Ok(Some(edit))
}

/// The files of etcd's CA among a member's certificates, as a connected cluster names them.
pub(super) fn ca_of(spec: &Cluster, member: &MemberSpec) -> CaFiles {
    ca_on_host(spec, |file| spec.node(member).path(file).shown())
}

/// Like [`ca_of`], as the cluster file names them.
pub(crate) fn declared_ca(spec: &ClusterSpec, member: &MemberSpec) -> CaFiles {
    ca_on_host(spec, |file| {
        format!("{}:{}", member.name, file.display()).into()
    })
}

fn ca_on_host(spec: &ClusterSpec, name: impl Fn(PathBuf) -> PathBuf) -> CaFiles {
    let names = ca_paths_of(&spec.pki);
    CaFiles {
        cert: name(spec.pki.host_dir.join(names.cert)),
        key: name(spec.pki.host_dir.join(names.key)),
    }
}
