//! M080–M089: whether kube-apiserver reaches the intended etcd, and only that one.

use std::collections::{BTreeSet, HashSet};

use etcdha_model::request::RepointRequest;
use etcdha_model::{EtcdUrl, Host, Scheme};

use crate::apiserver::{etcd_of, parse_override};
use crate::lint::check::{Check, Sink};
use crate::lint::evidence::DataDirFact;
use crate::lint::file_set::FileSet;
use crate::lint::rule::Rule;
use crate::lint::subject::{Workload, is_loopback, serves};

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::EtcdServersMissing, Check::Apiserver(servers_missing)),
    (Rule::EtcdServersHttp, Check::Apiserver(servers_http)),
    (
        Rule::EtcdServersMalformed,
        Check::Apiserver(servers_malformed),
    ),
    (Rule::EtcdCafileMissing, Check::Apiserver(cafile_missing)),
    (
        Rule::EtcdClientPairMissing,
        Check::Apiserver(client_pair_missing),
    ),
    (Rule::EtcdClientUsage, Check::Apiserver(client_usage)),
    (Rule::EtcdClientIssuer, Check::CrossFile(client_issuer)),
    (Rule::EtcdServersUnknown, Check::CrossFile(servers_unknown)),
    (Rule::LocalMemberOnly, Check::CrossFile(local_member_only)),
    (Rule::EtcdServersMixed, Check::CrossFile(servers_mixed)),
];

/// The flags of kube-apiserver that name its files for etcd.
pub(in crate::lint) const ETCD_FILES: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

const SERVERS: &str = "etcd-servers";

/// Every server, overrides included.
fn servers(workload: &Workload<'_>) -> Vec<String> {
    let etcd = etcd_of(&workload.file.pod).unwrap_or_default();
    let overrides = etcd.overrides.into_iter().flat_map(|part| part.servers);
    etcd.servers.into_iter().chain(overrides).collect()
}

/// The valid URLs in `--etcd-servers`.
fn valid_servers(workload: &Workload<'_>) -> Vec<EtcdUrl> {
    let etcd = etcd_of(&workload.file.pod).unwrap_or_default();
    etcd.servers
        .iter()
        .filter_map(|server| server.parse().ok())
        .collect()
}

fn uses_https(workload: &Workload<'_>) -> bool {
    servers(workload)
        .iter()
        .any(|server| server.starts_with("https://"))
}

fn servers_missing(workload: &Workload<'_>, sink: &mut Sink) {
    let empty = etcd_of(&workload.file.pod)
        .unwrap_or_default()
        .servers
        .is_empty();
    if empty && !workload.is_unresolved(SERVERS) {
        let message = "--etcd-servers names no server";
        let fix = "add --etcd-servers=https://127.0.0.1:2379";
        sink.report(workload.at(SERVERS), message.into(), fix);
    }
}

fn servers_http(workload: &Workload<'_>, sink: &mut Sink) {
    for server in servers(workload)
        .iter()
        .filter(|server| server.starts_with("http://"))
    {
        let message = format!("{server}: clear text, from an etcd that takes writes from anyone");
        sink.report(workload.at(SERVERS), message, "use https");
    }
}

fn servers_malformed(workload: &Workload<'_>, sink: &mut Sink) {
    for server in servers(workload)
        .iter()
        .filter(|server| !server.contains(['"', '\'']))
    {
        if let Err(error) = server.parse::<EtcdUrl>() {
            let message = format!("--etcd-servers: {server:?}: {}", error.reason);
            sink.report(workload.at(SERVERS), message, "write https://ADDRESS:2379");
        }
    }
    let flag = "etcd-servers-overrides";
    for part in workload.flags.list(flag) {
        if parse_override(part).is_none() {
            let message = format!("--{flag}: {part:?} is not GROUP/RESOURCE#SERVERS");
            let fix = "write for example /events#https://127.0.0.1:2379";
            sink.report(workload.at(flag), message, fix);
        }
    }
}

