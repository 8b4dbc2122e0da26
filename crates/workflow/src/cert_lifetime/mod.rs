//! Collects the facts for the commands that change all certificates of a cluster, and plans them.

mod observe;
pub mod requests;
mod rotation;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::certificate_files::{CertificateUse, RotationState};
use etcdha_model::NodeName;
use etcdha_pki::inspect::first_certificate;
use etcdha_plan::Plan;
use etcdha_plan::certificate_file::pem;
use etcdha_planner::commands::cert_lifetime::rotate::{self, Planned, RotateOptions};
use etcdha_planner::commands::cert_lifetime::{Renewal, Stop, ensure_intact, renew};
use jiff::SignedDuration;

use self::rotation::Rotation;
use crate::ObserveError;
use crate::certs::issuing::lifetime;
use crate::certs::rotation_file::ensure_no_rotation;
use crate::maintenance::{self, RollingRequest};

pub use observe::observe;

fn renewal(request: &RollingRequest) -> Result<Renewal, ObserveError> {
    let pki = &request.spec.pki;
    Ok(Renewal {
        spec: request.spec.spec.clone(),
        options: request.options(),
        kubeconfig: request.kubeconfig.clone(),
        ca_validity: lifetime("pki.caValidity", pki.ca_validity.as_deref())?,
        leaf_validity: lifetime("pki.leafValidity", pki.leaf_validity.as_deref())?,
        members: None,
    })
}

/// Plans, and does so again with the members if the planner turns out to need them.
async fn plan_with_members<T>(
    request: &RollingRequest,
    mut renewal: Renewal,
    access: &ClusterAccess,
    plan: impl Fn(&Renewal) -> Result<T, Stop>,
) -> Result<T, ObserveError> {
    loop {
        match plan(&renewal) {
            Ok(planned) => return Ok(planned),
            Err(Stop::Refused(refusal)) => return Err(refusal.into()),
            Err(Stop::NeedsMembers) => {
                renewal.members = Some(Box::pin(maintenance::observe(request, access)).await?);
            }
        }
    }
}

/// Plans `certs renew --all` for `nodes`, or for all nodes. With `within`, it renews only the leaves
/// that have fewer days left.
///
/// # Errors
/// A certificate that is about to expire can't be signed, or a restart is refused.
pub async fn renew_all(
    request: &RollingRequest,
    found: &CertificateUse,
    nodes: &[NodeName],
    within: Option<i64>,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    let plan = |renewal: &Renewal| renew::plan_all(renewal, found, nodes, within);
    plan_with_members(request, renewal(request)?, access, plan).await
}

/// Plans `certs renew-ca`.
///
/// # Errors
/// The cluster does not work, or a CA that is about to expire can't be renewed.
pub async fn renew_authorities(
    request: &RollingRequest,
    found: &CertificateUse,
    validity: Option<SignedDuration>,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    let mut renewal = renewal(request)?;
    renewal.ca_validity = validity.or(renewal.ca_validity);
    ensure_intact(&renewal, found)?;
    ensure_no_rotation(&request.spec)?;
    let plan = |renewal: &Renewal| renew::plan_authorities(renewal, found);
    plan_with_members(request, renewal, access, plan).await
}

/// Plans the next part of `certs rotate-ca`. Returns the access that works during all its steps, too.
///
/// # Errors
/// The cluster does not work, has other clients, or its CA is not etcd's alone.
pub async fn rotate(
    request: &RollingRequest,
    found: &CertificateUse,
    options: RotateOptions,
    access: &ClusterAccess,
) -> Result<(Planned, ClusterAccess), ObserveError> {
    let spec = &request.spec;
    let renewal = renewal(request)?;
    // No key is made for a rotation that can't begin.
    ensure_intact(&renewal, found)?;
    let rotation = Rotation::open(spec, found)?;
    let identity = access.tls.as_ref().and_then(|tls| tls.identity.as_ref());
    let state = RotationState {
        begin: rotation.begin(),
        install: rotation.install(spec)?,
        end: rotation.end(),
        other_clients: rotation::other_clients(spec, found)?,
        own_certificate: identity.and_then(|(file, _)| first_certificate(file).ok()),
        authority: rotation.authority,
        new: rotation.new,
        old: rotation.old,
        old_leaves: rotation.old_leaves,
    };
    let plan = |renewal: &Renewal| rotate::plan(renewal, found, options, &state);
    let planned = plan_with_members(request, renewal, access, plan).await?;
    let mut access = access.clone();
    if let Some(tls) = &mut access.tls {
        tls.ca = pem(&[state.new, state.old]).into();
        if let Some(((file, _), chain)) = tls.identity.as_mut().zip(planned.own_chain.as_ref()) {
            *file = pem(chain).into();
        }
    }
    Ok((planned, access))
}
