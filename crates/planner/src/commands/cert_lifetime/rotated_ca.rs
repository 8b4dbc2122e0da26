//! Finds the CA that `certs rotate etcd-ca` replaces: the one for everything, or one of two separate ones.

use etcdha_inventory::certificate_files::{CertificateFile, CertificateFiles};
use etcdha_model::request::CertificateRequest;
use etcdha_model::{ClusterSpec, Refusal, RefusalId, advice};
use etcdha_pki::inspect::{CertificateFacts, signed_by};

/// Returns the CA of the members' certificates, followed by its leaves. If peers have a CA of their
/// own, `for_peers` chooses that.
///
/// # Errors
/// It is no root, or is not etcd's alone.
pub fn with_leaves(
    spec: &ClusterSpec,
    stored: &CertificateFiles,
    for_peers: bool,
) -> Result<Vec<CertificateFacts>, Refusal> {
    let served = |port| Vec::from_iter(stored.served_by_etcd(port).map(|(_, leaf)| leaf));
    let mut wanted = served(spec.etcd.client_port);
    let mut others = served(spec.etcd.peer_port);
    if for_peers || wanted.is_empty() {
        std::mem::swap(&mut wanted, &mut others);
    }
    let count_signed = |leaves: &[&CertificateFacts], ca| {
        leaves
            .iter()
            .filter(|leaf| signed_by(leaf, ca).is_ok())
            .count()
    };
    let mut signers = stored.certificates().filter(|ca| {
        ca.is_ca()
            && !wanted.is_empty()
            && count_signed(&wanted, ca) == wanted.len()
            && [0, others.len()].contains(&count_signed(&others, ca))
    });
    let old = signers
        .next()
        .ok_or_else(|| unusable("the members' certificates are not all signed by one CA"))?;
    let old = signers.chain([old]).find(|ca| ca.self_signed).ok_or_else(|| {
        let what = format!(
            "etcd's CA can't be rotated: {} is an intermediate CA, which only its issuer can replace",
            old.subject.text
        );
        let fix = advice!("have it revoked and get a new one, name that under pki.ca, then: {}", CertificateRequest::RENEW);
        Refusal::new(RefusalId::CaUnusable, what, fix)
    })?;
    if for_peers && count_signed(&others, old) > 0 {
        let what = "peers have no CA of their own";
        return Err(Refusal::new(
            RefusalId::CaUnusable,
            what,
            "run this without --peers",
        ));
    }
    let is_shared = |file: &&CertificateFile| {
        let mut held = file.certificates();
        !file.is_for_etcd && held.any(|held| held.public_key.same_key(&old.public_key))
    };
    if let Some(file) = stored.files.iter().find(is_shared) {
        let path = file.shown.display();
        return Err(unusable(&format!("Kubernetes uses the same CA, in {path}")));
    }
    let leaves = stored.certificates();
    let leaves = leaves.filter(|leaf| !leaf.is_ca() && signed_by(leaf, old).is_ok());
    Ok([old].into_iter().chain(leaves).cloned().collect())
}

/// Returns true if members present certificates at this port, and these CAs have signed none.
pub fn has_other_ca(stored: &CertificateFiles, port: u16, rotated: [&CertificateFacts; 2]) -> bool {
    let mut served = stored.served_by_etcd(port).peekable();
    served.peek().is_some()
        && served.all(|(_, leaf)| rotated.iter().all(|ca| signed_by(leaf, ca).is_err()))
}

pub fn unusable(why: &str) -> Refusal {
    Refusal::new(
        RefusalId::CaUnusable,
        format!("etcd's CA can't be rotated: {why}"),
        advice!("if it only expires: {}", CertificateRequest::RENEW_CA),
    )
}
