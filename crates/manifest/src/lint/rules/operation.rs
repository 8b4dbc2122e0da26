//! M100–M109: whether etcd starts, and works with kubeadm and a second member later.

use std::collections::HashSet;

use etcdha_model::{EtcdUrl, Scheme};

use super::urls::{dialled, lacks_advertised};
use crate::apiserver::etcd_of;
use crate::etcd_flags;
use crate::etcd_pod::ADVERTISE_ANNOTATION;
use crate::flags::Program;
use crate::lint::check::{Check, Sink};
use crate::lint::file_set::FileSet;
use crate::lint::rule::Rule;
use crate::lint::subject::{Workload, is_loopback, is_unspecified};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::AdvertiseMissing, Check::Etcd(advertise_missing)),
    (Rule::SingleMemberOutOfReach, Check::Etcd(out_of_reach)),
    (
        Rule::ClientCertificatesImplied,
        Check::Etcd(certificates_implied),
    ),
    (Rule::ReleaseOutOfSupport, Check::Etcd(out_of_support)),
    (
        Rule::LoopbackNotListened,
        Check::CrossFile(loopback_not_listened),
    ),
    (Rule::KeyUnreadable, Check::Program(key_unreadable)),
    (Rule::FlagInBothSpellings, Check::Etcd(both_spellings)),
];

const CLIENT: &str = "advertise-client-urls";

fn advertise_missing(workload: &Workload<'_>, sink: &mut Sink) {
    if !lacks_advertised(workload, CLIENT) {
        return;
    }
    let listen = "listen-client-urls";
    let listened = workload.valid_urls(listen).into_iter();
    let mut outward = listened.filter(|url| !is_loopback(&url.host) && !is_unspecified(&url.host));
    let url = outward.next();
    let url = url.map_or_else(|| "https://ADDRESS:2379".to_owned(), |url| url.to_string());
    let message = format!("--{listen} without --{CLIENT}: etcd exits");
    sink.report(
        workload.at(listen),
        message,
        format!("add --{CLIENT}={url}"),
    );
}

fn out_of_reach(workload: &Workload<'_>, sink: &mut Sink) {
    if !workload.is_alone() {
        return;
    }
    let sides = [
        ("initial-advertise-peer-urls", "listen-peer-urls"),
        (CLIENT, "listen-client-urls"),
    ];
    let mut found: Vec<(&str, String)> = Vec::new();
    for (advertise, listen) in sides {
        let is_inward = |url: &EtcdUrl| is_loopback(&url.host) || is_unspecified(&url.host);
        let advertised = workload.valid_urls(advertise);
        let listened = workload.valid_urls(listen);
        let only_here = !listened.is_empty() && listened.iter().all(|url| is_loopback(&url.host));
        if lacks_advertised(workload, advertise) {
            continue;
        }
        if let Some(url) = advertised.iter().find(|url| is_inward(url)) {
            found.push((advertise, format!("--{advertise} is {url}")));
        } else if only_here && !advertised.is_empty() {
            found.push((listen, format!("--{listen} is loopback only")));
        }
    }
    let Some((flag, _)) = found.first() else {
        return;
    };
    let at = workload.at(flag);
    let reasons: Vec<String> = found.into_iter().map(|(_, reason)| reason).collect();
    let message = format!(
        "{}: this member runs alone, and no second one can join",
        reasons.join(", ")
    );
    sink.report(
        at,
        message,
        "listen on this host's address and advertise it",
    );
}

fn certificates_implied(workload: &Workload<'_>, sink: &mut Sink) {
    let sides = [
        ("listen-client-urls", "client-cert-auth", "trusted-ca-file"),
        (
            "listen-peer-urls",
            "peer-client-cert-auth",
            "peer-trusted-ca-file",
        ),
    ];
    let implied = sides.into_iter().filter(|(listen, auth, ca)| {
        let urls = workload.valid_urls(listen);
        urls.iter().any(|url| url.scheme == Scheme::Https)
            && workload.flags.is_true(auth) == Some(false)
            && workload.flags.get(ca).is_some()
    });
    let implied: Vec<_> = implied.collect();
    let Some((_, _, first)) = implied.first() else {
        return;
    };
    let flags = |pick: fn(&(&str, &str, &str)) -> String| {
        let flags: Vec<String> = implied.iter().map(pick).collect();
        flags.join(" and ")
    };
    let message = format!(
        "etcd requires client certificates because of {}, though no flag says so",
        flags(|(_, _, ca)| format!("--{ca}"))
    );
    let fix = format!("add {}", flags(|(_, auth, _)| format!("--{auth}=true")));
    sink.report(workload.at(first), message, fix);
}

