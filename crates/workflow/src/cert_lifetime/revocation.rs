//! Has the members of a cluster enforce what `certs revoke` puts on the list.
//!
//! A revocation is urgent. So if the members can't be restarted or probed now, those that can be reached
//! get the list all the same, and the command says what is left to do.

use std::path::Path;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::commands::cert_lifetime::Renewal;
use etcdha_planner::commands::cert_lifetime::revoke::{self, Revoked};
use etcdha_steps::Plan;

use super::{inventory_of, plan_with_members};
use crate::certs::revoke::RevokeObservation;
use crate::hosts::identity;
use crate::maintenance::RollingRequest;
use crate::maintenance::settings::declaration;
use crate::{Cluster, ObserveError, Refusal};

/// Reads the hosts. A list on the operator's machine can be extended although none of them is in reach.
///
/// # Errors
/// A file can't be read, or a host is another one.
pub fn observe(spec: &Cluster, passphrase: Option<&str>) -> Result<CertificateUse, ObserveError> {
    let unreached = spec.all_but_workers().map(|member| {
        let refusal = identity::ensure(spec, [member]).err()?;
        Some((member.name.clone(), refusal))
    });
    match unreached.collect() {
        Some(unreached) => Ok(CertificateUse {
            unreached,
            ..CertificateUse::default()
        }),
        None => super::observe(spec, passphrase),
    }
}

/// Refuses a list that has a certificate which the cluster or etcdha itself still uses.
///
/// # Errors
/// `certificate-in-use`.
pub fn ensure_unused(
    spec: &Cluster,
    found: &CertificateUse,
    observation: &RevokeObservation,
    access: Option<&ClusterAccess>,
) -> Result<(), Refusal> {
    let identity = access.and_then(|access| access.tls.as_ref()?.identity.as_ref());
    let own = identity.and_then(|(file, _)| first_certificate(file).ok());
    revoked_by(observation).ensure_unused(spec, &found.stored, own.as_ref())
}

/// Plans what follows the new list: the flags in the cluster `file`, the restarts and the probes.
///
/// # Errors
/// The members can't be restarted or probed now.
pub async fn enforce(
    request: &RollingRequest,
    found: &CertificateUse,
    observation: &RevokeObservation,
    file: &Path,
    access: &ClusterAccess,
) -> Result<Plan, ObserveError> {
    let revoked = revoked_by(observation);
    let plan = |renewal: &Renewal<'_>| revoke::plan(renewal, &revoked);
    let inventory = inventory_of(request, found);
    let mut plan = plan_with_members(request, inventory, found, access, plan).await?;
    let flags = revoked.undeclared_flags(&request.spec, &found.stored);
    plan.steps.splice(0..0, declaration(file, flags)?);
    Ok(plan)
}

fn revoked_by(observation: &RevokeObservation) -> Revoked<'_> {
    let named = observation.targets.iter();
    Revoked {
        authority: &observation.authority,
        listed: observation.serials(),
        named: named.map(|target| target.serial.clone()).collect(),
    }
}
