//! Chooses the CA that signs for a member that joins or moves.
//!
//! The cluster file usually names the CA files on the first control plane node, which may be the
//! very host being replaced. kubeadm gives every control plane node a copy, which can be used then.
//!
//! Invariant: only a CA that the cluster trusts signs.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, node_path};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::{CertificateAuthority, ca_paths_of};
use etcdha_plan::certificate_file::pem;

use super::files_in_use::presented_intermediates;
use super::issuing::{ca_files, load_authority, load_declared_authority};
use super::lifetime::rotation_file;
use crate::node::files::ca_in;
use crate::{Cluster, node};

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

/// Tells an intermediate CA of the issuers above it that the members present. Its own file often
/// lacks them.
pub(crate) fn add_presented_issuers(spec: &Cluster, authority: &mut CertificateAuthority) {
    if authority.intermediates().is_empty() {
        return;
    }
    for node in node::identity::reachable(spec, spec.etcd_members()) {
        // If no member can be read, the chain stays short, and the CA counts as not trusted.
        if let Some(member) = spec.member(&node.name)
            && let Ok(presented) = presented_intermediates(spec, member)
        {
            authority.add_issuers(&presented);
        }
    }
}

/// The member whose host holds the CA's key, according to the cluster file.
pub(crate) fn ca_key_holder(spec: &ClusterSpec) -> Option<&MemberSpec> {
    let key = ca_files(&spec.pki).key;
    if let Some((name, _)) = node_path(&key) {
        return spec.member(&name);
    }
    let mut members = spec.members.iter();
    let by_root = members.find(|it| {
        it.root
            .as_ref()
            .is_some_and(|root| root.parent().is_some() && key.starts_with(root))
    });
    by_root.or_else(|| {
        let here = node::identity::on_this_machine(spec).pop()?;
        spec.member(&here)
            .filter(|_| key.starts_with(&spec.pki.host_dir))
    })
}

/// Loads the CA of the cluster file, or another node's copy if its host is down or has lost the
/// key.
///
/// # Errors
/// Why the configured CA can't sign.
pub(crate) fn signer(
    spec: &Cluster,
    passphrase: Option<&str>,
    trusted: &[CertificateFacts],
) -> Result<Signer, String> {
    let is_trusted = |authority: &CertificateAuthority| authority.is_trusted_by(trusted);
    let named = ca_files(&spec.pki);
    let mut loaded = load_declared_authority(&spec.hosts, &named, passphrase);
    if let Ok(authority) = &mut loaded {
        add_presented_issuers(spec, authority);
    }
    let why = match loaded {
        Ok(authority) if trusted.is_empty() || is_trusted(&authority) => {
            let fallback_node = None;
            return Ok(Signer {
                authority,
                fallback_node,
            });
        }
        Ok(other) => format!(
            "the CA {} is not the one this cluster trusts",
            other.subject()
        ),
        Err(why) => why,
    };
    if matches!(rotation_file(spec), Ok(Some(_))) {
        return Err(format!(
            "{why}\nthe CA is being rotated; finish that first: etcdha certs rotate-ca"
        ));
    }
    // No fallback if the key is not on a member's host, or exists but is wrong. An unreachable host
    // is what the fallback is for.
    let is_wrong = matches!(stat::is_file(spec.hosts.resolve(&named.key)), Ok(true));
    let Some(ca_key_holder) = ca_key_holder(spec).filter(|_| !is_wrong) else {
        return Err(why);
    };
    let names = ca_paths_of(&spec.pki);
    let others = spec
        .all_but_workers()
        .filter(|it| it.name != ca_key_holder.name);
    for node in node::identity::reachable(spec, others) {
        let [cert, key] =
            [&names.cert, &names.key].map(|name| node.path(spec.pki.host_dir.join(name)));
        let copy = load_authority(&cert, &key, passphrase);
        if let Some(authority) = copy.ok().filter(is_trusted) {
            let fallback_node = Some(node.name);
            return Ok(Signer {
                authority,
                fallback_node,
            });
        }
    }
    Err(format!(
        "{why}\nthe CA's key was on {}, and no other node has a copy",
        ca_key_holder.name
    ))
}

/// The plan note for a command that signs with another node's copy of the CA.
pub(crate) fn ca_fallback_note(fallback_node: &NodeName) -> String {
    format!(
        "The CA's key is not where pki.ca says, so the copy on {fallback_node} signs. Correct pki.ca afterwards."
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use etcdha_host::files::write_atomic;

    use super::*;

    /// Gives a host a CA, as kubeadm does; returns its certificate.
    fn install_ca(root: &Path, key: &rcgen::KeyPair) -> String {
        let mut ca = rcgen::CertificateParams::default();
        ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let cert = ca.self_signed(key).unwrap().pem();
        let ca_dir = root.join("etc/kubernetes/pki/etcd");
        fs::create_dir_all(&ca_dir).unwrap();
        write_atomic(ca_dir.join("ca.crt"), cert.as_bytes(), 0o644).unwrap();
        write_atomic(ca_dir.join("ca.key"), key.serialize_pem().as_bytes(), 0o600).unwrap();
        cert
    }

    #[test]
    fn a_copy_signs_only_for_a_key_that_a_host_has_lost_and_only_if_it_is_trusted() {
        let dir = tempfile::tempdir().unwrap();
        let key = || rcgen::KeyPair::generate().unwrap();
        install_ca(&dir.path().join("m2"), &key());
        let ours = install_ca(&dir.path().join("m3"), &key());
        let trusted = inspect::certificates(ours.as_bytes()).unwrap();
        let fallback_node = |ca_dir: &str, trusted: &[CertificateFacts]| {
            let at = dir.path().display();
            let mut text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {{version: 3.5.16}}\n\
                 pki: {{ca: {{cert: {at}/{ca_dir}/ca.crt, key: {at}/{ca_dir}/ca.key}}}}\nmembers:\n"
            );
            for n in 1..=3 {
                text += &format!("- {{name: m{n}, address: 10.0.0.{n}, root: {at}/m{n}}}\n");
            }
            let found = signer(
                &ClusterSpec::parse(&text).unwrap().spec.into(),
                None,
                trusted,
            );
            found.map(|signer| signer.fallback_node.map(|name| name.to_string()))
        };
        let on = |host: &str| format!("{host}/etc/kubernetes/pki/etcd");
        assert_eq!(fallback_node(&on("m3"), &trusted), Ok(None));
        assert_eq!(fallback_node(&on("m1"), &trusted), Ok(Some("m3".into())));
        assert!(
            fallback_node(&on("m1"), &[])
                .unwrap_err()
                .contains("no other node")
        );
        assert!(
            fallback_node(&on("m2"), &trusted)
                .unwrap_err()
                .contains("not the one")
        );
        assert!(
            fallback_node("offline", &trusted)
                .unwrap_err()
                .ends_with("does not exist")
        );
    }
}
