//! M070–M079: whether the certificates will be accepted. These rules need the host's files.

use etcdha_model::request::CertificateRequest;
use etcdha_model::{counted, shell_word};
use jiff::{SignedDuration, Timestamp};

use crate::flags::Program;
use crate::lint::check::{Check, Sink};
use crate::lint::evidence::{CertificateFact, PathFact};
use crate::lint::rule::Rule;
use crate::lint::subject::{Workload, is_unspecified};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::SanLacksAdvertised, Check::Etcd(san_lacks_advertised)),
    (Rule::SanLacksListened, Check::Etcd(san_lacks_listened)),
    (Rule::SanEmpty, Check::Etcd(san_empty)),
    (Rule::ExtendedKeyUsage, Check::Etcd(extended_key_usage)),
    (Rule::CertificateValidity, Check::Program(validity)),
    (Rule::CertificateExpires, Check::Program(expires)),
    (Rule::CertificateIssuer, Check::Etcd(issuer)),
    (Rule::KeyMismatch, Check::Program(key_mismatch)),
    (Rule::KeyReadable, Check::Program(key_readable)),
    (Rule::NotACertificate, Check::Program(not_a_certificate)),
];

/// A certificate, its key and the CA it is checked against, as flags of a program.
pub(in crate::lint) struct Chain {
    pub(in crate::lint) program: Program,
    pub(in crate::lint) cert: &'static str,
    pub(in crate::lint) key: &'static str,
    pub(in crate::lint) ca: &'static str,
}

/// All chains of both programs.
pub(in crate::lint) const CHAINS: [Chain; 4] = [
    SERVER,
    PEER,
    Chain {
        program: Program::Etcd,
        cert: "client-cert-file",
        key: "client-key-file",
        ca: "trusted-ca-file",
    },
    Chain {
        program: Program::Apiserver,
        cert: "etcd-certfile",
        key: "etcd-keyfile",
        ca: "etcd-cafile",
    },
];

const SERVER: Chain = Chain {
    program: Program::Etcd,
    cert: "cert-file",
    key: "key-file",
    ca: "trusted-ca-file",
};
const PEER: Chain = Chain {
    program: Program::Etcd,
    cert: "peer-cert-file",
    key: "peer-key-file",
    ca: "peer-trusted-ca-file",
};

/// Warn this long before a certificate expires.
const SOON: SignedDuration = SignedDuration::from_hours(30 * 24);

fn chains(workload: &Workload<'_>) -> impl Iterator<Item = &'static Chain> {
    let program = workload.program;
    CHAINS.iter().filter(move |chain| chain.program == program)
}

/// The certificate that a flag names. Notes missing evidence if the flag is set but its file is
/// unknown.
fn certificate<'a>(
    workload: &Workload<'a>,
    flag: &str,
    sink: &mut Sink,
) -> Option<&'a CertificateFact> {
    let found = workload.certificate(flag);
    if found.is_none() && workload.flags.get(flag).is_some() {
        sink.unknown();
    }
    found
}

fn certificate_with_names<'a>(
    workload: &Workload<'a>,
    flag: &str,
    sink: &mut Sink,
) -> Option<&'a CertificateFact> {
    certificate(workload, flag, sink).filter(|fact| !fact.is_nameless())
}

fn san_lacks_advertised(workload: &Workload<'_>, sink: &mut Sink) {
    let sides = [
        ("cert-file", "advertise-client-urls"),
        ("peer-cert-file", "initial-advertise-peer-urls"),
    ];
    for (cert, advertise) in sides {
        let Some(fact) = certificate_with_names(workload, cert, sink) else {
            continue;
        };
        for url in workload.valid_urls(advertise) {
            if !fact.covers(&url.host) {
                let message = format!(
                    "the certificate names {}, not {} that --{advertise} advertises",
                    fact.names(),
                    url.host
                );
                let fix = format!(
                    "issue it again with {}: {}",
                    url.host,
                    CertificateRequest::RENEW
                );
                sink.report(workload.at(cert), message, fix);
            }
        }
    }
}

