//! `member restart --settings`, which also gives an etcd without Kubernetes the settings that a new one
//! gets, if etcdha has made it without them.
//!
//! The order avoids an outage: first every peer certificate gets the name, which needs no restart. Only
//! then does the cluster file get the flags, so a run that is continued needs nothing but that file.

use std::path::Path;
use std::sync::Arc;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::{files, stat};
use etcdha_inventory::node_setup::FoundFile;
use etcdha_manifest::EtcdSettings;
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_pki::{CertificateKind, PEER_NAME_FLAG, Strictness};
use etcdha_planner::commands::apply::defaults::Defaults;
use etcdha_planner::request::Existing;
use etcdha_planner::{Request, commands, plain_etcd};
use etcdha_steps::{Action, Plan, Step, Target};
use jiff::Timestamp;
use zeroize::Zeroizing;

use super::{RollingRequest, observe};
use crate::certs::generate::{self, CertsDestination, CertsRequest};
use crate::certs::on_host::ExpiryThreshold;
use crate::config::writable::ensure_writable;
use crate::hosts::files_in_use::with_files_in_use;
use crate::{Cluster, ObserveError};

/// Plans the restarts of the named members, or of all. Only the latter adds settings to the `file`.
///
/// # Errors
/// No member answers, the file can't be edited, or a restart is refused.
pub async fn plan(
    names: &[NodeName],
    rolling: &RollingRequest,
    file: &Path,
    passphrase: Option<Zeroizing<String>>,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    let mut inventory = observe(rolling, access).await?;
    let spec = &rolling.spec;
    let mut added = EtcdSettings::new();
    if names.is_empty() {
        added = plain_etcd::for_running_cluster(&inventory, spec);
    }
    let (mut first, mut notes) = (Vec::new(), Vec::new());
    if added.contains_key(PEER_NAME_FLAG) {
        match peer_certificates(spec.with_spec(with_settings(spec, &added)), passphrase) {
            Ok(steps) => first = steps,
            // The operator may be here for a larger quota, which must not wait for the CA.
            Err(ObserveError::Refused(refusal)) => {
                added.remove(PEER_NAME_FLAG);
                notes.push(format!(
                    "The peer port goes on accepting applications, because the members can't get \
                     new certificates: {}; {}.",
                    refusal.what, refusal.fix
                ));
            }
            Err(error) => return Err(error),
        }
    }
    inventory.declared = Some(with_settings(spec, &added));
    first.extend(declaration(file, added)?);
    let request = Request::ApplySettings {
        names: names.to_vec(),
    };
    let mut plan = commands::plan(&request, &rolling.options(), &inventory)?;
    plan.steps.splice(0..0, first);
    plan.notes.extend(notes);
    Ok(plan)
}

fn with_settings(spec: &ClusterSpec, settings: &EtcdSettings) -> ClusterSpec {
    let mut spec = spec.clone();
    Defaults::of_settings(settings.clone()).set(&mut spec);
    spec
}

/// Returns the step that adds settings to `etcd.extraArgs` of the cluster file, if there are any.
pub(crate) fn declaration(file: &Path, added: EtcdSettings) -> Result<Option<Step>, ObserveError> {
    if added.is_empty() {
        return Ok(None);
    }
    let found = FoundFile {
        bytes: files::read(file)?,
        mode: stat::require(file)?.mode,
    };
    let edit = Defaults::of_settings(added).edit_of(file, &found)?;
    ensure_writable(file)?;
    Ok(Some(Step::new(Target::Operator, Action::WriteFile(edit))))
}

/// Plans the peer certificates that lack a name which `spec` requires. They keep their keys.
fn peer_certificates(
    spec: Cluster,
    passphrase: Option<Zeroizing<String>>,
) -> Result<Vec<Step>, ObserveError> {
    let request = CertsRequest {
        spec: with_files_in_use(spec),
        destination: CertsDestination::Hosts,
        nodes: Vec::new(),
        kinds: vec![CertificateKind::Peer],
        existing: Existing::RenewInvalid,
        new_keys: false,
        expiry_threshold: ExpiryThreshold::Days(0),
        strictness: Strictness::Lenient,
        passphrase,
    };
    let found = generate::observe(&request, Timestamp::now())?;
    let mut steps = generate::plan(&request, &found.observed)?.steps;
    // The context of a restart has no CA.
    let authority = found.authority.map(Arc::new);
    for step in &mut steps {
        if let (Action::MakeLeaves(make), Some(authority)) = (&mut step.action, &authority) {
            for leaf in &mut make.leaves {
                *leaf = leaf.clone().signed_by(authority.clone());
            }
        }
    }
    Ok(steps)
}