fn both_spellings(workload: &Workload<'_>, sink: &mut Sink) {
    // A release that lacks one of the two is reported by M052. Without a release, every etcd exits.
    let is_read = |name: &str| {
        let version = workload.version.as_ref();
        version.is_none_or(|version| etcd_flags::knows(version, name))
    };
    let flags = || workload.flags.iter().filter(|flag| is_read(&flag.name));
    for old in flags() {
        let new = flags().find(|new| {
            let value = new.value.as_deref().unwrap_or_default();
            etcd_flags::supersedes(&new.name, value, &old.name)
        });
        if let Some(new) = new {
            let message = format!(
                "--{} sets the same as --{} on line {}: etcd exits",
                old.name, new.name, new.at.line
            );
            sink.report(old.at, message, format!("remove --{}", old.name));
        }
    }
}

fn out_of_support(workload: &Workload<'_>, sink: &mut Sink) {
    let release = workload.release.as_ref();
    if let Some(release) = release.filter(|release| release.minor() < (3, 4)) {
        let image = workload.container.image.as_ref();
        let at = image.map_or(workload.container.at, |image| image.at);
        let message = format!("etcd {release} is out of support, and its flags were not checked");
        sink.report(at, message, "upgrade one minor release at a time");
    }
}

fn loopback_not_listened(file_set: &FileSet<'_>, sink: &mut Sink) {
    // M087 reports an apiserver that already dials loopback.
    let dials = |apiserver: &&Workload<'_>| {
        let etcd = etcd_of(&apiserver.file.pod).unwrap_or_default();
        let mut servers = etcd
            .servers
            .iter()
            .filter_map(|url| url.parse::<EtcdUrl>().ok());
        servers.any(|url| is_loopback(&url.host))
    };
    let apiservers = file_set.apiservers().into_iter().filter(dials);
    let loopback_directories: HashSet<&str> = apiservers
        .map(|apiserver| apiserver.file.directory.as_str())
        .collect();
    for member in file_set.members() {
        let is_kubeadms = member
            .file
            .pod
            .annotations
            .contains_key(ADVERTISE_ANNOTATION);
        let listened = member.valid_urls("listen-client-urls");
        let is_there = |url: &EtcdUrl| is_loopback(&url.host) || is_unspecified(&url.host);
        // M034 reports a probe that dials loopback where nothing listens.
        let probed = dialled(member).iter().any(|dialled| {
            is_loopback(&dialled.url.host)
                && listened.iter().any(|url| url.port == dialled.url.port)
        });
        let is_reported_elsewhere =
            probed || loopback_directories.contains(member.file.directory.as_str());
        if !is_kubeadms
            || is_reported_elsewhere
            || listened.is_empty()
            || listened.iter().any(is_there)
        {
            continue;
        }
        let flag = "listen-client-urls";
        let port = listened.first().map_or(2379, |url| url.port);
        let message = "etcd does not listen for clients on loopback, where kubeadm points the \
                       apiserver of this host";
        let fix = format!("add https://127.0.0.1:{port} to --{flag}");
        sink.report_in(member.index, member.at(flag), message.into(), fix);
    }
}

fn key_unreadable(workload: &Workload<'_>, sink: &mut Sink) {
    let flags: &[&str] = match workload.program {
        Program::Etcd => &["key-file", "peer-key-file", "client-key-file"],
        Program::Apiserver => &["etcd-keyfile"],
    };
    for flag in flags {
        let Some(path) = workload.host_path(flag) else {
            continue;
        };
        match workload.file.evidence.keys.get(&path) {
            Some(Err(why)) => {
                let program = workload.program.name();
                let message = format!("--{flag}: {path}: {why}: {program} exits");
                let fix = format!("put the key without a passphrase at {path}");
                sink.report(workload.at(flag), message, fix);
            }
            Some(Ok(())) => {}
            None => sink.unknown(),
        }
    }
}