fn san_lacks_listened(workload: &Workload<'_>, sink: &mut Sink) {
    let Some(fact) = certificate_with_names(workload, "cert-file", sink) else {
        return;
    };
    let advertised = workload.valid_urls("advertise-client-urls");
    for url in workload.valid_urls("listen-client-urls") {
        // M070 covers advertised addresses.
        let is_advertised = advertised.iter().any(|other| other.host == url.host);
        if !is_unspecified(&url.host) && !is_advertised && !fact.covers(&url.host) {
            let message = format!(
                "the certificate names {}, not {} that etcd listens on",
                fact.names(),
                url.host
            );
            let fix = format!(
                "issue it again with {}: {}",
                url.host,
                CertificateRequest::RENEW
            );
            sink.report(workload.at("cert-file"), message, fix);
        }
    }
}

fn san_empty(workload: &Workload<'_>, sink: &mut Sink) {
    for flag in [SERVER.cert, PEER.cert] {
        if let Some(fact) = certificate(workload, flag, sink)
            && (fact.is_nameless() || fact.dns_names.iter().any(String::is_empty))
        {
            let message = if fact.is_nameless() {
                format!("--{flag}: the certificate has no subject alternative name")
            } else {
                format!("--{flag}: the certificate has an empty subject alternative name")
            };
            sink.report(
                workload.at(flag),
                message,
                "issue it again with the host's names",
            );
        }
    }
}

fn extended_key_usage(workload: &Workload<'_>, sink: &mut Sink) {
    // The gRPC gateway uses the server certificate unless it has its own pair or is disabled.
    let gateway_off = workload.flags.get("enable-grpc-gateway").is_some()
        && workload.flags.is_true("enable-grpc-gateway") == Some(false);
    let gateway = workload.flags.get("client-cert-file").is_none() && !gateway_off;
    for (flag, needs_client) in [(SERVER.cert, gateway), (PEER.cert, true)] {
        let Some(fact) = certificate(workload, flag, sink) else {
            continue;
        };
        let missing = match (fact.server_auth, fact.client_auth || !needs_client) {
            (false, false) => "server auth and client auth",
            (false, true) => "server auth",
            (true, false) => "client auth",
            (true, true) => continue,
        };
        let message = format!("--{flag}: the certificate's extended key usage lacks {missing}");
        sink.report(
            workload.at(flag),
            message,
            "issue it again with server auth and client auth",
        );
    }
    if certificate(workload, "client-cert-file", sink).is_some_and(|fact| !fact.client_auth) {
        let message = "--client-cert-file: the certificate's extended key usage lacks client auth";
        let at = workload.at("client-cert-file");
        sink.report(at, message.into(), "issue it again with client auth");
    }
}

/// The workload's certificate flags, including CAs. If several name the same file, only the first.
fn certificate_flags(workload: &Workload<'_>) -> Vec<&'static str> {
    let mut flags: Vec<&'static str> = chains(workload)
        .flat_map(|chain| [chain.cert, chain.ca])
        .filter(|flag| workload.flags.get(flag).is_some())
        .collect();
    flags.sort_unstable();
    flags.dedup();
    let mut seen = Vec::new();
    flags.retain(|flag| {
        let path = workload.host_path(flag);
        let is_new = path.is_none() || !seen.contains(&path);
        seen.push(path);
        is_new
    });
    flags
}

fn certificates_with_time<'a>(
    workload: &Workload<'a>,
    sink: &mut Sink,
) -> Vec<(&'static str, &'a CertificateFact, Timestamp)> {
    let Some(now) = workload.file.evidence.now else {
        sink.unknown();
        return Vec::new();
    };
    let flags = certificate_flags(workload).into_iter();
    flags
        .filter_map(|flag| Some((flag, certificate(workload, flag, sink)?, now)))
        .collect()
}

fn validity(workload: &Workload<'_>, sink: &mut Sink) {
    for (flag, fact, now) in certificates_with_time(workload, sink) {
        let message = if now > fact.not_after {
            format!(
                "--{flag}: the certificate expired on {}",
                day(fact.not_after)
            )
        } else if now < fact.not_before {
            format!(
                "--{flag}: the certificate is valid only from {}",
                fact.not_before
            )
        } else {
            continue;
        };
        sink.report(
            workload.at(flag),
            message,
            format!("{}; check the host's clock", CertificateRequest::RENEW),
        );
    }
}

