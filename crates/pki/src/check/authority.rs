//! Rules that check whether the CAs may sign etcd's certificates.
//!
//! Go, and therefore etcd, treats everything in the trust bundle as a root, but still checks each
//! chain against the CA's basic constraints, key usage and extended key usage.

use super::finding::{FileLocation, Findings};
use super::pairs::{LocatedCert, Node};
use super::rule::Rule;
use super::tree::PairUse;
use crate::inspect::{CERT_SIGN, CLIENT_AUTH, CertificateFacts, SERVER_AUTH};
use etcdha_model::request::CertificateRequest;

/// Runs the rules on the CA's files.
pub(super) fn check(node: &Node<'_>, findings: &mut Findings) {
    for cert in node.authorities() {
        authority(&cert, findings);
    }
}

fn authority(cert: &LocatedCert<'_>, findings: &mut Findings) {
    let new_ca = "put the CA that signs etcd's certificates in its place";
    let leaves = [SERVER_AUTH, CLIENT_AUTH];
    check_ca(cert.at, cert.facts, "its", (&leaves, new_ca), findings);
}

/// Checks an intermediate CA that is in a leaf's own file. Go checks the whole chain against the
/// leaf's intended use.
pub(super) fn intermediate(
    at: FileLocation<'_>,
    ca: &CertificateFacts,
    used_as: PairUse,
    findings: &mut Findings,
) {
    let prefix = format!("the intermediate CA {}: its", ca.subject.text);
    let fix = format!(
        "issue the leaf from a CA that may sign it, or from the root: {}",
        CertificateRequest::RENEW
    );
    check_ca(at, ca, &prefix, (used_as.usages(), &fix), findings);
}

/// Checks that a CA permits the usages that its leaves need. `prefix` starts the usage messages.
fn check_ca(
    at: FileLocation<'_>,
    ca: &CertificateFacts,
    prefix: &str,
    (needed, new_ca): (&[&str], &str),
    findings: &mut Findings,
) {
    if !ca.is_ca() {
        let found = match (ca.version, ca.extensions.basic_constraints) {
            (3, None) => "no basic constraints".to_owned(),
            (3, Some(_)) => "CA:FALSE".to_owned(),
            (version, _) => format!("a certificate of version {version}"),
        };
        let message = format!("{}: found {found}, expected CA:TRUE", ca.subject.text);
        return findings.error(Rule::NotACa, at, message, new_ca.to_owned());
    }
    if !ca.extensions.allows_key_usage(CERT_SIGN) {
        let usages = ca.extensions.key_usage.as_deref();
        let found = usages.unwrap_or_default().join(", ");
        let message = format!("{prefix} key usage is {found}, expected cert sign among them");
        findings.error(Rule::CaWithoutCertSign, at, message, new_ca.to_owned());
    }
    let missing = needed.iter().copied();
    let missing: Vec<&str> = missing
        .filter(|usage| !ca.extensions.allows_extended(usage))
        .collect();
    if !missing.is_empty() {
        let usages = ca.extensions.extended_key_usage.as_deref();
        let found = usages.unwrap_or_default().join(", ");
        let message = format!(
            "{prefix} extended key usage ({found}) bars its leaves from {}",
            missing.join(" and ")
        );
        let fix = "use a CA without extended key usage".to_owned();
        findings.error(Rule::CaUsage, at, message, fix);
    }
}