fn cafile_missing(workload: &Workload<'_>, sink: &mut Sink) {
    if uses_https(workload) && workload.flags.get("etcd-cafile").is_none() {
        let message = "without --etcd-cafile etcd's certificate is checked against public CAs";
        let fix = "add --etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt";
        sink.report(workload.at(SERVERS), message.into(), fix);
    }
}

fn client_pair_missing(workload: &Workload<'_>, sink: &mut Sink) {
    for flag in ["etcd-certfile", "etcd-keyfile"] {
        if uses_https(workload) && workload.flags.get(flag).is_none() {
            let message =
                format!("without --{flag} kube-apiserver shows etcd no client certificate");
            sink.report(workload.at(SERVERS), message, format!("add --{flag}"));
        }
    }
}

fn client_usage(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "etcd-certfile";
    match workload.certificate(flag) {
        Some(fact) if !fact.client_auth => {
            let message =
                format!("--{flag}: the certificate's extended key usage lacks client auth");
            sink.report(
                workload.at(flag),
                message,
                "issue it again with client auth",
            );
        }
        Some(_) => {}
        None if workload.flags.get(flag).is_some() => sink.unknown(),
        None => {}
    }
}

/// The etcd member whose manifest is in the same directory as the apiserver's.
fn local_member<'t, 'a>(
    file_set: &'t FileSet<'a>,
    apiserver: &Workload<'a>,
) -> Option<&'t Workload<'a>> {
    let mut beside = file_set.etcds_in(&apiserver.file.directory);
    beside
        .next()
        .filter(|etcd| etcd.file.is_in_manifest_directory())
}

fn client_issuer(file_set: &FileSet<'_>, sink: &mut Sink) {
    for apiserver in file_set.apiservers() {
        let signatures = &apiserver.file.evidence.signatures;
        let cert = apiserver.host_path("etcd-certfile");
        let ca = apiserver.host_path("etcd-cafile");
        let local = local_member(file_set, apiserver);
        let trusted = local
            .and_then(|etcd| etcd.host_path("trusted-ca-file"))
            .or(ca.clone());
        let server = local.and_then(|etcd| etcd.host_path("cert-file"));
        if let Some(pair) = cert.zip(trusted) {
            match signatures.get(&pair) {
                Some(false) => {
                    let message = format!(
                        "no certificate in {} signed {}: etcd refuses it",
                        pair.1, pair.0
                    );
                    let at = apiserver.at("etcd-certfile");
                    let fix = format!("issue it from the CA in {}", pair.1);
                    sink.report_in(apiserver.index, at, message, fix);
                }
                Some(true) => {}
                None => sink.unknown_in(apiserver.index),
            }
        }
        if let Some(pair) = server.zip(ca)
            && signatures.get(&pair) == Some(&false)
        {
            let message = format!("no certificate in {} signed etcd's {}", pair.1, pair.0);
            let fix = "name etcd's CA in --etcd-cafile";
            sink.report_in(apiserver.index, apiserver.at("etcd-cafile"), message, fix);
        }
    }
}

/// The first of the given members that serves `server`.
fn serving<'t, 'a>(
    file_set: &'t FileSet<'a>,
    apiserver: &Workload<'a>,
    server: &EtcdUrl,
) -> Option<&'t Workload<'a>> {
    if !is_loopback(&server.host) {
        return file_set.serving(&server.host, server.port).next();
    }
    file_set.etcds_in(&apiserver.file.directory).find(|member| {
        let listened = member.valid_urls("listen-client-urls");
        listened
            .iter()
            .any(|url| serves(url, &server.host, server.port))
    })
}

