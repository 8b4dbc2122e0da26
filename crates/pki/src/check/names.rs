//! Rules that check whether server and peer certificates cover every name that clients dial.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use etcdha_model::Host;
use etcdha_model::request::CertificateRequest;
use jiff::Timestamp;

use super::finding::{Findings, Severity};
use super::pairs::{LocatedCert, Node};
use super::rule::Rule;
use super::tree::PairUse;
use crate::inspect::covers;

fn reissue_advice() -> String {
    format!(
        "reissue it with the names of the cluster file: {}",
        CertificateRequest::RENEW
    )
}

/// Runs the rules on names.
pub(super) fn check(
    node: &Node<'_>,
    cert: &LocatedCert<'_>,
    used_as: PairUse,
    findings: &mut Findings,
) {
    if !used_as.is_dialled() {
        return;
    }
    let names = &cert.facts.extensions.names;
    if names.dns.is_empty() && names.ip.is_empty() {
        let message = format!(
            "the {used_as} certificate carries no DNS name or address; the common name does not count"
        );
        return findings.error(Rule::NoNames, cert.at, message, reissue_advice());
    }
    addresses(node, cert, used_as, findings);
    dns_names(node, cert, findings);
    loopbacks(node, cert, used_as, findings);
}

fn listed_names(cert: &LocatedCert<'_>) -> String {
    let names: Vec<String> = cert.facts.extensions.names.iter().collect();
    names.join(" ")
}

fn addresses(node: &Node<'_>, cert: &LocatedCert<'_>, used_as: PairUse, findings: &mut Findings) {
    for (index, address) in node.tree.addresses.iter().enumerate() {
        if covers(cert.facts, &Host::Ip(*address)) {
            continue;
        }
        let what = if index == 0 {
            "the advertised address "
        } else {
            ""
        };
        let text = address.to_string();
        let dns = &cert.facts.extensions.names.dns;
        let among_names = if dns.contains(&text) {
            "; it is listed among the DNS names, where it does not count"
        } else {
            ""
        };
        let message = format!(
            "the {used_as} certificate lacks {what}{address}, found {}{among_names}",
            listed_names(cert)
        );
        findings.error(Rule::MissingAddress, cert.at, message, reissue_advice());
    }
}

fn dns_names(node: &Node<'_>, cert: &LocatedCert<'_>, findings: &mut Findings) {
    let mut missing = |severity, name: &str| {
        let host = name.parse::<Host>();
        if host.is_ok_and(|host| !covers(cert.facts, &host)) {
            let message = format!("it lacks the name {name}, found {}", listed_names(cert));
            findings.push(
                severity,
                Rule::MissingName,
                cert.at,
                message,
                reissue_advice(),
            );
        }
    };
    if let Some(node) = &node.tree.node {
        missing(Severity::Warning, node.as_str());
    }
    let pair = node.expected(cert.at.path);
    for name in pair.iter().flat_map(|pair| &pair.extra_names) {
        missing(Severity::Error, name);
    }
}

/// Checks the loopback names. The local apiserver and probes dial the loopback address of the
/// node's address family. That of a family in which the node has no address is not required.
fn loopbacks(node: &Node<'_>, cert: &LocatedCert<'_>, used_as: PairUse, findings: &mut Findings) {
    // If the node's addresses are unknown, use those in its certificate.
    let addresses = match node.tree.addresses.as_slice() {
        [] => &cert.facts.extensions.names.ip,
        known => known,
    };
    let mut own = addresses.iter().filter(|address| !address.is_loopback());
    let has_v6 = own.clone().any(IpAddr::is_ipv6);
    let v6_only = has_v6 && own.all(IpAddr::is_ipv6);
    let (v4, v6) = (
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    );
    let dialled = if v6_only { v6 } else { v4 };
    let mut hosts = vec![Host::Dns("localhost".to_owned())];
    hosts.extend((!v6_only).then_some(Host::Ip(v4)));
    hosts.extend(has_v6.then_some(Host::Ip(v6)));
    let missing: Vec<&Host> = hosts
        .iter()
        .filter(|host| !covers(cert.facts, host))
        .collect();
    if missing.is_empty() {
        return;
    }
    let (severity, reason) = if used_as == PairUse::Server && missing.contains(&&Host::Ip(dialled))
    {
        (
            Severity::Error,
            format!("; the apiserver on the node dials {dialled}"),
        )
    } else {
        (Severity::Warning, String::new())
    };
    let text = |host: &&Host| match host {
        Host::Ip(ip) => ip.to_string(),
        Host::Dns(name) => name.clone(),
    };
    let list: Vec<String> = missing.iter().map(text).collect();
    let message = format!(
        "it lacks {}, found {}{reason}",
        list.join(" and "),
        listed_names(cert)
    );
    findings.push(
        severity,
        Rule::MissingLoopback,
        cert.at,
        message,
        reissue_advice(),
    );
}

/// Formats the UTC date of a timestamp.
pub(super) fn date(at: Timestamp) -> String {
    at.to_string().chars().take(10).collect()
}
