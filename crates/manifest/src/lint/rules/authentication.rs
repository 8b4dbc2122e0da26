//! M020–M029: authentication and encryption of connections to etcd.

use etcdha_model::{EtcdUrl, Scheme};

use super::urls::lacks_advertised;
use crate::lint::check::{Check, Sink};
use crate::lint::rule::Rule;
use crate::lint::subject::{Workload, is_loopback};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (
        Rule::PeerClientCertAuthOff,
        Check::Etcd(peer_client_cert_auth),
    ),
    (Rule::ClientCertAuthOff, Check::Etcd(client_cert_auth)),
    (Rule::TrustedCaMissing, Check::Etcd(trusted_ca)),
    (Rule::PeerTrustedCaMissing, Check::Etcd(peer_trusted_ca)),
    (Rule::ClientHttp, Check::Etcd(client_http)),
    (Rule::PeerHttp, Check::Etcd(peer_http)),
    (Rule::KeyPairMissing, Check::Etcd(key_pair)),
    (Rule::SelfSignedTls, Check::Etcd(self_signed)),
    (Rule::MetricsExposed, Check::Etcd(metrics_exposed)),
    (Rule::SanCheckOff, Check::Etcd(san_check_off)),
];

fn listens_with(workload: &Workload<'_>, flag: &str, scheme: Scheme) -> bool {
    workload
        .valid_urls(flag)
        .iter()
        .any(|url| url.scheme == scheme)
}

fn is_off(workload: &Workload<'_>, flag: &str) -> bool {
    workload.flags.is_true(flag) == Some(false)
}

fn peer_client_cert_auth(workload: &Workload<'_>, sink: &mut Sink) {
    if listens_with(workload, "listen-peer-urls", Scheme::Https)
        && is_off(workload, "peer-client-cert-auth")
        && workload.flags.get("peer-trusted-ca-file").is_none()
    {
        let address = reached_at(workload, "initial-advertise-peer-urls");
        let message = format!("anyone who reaches {address} can act as a peer and read all data");
        let at = workload.at("peer-client-cert-auth");
        sink.report(at, message, "add --peer-client-cert-auth=true");
    }
}

fn client_cert_auth(workload: &Workload<'_>, sink: &mut Sink) {
    if listens_with(workload, "listen-client-urls", Scheme::Https)
        && is_off(workload, "client-cert-auth")
        && workload.flags.get("trusted-ca-file").is_none()
    {
        let address = reached_at(workload, "advertise-client-urls");
        let message = format!("anyone who reaches {address} can read and write every Secret");
        let at = workload.at("client-cert-auth");
        sink.report(at, message, "add --client-cert-auth=true");
    }
}

/// The address of the first URL, for a message.
fn reached_at(workload: &Workload<'_>, flag: &str) -> String {
    let url = workload.valid_urls(flag).into_iter().next();
    url.map_or_else(
        || "this host".into(),
        |url| format!("{}:{}", url.host, url.port),
    )
}

fn trusted_ca(workload: &Workload<'_>, sink: &mut Sink) {
    ca_for(workload, "client-cert-auth", "trusted-ca-file", sink);
}

fn peer_trusted_ca(workload: &Workload<'_>, sink: &mut Sink) {
    ca_for(
        workload,
        "peer-client-cert-auth",
        "peer-trusted-ca-file",
        sink,
    );
}

fn ca_for(workload: &Workload<'_>, auth: &str, ca: &str, sink: &mut Sink) {
    let is_on = workload.flags.is_true(auth) == Some(true);
    if is_on && workload.flags.get(ca).is_none() {
        let message = format!("--{auth} without --{ca}: no certificate of yours is accepted");
        sink.report(workload.at(auth), message, format!("add --{ca}=…/ca.crt"));
    }
}

fn client_http(workload: &Workload<'_>, sink: &mut Sink) {
    report_plain_http(
        workload,
        ["listen-client-urls", "advertise-client-urls"],
        sink,
    );
}

fn peer_http(workload: &Workload<'_>, sink: &mut Sink) {
    let flags = ["listen-peer-urls", "initial-advertise-peer-urls"];
    let urls = flags.iter().flat_map(|flag| workload.valid_urls(flag));
    // A single member has no peers, and M101 reports that none can join.
    if workload.is_alone() && urls.into_iter().all(|url| is_loopback(&url.host)) {
        return;
    }
    report_plain_http(workload, flags, sink);
}

/// Reports plain HTTP once for both flags, since a plain listener is also advertised as such.
fn report_plain_http(workload: &Workload<'_>, flags: [&str; 2], sink: &mut Sink) {
    let found: Vec<(&str, EtcdUrl)> = flags
        .into_iter()
        .filter(|flag| !lacks_advertised(workload, flag))
        .filter_map(|flag| {
            let mut urls = workload.valid_urls(flag).into_iter();
            Some((flag, urls.find(|url| url.scheme == Scheme::Http)?))
        })
        .collect();
    let given = found
        .iter()
        .find(|(flag, _)| workload.flags.get(flag).is_some());
    let Some((flag, url)) = given.or(found.first()) else {
        return;
    };
    let message = match given {
        Some(_) => format!("--{flag}: {url} is clear text without authentication"),
        None => format!("--{flag} is not set: etcd takes {url}, clear text without authentication"),
    };
    let named: Vec<String> = found.iter().map(|(flag, _)| format!("--{flag}")).collect();
    let fix = format!("use https in {}", named.join(" and "));
    sink.report(workload.at(flag), message, fix);
}

fn key_pair(workload: &Workload<'_>, sink: &mut Sink) {
    let sides = [
        ("listen-client-urls", "auto-tls", ["cert-file", "key-file"]),
        (
            "listen-peer-urls",
            "peer-auto-tls",
            ["peer-cert-file", "peer-key-file"],
        ),
    ];
    for (listen, auto, pair) in sides {
        if !listens_with(workload, listen, Scheme::Https) || !is_off(workload, auto) {
            continue;
        }
        let missing: Vec<String> = pair
            .iter()
            .filter(|flag| workload.flags.get(flag).is_none())
            .map(|flag| format!("--{flag}"))
            .collect();
        let are = match missing.len() {
            0 => continue,
            1 => "is",
            _ => "are",
        };
        let missing = missing.join(" and ");
        let message = format!("--{listen} is https but {missing} {are} missing: etcd exits");
        sink.report(workload.at(listen), message, format!("add {missing}"));
    }
}

fn self_signed(workload: &Workload<'_>, sink: &mut Sink) {
    for flag in ["auto-tls", "peer-auto-tls"] {
        if workload.flags.is_true(flag) == Some(true) {
            let message = format!("--{flag}: etcd makes a certificate that nobody verifies");
            sink.report(workload.at(flag), message, "issue certificates from a CA");
        }
    }
}

fn metrics_exposed(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "listen-metrics-urls";
    let urls = workload.valid_urls(flag);
    let exposed = |url: &&EtcdUrl| url.scheme == Scheme::Http && !is_loopback(&url.host);
    if let Some(url) = urls.iter().find(exposed) {
        let message = format!("{url} serves metrics to anyone who reaches it");
        sink.report(workload.at(flag), message, "listen on loopback");
    }
}

fn san_check_off(workload: &Workload<'_>, sink: &mut Sink) {
    let flags = [
        "peer-skip-client-san-verification",
        "experimental-peer-skip-client-san-verification",
    ];
    for flag in flags {
        if workload.flags.is_true(flag) == Some(true) {
            let message =
                format!("--{flag}: a peer's certificate is not checked against its address");
            sink.report(workload.at(flag), message, format!("remove --{flag}"));
        }
    }
}