/// Hosts of members that are listed somewhere but whose manifests were not given.
fn listed_elsewhere(file_set: &FileSet<'_>) -> HashSet<Host> {
    let members = file_set.members();
    let given: HashSet<&str> = members
        .iter()
        .filter_map(|member| member.member_name())
        .collect();
    let entries = members.iter().flat_map(|member| member.initial_cluster());
    let absent: HashSet<&str> = entries
        .filter(|(name, _)| !given.contains(name))
        .map(|(_, url)| url)
        .collect();
    absent
        .into_iter()
        .filter_map(|url| url.parse::<EtcdUrl>().ok())
        .map(|url| url.host)
        .collect()
}

fn servers_unknown(file_set: &FileSet<'_>, sink: &mut Sink) {
    /// Maximum number of URLs in the message.
    const SHOWN: usize = 7;
    let members = file_set.members();
    if members.is_empty() {
        return;
    }
    let elsewhere = listed_elsewhere(file_set);
    let urls = members
        .iter()
        .flat_map(|member| member.valid_urls("advertise-client-urls"));
    let known: BTreeSet<String> = urls.map(|url| url.to_string()).collect();
    let mut shown: Vec<String> = known.iter().take(SHOWN).cloned().collect();
    if known.len() > SHOWN {
        shown.push(format!("{} more", known.len() - SHOWN));
    }
    let shown = shown.join(", ");
    for apiserver in file_set.apiservers() {
        for server in valid_servers(apiserver) {
            let is_checkable = if is_loopback(&server.host) {
                local_member(file_set, apiserver).is_some()
            } else {
                !elsewhere.contains(&server.host)
            };
            if is_checkable && serving(file_set, apiserver, &server).is_none() {
                let message = format!("{server} is not a client URL of a member; known: {shown}");
                let at = apiserver.at(SERVERS);
                sink.report_in(apiserver.index, at, message, "use the members' client URLs");
            }
        }
    }
}

fn local_member_only(file_set: &FileSet<'_>, sink: &mut Sink) {
    let members = file_set.members();
    let size = members
        .iter()
        .map(|member| member.initial_names().len())
        .max()
        .unwrap_or(0);
    for apiserver in file_set.apiservers() {
        let servers = valid_servers(apiserver);
        if let ([server], true) = (servers.as_slice(), size > 1)
            && is_loopback(&server.host)
            && server.scheme == Scheme::Https
        {
            let size = size.max(members.len());
            let message = format!("only the local member is used, of {size}");
            let fix = format!(
                "fine behind a load balancer; otherwise: {}",
                RepointRequest::default()
            );
            sink.report_in(apiserver.index, apiserver.at(SERVERS), message, fix);
        }
    }
}

fn servers_mixed(file_set: &FileSet<'_>, sink: &mut Sink) {
    for apiserver in file_set.apiservers() {
        let servers = valid_servers(apiserver);
        let behind: Vec<(&EtcdUrl, &Workload<'_>)> = servers
            .iter()
            .filter_map(|server| Some((server, serving(file_set, apiserver, server)?)))
            .collect();
        let Some(((first, one), rest)) = behind.split_first() else {
            continue;
        };
        if let Some((second, _)) = rest
            .iter()
            .find(|(_, other)| in_different_clusters(one, other))
        {
            let message = format!("{first} and {second} are members of different clusters");
            let at = apiserver.at(SERVERS);
            sink.report_in(apiserver.index, at, message, "list members of one cluster");
        }
    }
}

/// True for members that can't belong to the same cluster.
fn in_different_clusters(a: &Workload<'_>, b: &Workload<'_>) -> bool {
    if let (Some(DataDirFact::Member(Some(a))), Some(DataDirFact::Member(Some(b)))) =
        (a.data_dir(), b.data_dir())
    {
        return a.cluster != b.cluster;
    }
    let (listed_a, listed_b) = (a.initial_names(), b.initial_names());
    let knows = |names: &[&str], other: &Workload<'_>| {
        other
            .member_name()
            .is_some_and(|name| names.contains(&name))
    };
    let listed = !listed_a.is_empty() && !listed_b.is_empty();
    listed && a.member_name() != b.member_name() && !knows(&listed_a, b) && !knows(&listed_b, a)
}
