//! Chooses the CA that signs for a member that joins or moves.
//!
//! Invariant: only a CA that the cluster trusts signs.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_model::request::CertificateRequest;
use etcdha_model::{MemberSpec, NodeName};
use etcdha_pki::CertificateAuthority;
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_planner::member_files::ca_in;
use etcdha_steps::certificate_file::pem;

use super::issuing::load_declared_authority;
use super::rotation_file::rotation_file;
use crate::Cluster;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::hosts::files_in_use::presented_intermediates;
use crate::hosts::identity;

/// A CA that can sign.
pub(crate) struct Signer {
    pub(crate) authority: CertificateAuthority,
    /// The node whose copy is used, if the configured files are unavailable.
    pub(crate) fallback_node: Option<NodeName>,
}

/// The CAs that servers are verified with.
pub(crate) fn trusted(access: &ClusterAccess) -> Vec<CertificateFacts> {
    let tls = access.tls.as_ref();
    let bundle = tls.map(|tls| inspect::certificates(&tls.ca));
    bundle.and_then(Result::ok).unwrap_or_default()
}

/// Takes a member's copy of a trusted CA if that lasts longer. The operator's may predate a
/// renewal, and a new member that got it would fail before the others. If the operator's is an
/// intermediate CA and the member trusts its root, takes all that the member trusts.
pub(crate) fn use_renewed_cas(
    spec: &Cluster,
    member: &MemberSpec,
    access: &mut ClusterAccess,
) -> Result<(), FileError> {
    let known = trusted(access);
    let Some(tls) = access.tls.as_mut().filter(|_| !known.is_empty()) else {
        return Ok(());
    };
    let file = spec.node(member).read(&ca_in(&spec.pki.host_dir, spec))?;
    let held = inspect::certificates(&file.unwrap_or_default()).unwrap_or_default();
    let is_indirect =
        |ca: &CertificateFacts| !ca.is_root() && !held.iter().any(|trusted| trusted.is_same_ca(ca));
    if known.iter().any(is_indirect) {
        let intermediates = [known.clone(), presented_intermediates(spec, member)?].concat();
        if known
            .iter()
            .all(|ca| ca.is_trusted_by(&held, &intermediates))
        {
            tls.ca = pem(&held).into();
            return Ok(());
        }
    }
    let newest = known.iter().map(|ca| {
        let is_renewal = |it: &&CertificateFacts| it.is_same_ca(ca) && it.not_after > ca.not_after;
        held.iter().find(is_renewal).unwrap_or(ca).clone()
    });
    tls.ca = pem(&Vec::from_iter(newest)).into();
    Ok(())
}

/// Tells a CA of the issuers above it that the members present. The file of an intermediate CA often
/// lacks them. A root has one during its rotation, for the clients that still have only the old CA.
pub(crate) fn add_presented_issuers(spec: &Cluster, authority: &mut CertificateAuthority) {
    if authority.intermediates().is_empty() && !matches!(rotation_file(spec), Ok(Some(_))) {
        return;
    }
    for node in identity::reachable(spec, spec.etcd_members()) {
        // If no member can be read, the chain stays short, and the CA counts as not trusted.
        if let Some(member) = spec.member(&node.name)
            && let Ok(presented) = presented_intermediates(spec, member)
        {
            authority.add_cross(&presented);
            authority.add_issuers(&presented);
        }
    }
}

/// Loads the CA, and checks that the cluster trusts it.
///
/// # Errors
/// Why the configured CA can't sign.
pub(crate) fn signer(
    spec: &Cluster,
    passphrase: Option<&str>,
    trusted: &[CertificateFacts],
) -> Result<Signer, String> {
    let named = ca_files(&spec.pki);
    let why = match load_declared_authority(&spec.hosts, &named, passphrase) {
        Ok(mut authority) => {
            add_presented_issuers(spec, &mut authority);
            if trusted.is_empty() || authority.is_trusted_by(trusted) {
                return Ok(Signer {
                    authority,
                    fallback_node: spec.ca_fallback.as_ref().map(|used| used.node.clone()),
                });
            }
            format!(
                "the CA {} is not the one this cluster trusts",
                authority.subject()
            )
        }
        Err(why) => why,
    };
    if matches!(rotation_file(spec), Ok(Some(_))) {
        return Err(format!(
            "{why}\nthe CA is being rotated; finish that first: {}",
            CertificateRequest::ROTATE_CA
        ));
    }
    let has_key = matches!(stat::is_file(spec.hosts.resolve(&named.key)), Ok(true));
    match on_node(spec, &named.key) {
        Some((holder, _)) if !has_key => Err(format!(
            "{why}\nthe CA's key was on {holder}, and no other node has a copy; if it is lost, \
             remove {holder}, point pki.ca at the same paths on another member, and run {}",
            CertificateRequest::ROTATE_CA
        )),
        _ => Err(why),
    }
}
