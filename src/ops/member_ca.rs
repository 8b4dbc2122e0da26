//! Which CA signs for a member that joins or moves.
//!
//! The cluster file usually names the files on the first master, which may be the very host that is replaced. kubeadm gives every
//! control plane node a copy.
//!
//! Invariant: only a CA that the cluster trusts signs.

use crate::cluster::ClusterAccess;
use crate::model::{CaFiles, ClusterSpec, MemberSpec, NodeName};
use crate::pki::inspect::{self, CertificateFacts};
use crate::pki::{CertificateAuthority, ca_paths};
use crate::sys::look;

use super::host_identity;
use super::issuing::{ca_files, load_authority};

/// A CA that can sign.
pub(super) struct Signer {
    pub(super) authority: CertificateAuthority,
    /// The node whose copy it is, where the named files are out of reach.
    pub(super) lender: Option<NodeName>,
}

/// The CAs that servers are verified with.
pub(super) fn trusted(access: &ClusterAccess) -> Vec<CertificateFacts> {
    let tls = access.tls.as_ref();
    let bundle = tls.map(|tls| inspect::certificates(&tls.ca));
    bundle.and_then(Result::ok).unwrap_or_default()
}

/// The member on whose host the cluster file has the CA's key.
pub(super) fn keeper(spec: &ClusterSpec) -> Option<&MemberSpec> {
    let key = ca_files(&spec.pki).key;
    let mut members = spec.members.iter();
    let there = members.find(|it| {
        it.root
            .as_ref()
            .is_some_and(|root| root.parent().is_some() && key.starts_with(root))
    });
    there.or_else(|| {
        let here = host_identity::on_this_machine(spec).pop()?;
        spec.member(&here)
            .filter(|_| key.starts_with(&spec.pki.host_dir))
    })
}

/// Loads the CA of the cluster file, or another node's copy where its host is down or has lost the key.
///
/// # Errors
/// Why the named one can't sign.
pub(super) fn signer(
    spec: &ClusterSpec,
    passphrase: Option<&str>,
    trusted: &[CertificateFacts],
) -> Result<Signer, String> {
    let is_trusted = |authority: &CertificateAuthority| {
        let mut known = trusted.iter();
        known.any(|facts| facts.der == authority.certificate_der())
    };
    let named = ca_files(&spec.pki);
    let why = match load_authority(&named, passphrase) {
        Ok(authority) if trusted.is_empty() || is_trusted(&authority) => {
            let lender = None;
            return Ok(Signer { authority, lender });
        }
        Ok(other) => format!(
            "the CA {} is not the one this cluster trusts",
            other.subject()
        ),
        Err(why) => why,
    };
    // A key that is kept elsewhere, or that is there and wrong, is the operator's to see to.
    let Some(keeper) = keeper(spec).filter(|_| !look::is_file(&named.key)) else {
        return Err(why);
    };
    let names = ca_paths(spec.pki.layout);
    let others = spec.members.iter().filter(|it| it.name != keeper.name);
    for node in host_identity::reachable(spec, others) {
        let copy = CaFiles {
            cert: node.local(&spec.pki.host_dir.join(&names.cert)),
            key: node.local(&spec.pki.host_dir.join(&names.key)),
        };
        if let Some(authority) = load_authority(&copy, passphrase).ok().filter(is_trusted) {
            let lender = Some(node.name);
            return Ok(Signer { authority, lender });
        }
    }
    Err(format!(
        "{why}\nthe CA's key was on {}, and no other node has a copy",
        keeper.name
    ))
}

/// For the plan of a command that has borrowed the CA.
pub(super) fn borrowed(lender: &NodeName) -> String {
    format!(
        "The CA's key is not where pki.ca says, so the copy on {lender} signs. Correct pki.ca afterwards."
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::sys::files::write_atomic;

    /// Gives a host a CA, as kubeadm does; returns its certificate.
    fn give(root: &Path, key: &rcgen::KeyPair) -> String {
        let mut ca = rcgen::CertificateParams::default();
        ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let cert = ca.self_signed(key).unwrap().pem();
        let place = root.join("etc/kubernetes/pki/etcd");
        fs::create_dir_all(&place).unwrap();
        write_atomic(&place.join("ca.crt"), cert.as_bytes(), 0o644).unwrap();
        write_atomic(&place.join("ca.key"), key.serialize_pem().as_bytes(), 0o600).unwrap();
        cert
    }

    #[test]
    fn a_copy_signs_only_for_a_key_that_a_host_has_lost_and_only_if_it_is_trusted() {
        let dir = tempfile::tempdir().unwrap();
        let key = || rcgen::KeyPair::generate().unwrap();
        give(&dir.path().join("m2"), &key());
        let ours = give(&dir.path().join("m3"), &key());
        let trusted = inspect::certificates(ours.as_bytes()).unwrap();
        let lender = |place: &str, trusted: &[CertificateFacts]| {
            let at = dir.path().display();
            let mut text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {{version: 3.5.16}}\n\
                 pki: {{ca: {{cert: {at}/{place}/ca.crt, key: {at}/{place}/ca.key}}}}\nmembers:\n"
            );
            for n in 1..=3 {
                text += &format!("- {{name: m{n}, address: 10.0.0.{n}, root: {at}/m{n}}}\n");
            }
            let found = signer(&ClusterSpec::parse(&text).unwrap().spec, None, trusted);
            found.map(|signer| signer.lender.map(|name| name.to_string()))
        };
        let on = |host: &str| format!("{host}/etc/kubernetes/pki/etcd");
        assert_eq!(lender(&on("m3"), &trusted), Ok(None));
        assert_eq!(lender(&on("m1"), &trusted), Ok(Some("m3".into())));
        assert!(
            lender(&on("m1"), &[])
                .unwrap_err()
                .contains("no other node")
        );
        assert!(
            lender(&on("m2"), &trusted)
                .unwrap_err()
                .contains("not the one")
        );
        assert!(
            lender("offline", &trusted)
                .unwrap_err()
                .ends_with("does not exist")
        );
    }
}