fn expires(workload: &Workload<'_>, sink: &mut Sink) {
    for (flag, fact, now) in certificates_with_time(workload, sink) {
        let left = fact.not_after.duration_since(now);
        if left >= SignedDuration::ZERO && left < SOON {
            let days = left.as_hours() / 24;
            let message = format!(
                "--{flag}: the certificate expires on {}, in {}",
                day(fact.not_after),
                counted(days, "day")
            );
            sink.report(
                workload.at(flag),
                message,
                CertificateRequest::RENEW.to_string(),
            );
        }
    }
}

fn day(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d").to_string()
}

fn issuer(workload: &Workload<'_>, sink: &mut Sink) {
    for chain in chains(workload) {
        let pair = workload
            .host_path(chain.cert)
            .zip(workload.host_path(chain.ca));
        let Some(pair) = pair else {
            continue;
        };
        match workload.file.evidence.signatures.get(&pair) {
            Some(false) => {
                let message = format!(
                    "--{}: no certificate in --{} ({}) signed it",
                    chain.cert, chain.ca, pair.1
                );
                let fix = format!("issue it from the CA in {}", pair.1);
                sink.report(workload.at(chain.cert), message, fix);
            }
            Some(true) => {}
            None => sink.unknown(),
        }
    }
}

fn key_mismatch(workload: &Workload<'_>, sink: &mut Sink) {
    for chain in chains(workload) {
        let pair = workload
            .host_path(chain.cert)
            .zip(workload.host_path(chain.key));
        let Some(pair) = pair else {
            continue;
        };
        match workload.file.evidence.key_pairs.get(&pair) {
            Some(false) => {
                let message = format!("--{}: {} is not the key of {}", chain.key, pair.1, pair.0);
                sink.report(
                    workload.at(chain.key),
                    message,
                    "install a certificate and key that belong together",
                );
            }
            Some(true) => {}
            // M105 reports why the key can't be compared.
            None if matches!(workload.file.evidence.keys.get(&pair.1), Some(Err(_))) => {}
            None => sink.unknown(),
        }
    }
}

fn key_readable(workload: &Workload<'_>, sink: &mut Sink) {
    for chain in chains(workload) {
        let Some(path) = workload.host_path(chain.key) else {
            continue;
        };
        match workload.file.evidence.paths.get(&path) {
            Some(PathFact::File { mode }) if mode & 0o077 != 0 => {
                let message = format!("--{}: {path} has mode {mode:04o}", chain.key);
                sink.report(
                    workload.at(chain.key),
                    message,
                    format!("chmod 600 {}", shell_word(&path)),
                );
            }
            Some(_) => {}
            None => sink.unknown(),
        }
    }
}

fn not_a_certificate(workload: &Workload<'_>, sink: &mut Sink) {
    let authorities = chains(workload).map(|chain| workload.host_path(chain.ca));
    let authorities: Vec<String> = authorities.flatten().collect();
    for flag in certificate_flags(workload) {
        let Some(path) = workload.host_path(flag) else {
            continue;
        };
        let message = match workload.file.evidence.certificates.get(&path) {
            Some(Err(why)) => format!("--{flag}: {path}: {why}"),
            Some(Ok(CertificateFact {
                damaged_block: Some(why),
                ..
            })) => format!("--{flag}: {path}: {why}"),
            Some(Ok(CertificateFact {
                other_block: Some(block),
                ..
            })) if authorities.contains(&path) => {
                let program = workload.program.name();
                format!(
                    "--{flag}: {path} holds {block}: {program} takes it for a certificate and exits"
                )
            }
            Some(Ok(fact)) if authorities.contains(&path) && !fact.is_ca => {
                format!("--{flag}: {path} holds a certificate that is not a CA")
            }
            Some(Ok(_)) => continue,
            None => {
                sink.unknown();
                continue;
            }
        };
        sink.report(
            workload.at(flag),
            message,
            format!("put the right file at {path}"),
        );
    }
}
