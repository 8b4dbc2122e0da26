//! Rules on leaf certificates: signed by a trusted CA, and valid for their use.

use super::finding::Findings;
use super::pairs::{LocatedCert, Node};
use super::rule::Rule;
use super::tree::PairUse;
use super::{authority, names};
use crate::inspect::{
    Authorities, CertificateFacts, DIGITAL_SIGNATURE, IssuerMismatch, SERVER_AUTH,
    broken_constraint, chain_to, other_key_id,
};
use etcdha_model::request::CertificateRequest;

fn reissue_advice() -> String {
    format!("reissue it: {}", CertificateRequest::RENEW)
}

/// Runs the rules on all certificates outside the CA's files.
pub(super) fn check(node: &Node<'_>, trusted: &[CertificateFacts], findings: &mut Findings) {
    let all = node.certificates();
    let known_cas = all.iter().map(|cert| cert.facts);
    let known_cas = known_cas.filter(|facts| facts.is_ca()).chain(trusted);
    let known_cas = Authorities::new(known_cas);
    let trusted = &Authorities::new(trusted);
    for cert in &all {
        match cert.used_as {
            Some(PairUse::Ca) => {}
            Some(used_as) if cert.is_first => {
                trust(cert, used_as, trusted, findings);
                usage(cert, used_as, findings);
                names::check(node, cert, used_as, findings);
            }
            Some(_) => {}
            None => issuer(cert, &known_cas, findings),
        }
    }
}

/// Checks that the chain leads to a trusted CA and satisfies the constraints of every CA in it.
fn trust(
    cert: &LocatedCert<'_>,
    used_as: PairUse,
    trusted: &Authorities<'_>,
    findings: &mut Findings,
) {
    // Without a CA there is nothing to verify against, and the missing CA is already reported.
    if trusted.is_empty() {
        return;
    }
    let leaf = cert.facts;
    let chain = match chain_to(leaf, &cert.following, trusted) {
        Ok(chain) => chain,
        Err(reasons) => return untrusted(cert, &reasons, trusted.len(), findings),
    };
    let Some(issuer) = chain.first() else {
        return;
    };
    if let Some(why) = other_key_id(leaf, issuer) {
        let message = format!("{why}; etcd accepts that, openssl does not");
        findings.warning(Rule::KeyIdMismatch, cert.at, message, reissue_advice());
    }
    for (below, ca) in chain.iter().enumerate() {
        // Trusted CAs are checked in their own files.
        if !trusted.contains(ca) {
            authority::intermediate(cert.at, ca, used_as, findings);
        }
        if let Some(limit) = ca.path_len().filter(|limit| below > *limit as usize) {
            let message = format!(
                "{below} intermediate CAs are below {}, which allows {limit}",
                ca.subject.text
            );
            let fix = "issue the leaf from a CA that is nearer to the root".to_owned();
            findings.error(Rule::PathLength, cert.at, message, fix);
        }
        if let Some(broken) = broken_constraint(ca, &leaf.extensions.names) {
            let message = format!("{} does not allow its name {broken}", ca.subject.text);
            let fix = "leave the name out, or use a CA without name constraints".to_owned();
            findings.error(Rule::NameConstraint, cert.at, message, fix);
        }
    }
    let first_to_expire = chain.iter().min_by_key(|ca| ca.not_after);
    if let Some(ca) = first_to_expire.filter(|ca| ca.not_after < leaf.not_after) {
        let message = format!(
            "it is valid until {}, its CA {} only until {}",
            names::date(leaf.not_after),
            ca.subject.text,
            names::date(ca.not_after)
        );
        let fix = "plan the CA's rotation for the earlier date".to_owned();
        findings.warning(Rule::OutlivesCa, cert.at, message, fix);
    }
}

