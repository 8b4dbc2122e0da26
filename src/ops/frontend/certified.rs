//! Whether apiservers' certificates bear what clients of a virtual address ask for: the address itself, or a name that leads there.
//!
//! Probes ask for the one name that the front end's file has, so they are content with a certificate that clients refuse.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::task::JoinSet;

use super::check::Finding;
use crate::model::{Frontend, Host, ServiceKey};
use crate::ops::frontend_files::HOSTS;
use crate::pki::inspect::{AlternativeNames, CertificateFacts};
use crate::sys::{files, tls_probe};

/// Names that every apiserver's certificate has, and that lead elsewhere: to the service in the cluster.
const IN_CLUSTER: &str = "kubernetes";

/// Looks at the certificates of these servers.
pub(super) async fn certified(
    frontend: &Frontend,
    servers: &BTreeSet<SocketAddr>,
    patience: Duration,
) -> Vec<Finding> {
    let mut looks = JoinSet::new();
    for address in servers.iter().copied() {
        looks.spawn(async move {
            let host = Host::Ip(address.ip());
            let facts = tls_probe::probe(&host, address.port(), patience).await;
            let certificate = CertificateFacts::from_der(facts.ok()?.chain.first()?).ok()?;
            Some((address, certificate.extensions.names))
        });
    }
    let seen: BTreeMap<_, _> = looks.join_all().await.into_iter().flatten().collect();
    // Names that only DNS leads there are known where the file has one.
    let hosts = files::read_optional(HOSTS.as_ref()).ok().flatten();
    let hosts = String::from_utf8_lossy(&hosts.unwrap_or_default()).into_owned();
    let services = frontend.services.values();
    let findings = services.flat_map(|service| {
        let own = seen
            .iter()
            .filter(|(address, _)| service.servers.contains_key(address));
        judged(service.key, &names(frontend, &hosts, service.key.vip), own)
    });
    findings.collect()
}

/// The names by which clients of this node know a virtual address.
fn names(frontend: &Frontend, hosts: &str, vip: IpAddr) -> BTreeSet<String> {
    let lines = hosts
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default());
    let named = lines.flat_map(|line| {
        let mut words = line.split_whitespace();
        let leads_there = words.next().and_then(|it| it.parse().ok()) == Some(vip);
        words.filter(move |_| leads_there)
    });
    let declared = match &frontend.probe.trust.server_name {
        Some(Host::Dns(name)) if name.split('.').next() != Some(IN_CLUSTER) => Some(name.clone()),
        _ => None,
    };
    let all = named.map(str::to_owned).chain(declared);
    all.map(|name| name.to_lowercase()).collect()
}

/// A certificate without any of them is a mistake where others have one: then some connections fail. Where none has, clients may use a
/// name that is not known here.
fn judged<'s>(
    key: ServiceKey,
    names: &BTreeSet<String>,
    seen: impl Iterator<Item = (&'s SocketAddr, &'s AlternativeNames)>,
) -> Vec<Finding> {
    let bears = |found: &AlternativeNames| {
        let mut dns = found.dns.iter();
        found.ip.contains(&key.vip) || dns.any(|it| names.iter().any(|name| fits(it, name)))
    };
    let (good, bad): (Vec<_>, Vec<_>) = seen.partition(|(_, found)| bears(found));
    let asked: Vec<_> = std::iter::once(key.vip.to_string())
        .chain(names.iter().cloned())
        .collect();
    let findings = bad.into_iter().map(|(address, _)| Finding {
        id: "vip-not-in-certificate",
        is_error: !good.is_empty(),
        message: format!(
            "the certificate of {address} does not bear {}: clients that ask {key} for it refuse this apiserver{}",
            asked.join(" or "),
            if good.is_empty() { "" } else { ", and take others" },
        ),
        fix: "reissue the apiserver's certificate with it (apiServer.certSANs of kubeadm's configuration)".to_owned(),
    });
    findings.collect()
}

/// As TLS clients compare: a star stands for one label.
fn fits(pattern: &str, name: &str) -> bool {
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

    fn bearing(dns: &[&str], ips: &[&str]) -> AlternativeNames {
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
        let findings = judged(key, &names, addresses.iter().zip(certificates));
        let findings = findings.into_iter();
        findings.map(|it| (it.is_error, it.message)).collect()
    }

    #[test]
    fn one_certificate_without_the_address_is_an_error_and_all_are_a_warning() {
        let with = bearing(&["kubernetes"], &["169.254.247.1"]);
        let without = bearing(&["kubernetes"], &["10.0.0.2"]);
        let [(is_error, text)] = &found(&[], &[with.clone(), without.clone()])[..] else {
            panic!("one finding")
        };
        assert!(*is_error && text.contains("10.0.0.2:6443") && text.contains("169.254.247.1"));
        let all = found(&["api.test"], &[without.clone(), without]);
        assert_eq!(all.len(), 2);
        assert!(all.iter().all(|(is_error, _)| !is_error));
        // Either will do.
        let named = bearing(&["*.test"], &[]);
        assert_eq!(found(&["api.test"], &[with, named]), []);
    }

    #[test]
    fn names_are_those_that_lead_there() {
        let vip = "169.254.247.1".parse().unwrap();
        let hosts = "127.0.0.1 localhost\n169.254.247.1\tAPI.test api # two\n# 169.254.247.1 old\n";
        let mut frontend = Frontend::default();
        let asked =
            |frontend: &Frontend| names(frontend, hosts, vip).into_iter().collect::<Vec<_>>();
        frontend.probe.trust.server_name = Some(Host::Dns("kubernetes.default".into()));
        assert_eq!(asked(&frontend), ["api", "api.test"]);
        frontend.probe.trust.server_name = Some(Host::Dns("lb.test".into()));
        assert_eq!(asked(&frontend), ["api", "api.test", "lb.test"]);
    }
}
