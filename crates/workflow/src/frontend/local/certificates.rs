//! Checks that the apiservers' certificates cover what clients of a virtual address ask for: the
//! address itself, or a name that resolves to it.
//!
//! Probes only ask for the one name in the front end's file, so they may accept a certificate that
//! clients reject.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use etcdha_host::{Hosts, files, tls_probe};
use etcdha_manifest::frontend::hosts::names_of;
use etcdha_model::{Frontend, Host, ServiceKey, Severity};
use etcdha_pki::inspect::{AlternativeNames, CertificateFacts};
use etcdha_planner::frontend_files::HOSTS;
use tokio::task::JoinSet;

use super::check::Finding;
use super::rule::Rule;

/// The first label of names that every apiserver certificate has, but that resolve to the
/// in-cluster service.
const IN_CLUSTER: &str = "kubernetes";

/// Checks the certificates of these servers.
pub(super) async fn check_certificates(
    frontend: &Frontend,
    servers: &BTreeSet<SocketAddr>,
    timeout: Duration,
) -> Vec<Finding> {
    let mut probes = JoinSet::new();
    for address in servers.iter().copied() {
        probes.spawn(async move {
            let host = Host::Ip(address.ip());
            let facts = tls_probe::probe(&Hosts::default(), &host, address.port(), timeout).await;
            let certificate = CertificateFacts::from_der(facts.ok()?.chain.first()?).ok()?;
            Some((address, certificate.extensions.names))
        });
    }
    let seen: BTreeMap<_, _> = probes.join_all().await.into_iter().flatten().collect();
    // A name that only DNS resolves to the address is known only if the front end's file has it.
    let hosts = files::read_optional(HOSTS)
        .ok()
        .flatten()
        .unwrap_or_default();
    let services = frontend.services.values();
    let findings = services.flat_map(|service| {
        let own = seen
            .iter()
            .filter(|(address, _)| service.servers.contains_key(address));
        coverage_findings(service.key, &names(frontend, &hosts, service.key.vip), own)
    });
    findings.collect()
}

/// Returns the names by which clients on this node know a virtual address.
fn names(frontend: &Frontend, hosts: &[u8], vip: IpAddr) -> BTreeSet<String> {
    let declared = match &frontend.probe.trust.server_name {
        Some(Host::Dns(name)) if name.split('.').next() != Some(IN_CLUSTER) => Some(name.clone()),
        _ => None,
    };
    let all = names_of(hosts, vip).chain(declared);
    all.map(|name| name.to_lowercase()).collect()
}

/// A certificate that covers neither the address nor a name is an error if others do, because then
/// some connections fail. If none does, clients may use a name that is unknown here.
fn coverage_findings<'s>(
    key: ServiceKey,
    names: &BTreeSet<String>,
    seen: impl Iterator<Item = (&'s SocketAddr, &'s AlternativeNames)>,
) -> Vec<Finding> {
    let covers = |found: &AlternativeNames| {
        let mut dns = found.dns.iter();
        found.ip.contains(&key.vip) || dns.any(|it| names.iter().any(|name| matches_name(it, name)))
    };
    let (good, bad): (Vec<_>, Vec<_>) = seen.partition(|(_, found)| covers(found));
    let asked: Vec<_> = std::iter::once(key.vip.to_string())
        .chain(names.iter().cloned())
        .collect();
    let findings = bad.into_iter().map(|(address, _)| Finding {
        rule: Rule::VipNotInCertificate,
        severity: if good.is_empty() { Severity::Warning } else { Severity::Error }, location: (),
        message: format!(
            "the certificate of {address} does not cover {}: clients that ask {key} for it refuse this apiserver{}",
            asked.join(" or "),
            if good.is_empty() { "" } else { ", and accept others" },
        ),
        fix: "reissue the apiserver's certificate with it (apiServer.certSANs of kubeadm's configuration)".to_owned(),
    });
    findings.collect()
}

/// Matches as TLS clients do: `*` stands for one label.
fn matches_name(pattern: &str, name: &str) -> bool {
    let pattern = pattern.to_lowercase();
    match pattern.strip_prefix("*.") {
        Some(rest) => name
            .split_once('.')
            .is_some_and(|(label, more)| !label.is_empty() && more == rest),
        None => pattern == name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_names(dns: &[&str], ips: &[&str]) -> AlternativeNames {
        AlternativeNames {
            dns: dns.iter().map(|&it| it.to_owned()).collect(),
            ip: ips.iter().map(|it| it.parse().unwrap()).collect(),
            ..AlternativeNames::default()
        }
    }

    fn found(names: &[&str], certificates: &[AlternativeNames]) -> Vec<(bool, String)> {
        let key = ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port: 6443,
        };
        let names = names.iter().map(|&it| it.to_owned()).collect();
        let addresses: Vec<_> = (1_u8..)
            .map(|number| SocketAddr::from(([10, 0, 0, number], 6443)))
            .take(certificates.len())
            .collect();
        let findings = coverage_findings(key, &names, addresses.iter().zip(certificates));
        let findings = findings.into_iter();
        findings
            .map(|it| (it.severity == Severity::Error, it.message))
            .collect()
    }

    #[test]
    fn one_certificate_without_the_address_is_an_error_and_all_are_a_warning() {
        let with = with_names(&["kubernetes"], &["169.254.247.1"]);
        let without = with_names(&["kubernetes"], &["10.0.0.2"]);
        let [(is_error, text)] = &found(&[], &[with.clone(), without.clone()])[..] else {
            panic!("one finding")
        };
        assert!(*is_error && text.contains("10.0.0.2:6443") && text.contains("169.254.247.1"));
        let all = found(&["api.test"], &[without.clone(), without]);
        assert_eq!(all.len(), 2);
        assert!(all.iter().all(|(is_error, _)| !is_error));
        // Either will do.
        let named = with_names(&["*.test"], &[]);
        assert_eq!(found(&["api.test"], &[with, named]), []);
    }

    #[test]
    fn names_are_those_that_resolve_to_the_vip() {
        let vip = "169.254.247.1".parse().unwrap();
        let hosts = "127.0.0.1 localhost\n169.254.247.1\tAPI.test api # two\n# 169.254.247.1 old\n";
        let mut frontend = Frontend::default();
        let asked = |frontend: &Frontend| {
            names(frontend, hosts.as_bytes(), vip)
                .into_iter()
                .collect::<Vec<_>>()
        };
        frontend.probe.trust.server_name = Some(Host::Dns("kubernetes.default".into()));
        assert_eq!(asked(&frontend), ["api", "api.test"]);
        frontend.probe.trust.server_name = Some(Host::Dns("lb.test".into()));
        assert_eq!(asked(&frontend), ["api", "api.test", "lb.test"]);
    }
}