/// Reports why the chain is not trusted. `count` is the number of trusted CAs; `reasons` may cover
/// only some of them.
fn untrusted(
    cert: &LocatedCert<'_>,
    reasons: &[IssuerMismatch],
    count: usize,
    findings: &mut Findings,
) {
    let same_name = reasons
        .iter()
        .find(|why| matches!(why, IssuerMismatch::OtherKey { .. }));
    let looks_the_same = reasons
        .iter()
        .any(|why| matches!(why, IssuerMismatch::OtherName { issuer, ca } if issuer == ca));
    let unverifiable = reasons
        .iter()
        .find(|why| matches!(why, IssuerMismatch::Unverifiable { .. }));
    if let Some(why) = same_name {
        let message = why.to_string();
        let fix = format!(
            "put the CA that signed it in the trust bundle, or reissue it: {}",
            CertificateRequest::RENEW
        );
        findings.error(Rule::WrongCaSameName, cert.at, message, fix);
    } else if looks_the_same {
        // Tools differ in the string types they write; Go, and so etcd, compares bytes.
        let message = format!(
            "its issuer {:?} looks like a trusted CA but is encoded differently: to etcd that is \
             another CA",
            cert.facts.issuer.text
        );
        findings.error(Rule::WrongCaSameName, cert.at, message, reissue_advice());
    } else if let Some(why) = unverifiable {
        findings.error(
            Rule::Unverifiable,
            cert.at,
            why.to_string(),
            reissue_advice(),
        );
    } else {
        let names = reasons.iter().filter_map(|why| match why {
            IssuerMismatch::OtherName { ca, .. } => Some(format!("{ca:?}")),
            _ => None,
        });
        let names: Vec<_> = names.collect();
        let more = match count.saturating_sub(names.len()) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let message = format!(
            "its issuer is {:?}, but the trusted CAs are {}{more}",
            cert.facts.issuer.text,
            names.join(", ")
        );
        findings.error(Rule::NotSignedByCa, cert.at, message, reissue_advice());
    }
}

/// Checks that the certificate has the usages that it needs, and no more.
fn usage(cert: &LocatedCert<'_>, used_as: PairUse, findings: &mut Findings) {
    let facts = cert.facts;
    if facts.is_ca() {
        let message = format!(
            "the {used_as} certificate is a CA: whoever holds its key can issue certificates"
        );
        findings.error(Rule::LeafIsCa, cert.at, message, reissue_advice());
    }
    let missing: Vec<&str> = used_as
        .usages()
        .iter()
        .copied()
        .filter(|usage| !facts.extensions.allows_extended(usage))
        .collect();
    let found = match facts.extensions.extended_key_usage.as_deref() {
        None => "none".to_owned(),
        Some(list) => list.join(", "),
    };
    if !missing.is_empty() {
        let reason = match used_as {
            PairUse::Server => ", because etcd's gRPC gateway dials its own listener with it",
            PairUse::Peer => ", because a member both dials and is dialled",
            PairUse::Client | PairUse::Ca => "",
        };
        let message = format!(
            "its extended key usage is {found}, a {used_as} certificate needs {}{reason}",
            used_as.usages().join(" and ")
        );
        findings.error(Rule::MissingUsage, cert.at, message, reissue_advice());
    }
    let has_server_auth = facts
        .extensions
        .extended_key_usage
        .as_ref()
        .is_some_and(|_| facts.extensions.allows_extended(SERVER_AUTH));
    if used_as == PairUse::Client && has_server_auth {
        let message = format!(
            "its extended key usage is {found}: a client certificate needs client auth only, with \
             this one a client can pose as a server"
        );
        findings.warning(Rule::NeedlessUsage, cert.at, message, reissue_advice());
    }
    if !facts.extensions.allows_key_usage(DIGITAL_SIGNATURE) {
        let found = facts
            .extensions
            .key_usage
            .as_deref()
            .unwrap_or_default()
            .join(", ");
        let message = format!("its key usage is {found}, expected digital signature among them");
        findings.warning(Rule::KeyUsage, cert.at, message, reissue_advice());
    }
}

/// Checks that a certificate of unknown use was signed by any known CA.
fn issuer(cert: &LocatedCert<'_>, known_cas: &Authorities<'_>, findings: &mut Findings) {
    // An intermediate CA is trusted by itself, and its root is often kept elsewhere.
    if cert.facts.is_ca() {
        return;
    }
    if !known_cas.may_have_signed(cert.facts) {
        let message = format!(
            "no CA in the tree signed it; its issuer is {:?}",
            cert.facts.issuer.text
        );
        let fix = "put its CA beside it, or remove it if nothing uses it".to_owned();
        findings.warning(Rule::NotSignedByCa, cert.at, message, fix);
    }
}
