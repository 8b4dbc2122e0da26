//! Collects the facts for the commands that change all certificates of a cluster, and plans them.
//!
//! The facts are each file, the programs that read it only at their start, and the ports that present
//! it. Collecting them needs only ssh, so it works after the certificates have expired.

mod cluster_info;
pub mod keys;
mod leaf_keys;
mod observe;
mod protection;
pub mod requests;
pub mod revocation;
mod rotation;

use std::sync::Arc;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::certificate_files::{CertificateUse, RotationState};
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::NodeName;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::commands::cert_lifetime::renew::{self, Renewed};
use etcdha_planner::commands::cert_lifetime::rotate::{self, Planned};
use etcdha_planner::commands::cert_lifetime::{Renewal, Stop, ensure_intact};
use etcdha_planner::request::RotateOptions;
use etcdha_steps::certificate_file::{Chain, pem};
use etcdha_steps::{Action, Step};
use jiff::SignedDuration;

use self::rotation::{KeySteps, Rotation};
use crate::certs::rotation_file::rotation_fact;
use crate::maintenance::{self, RollingRequest};
use crate::receipts::store::read_all;
use crate::run::Run;
use crate::{Cluster, ObserveError};

pub use observe::observe;
pub(crate) use observe::read_ahead;

/// Returns an inventory from the time of `found`, without the members.
fn inventory_of(request: &RollingRequest, found: &CertificateUse) -> Inventory {
    let mut inventory = Inventory::new(Some(request.spec.spec.clone()), found.now);
    inventory.rotation = rotation_fact(&request.spec);
    inventory
}

/// Returns the certificates with the kubeconfig of this request.
fn with_kubeconfig(request: &RollingRequest, found: &CertificateUse) -> CertificateUse {
    CertificateUse {
        kubeconfig: request.kubeconfig.clone(),
        ..found.clone()
    }
}

/// Plans, and does so again with the members if the planner turns out to need them.
async fn plan_with_members<T>(
    request: &RollingRequest,
    mut inventory: Inventory,
    found: &CertificateUse,
    access: &ClusterAccess,
    plan: impl Fn(&Renewal<'_>) -> Result<T, Stop>,
) -> Result<T, ObserveError> {
    let found = with_kubeconfig(request, found);
    loop {
        match plan(&Renewal::of(&inventory, &found, &request.options())?) {
            Ok(planned) => return Ok(planned),
            Err(Stop::Refused(refusal)) => return Err(refusal.into()),
            Err(Stop::NeedsMembers) => {
                inventory = Box::pin(maintenance::observe(request, access)).await?;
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
    run: &Run,
) -> Result<Renewed, ObserveError> {
    let revives =
        |step: &Step| matches!(&step.action, Action::RestartProgram(restart) if restart.in_place);
    let receipts = read_all(&run.receipts())?.receipts.into_iter();
    let mut plans = receipts.map(|stored| stored.receipt.plan.steps);
    let found = &CertificateUse {
        earlier_revival: plans
            .rfind(|steps| steps.iter().any(revives))
            .unwrap_or_default(),
        ..found.clone()
    };
    let plan = |renewal: &Renewal<'_>| renew::plan_all(renewal, nodes, within);
    plan_with_members(request, inventory_of(request, found), found, access, plan).await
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
) -> Result<Renewed, ObserveError> {
    let found = &CertificateUse {
        cluster_info: Fact::of(cluster_info::read_authorities(request).await),
        ..found.clone()
    };
    let plan = |renewal: &Renewal<'_>| renew::plan_authorities(renewal, validity);
    plan_with_members(request, inventory_of(request, found), found, access, plan).await
}

/// Plans the next part of `certs rotate etcd-ca`. Returns the access that works during all its steps, too.
///
/// # Errors
/// The cluster does not work, has other clients, or its CA is not etcd's alone.
pub async fn rotate(
    request: &RollingRequest,
    found: &CertificateUse,
    options: RotateOptions,
    passphrase: Option<&str>,
    access: &ClusterAccess,
) -> Result<(Planned, ClusterAccess), ObserveError> {
    let spec = &request.spec;
    let inventory = inventory_of(request, found);
    // No key is made for a rotation that can't begin.
    ensure_intact(&Renewal::of(&inventory, found, &request.options())?)?;
    let rotation = Rotation::open(spec, found, options.for_peers, passphrase)?;
    let mut certificates = found.clone();
    let state = prepare_etcd_rotation(spec, rotation, found, access, &mut certificates)?;
    let plan = |renewal: &Renewal<'_>| rotate::plan(renewal, &state, options);
    let planned = plan_with_members(request, inventory, &certificates, access, plan).await?;
    let access = access_during_rotation(access, Some(&state), planned.own_chain.as_ref());
    Ok((planned, access))
}

/// Returns the state of a rotation of etcd's CA, and adds new keys for the old leaves to `certificates`.
fn prepare_etcd_rotation(
    spec: &Cluster,
    rotation: Rotation<'_>,
    found: &CertificateUse,
    access: &ClusterAccess,
    certificates: &mut CertificateUse,
) -> Result<RotationState, ObserveError> {
    let KeySteps {
        begin,
        share,
        install,
        end,
    } = rotation.key_steps(spec, found)?;
    leaf_keys::add(spec, certificates, &rotation.old)?;
    let identity = access.tls.as_ref().and_then(|tls| tls.identity.as_ref());
    Ok(RotationState {
        begin,
        share,
        install,
        end,
        other_clients: rotation::other_clients(spec, found)?,
        left_behind: rotation::left_behind(spec, found, &rotation.old)?,
        own_certificate: identity.and_then(|(file, _)| first_certificate(file).ok()),
        old_authority: rotation.old_authority(spec, found)?,
        authority: Arc::new(rotation.authority),
        new: rotation.new,
        old: rotation.old,
        old_leaves: rotation.old_leaves,
    })
}

/// Returns an access that trusts both of etcd's CAs, and presents `own_chain` if there is one.
fn access_during_rotation(
    access: &ClusterAccess,
    rotation: Option<&RotationState>,
    own_chain: Option<&Chain>,
) -> ClusterAccess {
    let mut access = access.clone();
    if let Some((tls, rotation)) = access.tls.as_mut().zip(rotation) {
        let both = pem(&[rotation.new.clone(), rotation.old.clone()]);
        tls.ca = [both.as_bytes(), &tls.ca].concat();
        if let Some(((file, _), chain)) = tls.identity.as_mut().zip(own_chain) {
            *file = pem(chain).into();
        }
    }
    access
}
