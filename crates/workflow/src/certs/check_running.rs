//! The part of `certs check` that no directory shows: kubeconfigs, kubelets, applications, what is
//! served, and which revocations are enforced.

use std::time::Duration;

use etcdha_host::tls_probe;
use etcdha_inventory::certificate_files::{CertificateFile, CertificateFiles};
use etcdha_model::request::{CertificateRequest, SetupRequest};
use etcdha_model::{NodeName, shell_word};
use etcdha_pki::check::{CheckRequest, Finding, Location, Rule, Severity, check_lifetime};
use etcdha_pki::key_beside;
use futures_util::future::join_all;

use super::check::{CheckOptions, CheckReport, CheckedTree};
use super::inventory::node_of;
use crate::Cluster;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Adds to a report on all nodes, or on `only` one. A server that does not answer is listed, but
/// is no finding: its files may be right.
pub async fn extend(
    report: &mut CheckReport,
    spec: &Cluster,
    inventory: &CertificateFiles,
    only: Option<&NodeName>,
    options: &CheckOptions,
) {
    let is_wanted = |node: &NodeName| only.is_none_or(|it| it == node);
    let files = || inventory.files.iter().filter(|it| is_wanted(&it.node));
    let request = CheckRequest {
        nodes: Vec::new(),
        trusted: Vec::new(),
        now: options.now,
        warn_days: options.warn_days,
    };
    let walked = Vec::from_iter(report.trees.iter().map(|it| it.dir.clone()));
    let is_new = |file: &&CertificateFile| {
        !file.is_for_etcd && !walked.iter().any(|it| file.shown.starts_with(it))
    };
    for file in files().filter(is_new) {
        count(report, spec, file, options);
        let damage = file
            .damage
            .clone()
            .map(|why| finding(Rule::DamagedPem, file, why, &advice_for_damaged(file)));
        let certificates = file
            .certificates()
            .filter(|_| !file.is_rotated_by_kubelet(options.now));
        report.findings.extend(
            certificates
                .flat_map(|it| check_lifetime(&location(file), it, &request))
                .chain(damage),
        );
    }
    let probes = files()
        .flat_map(|file| file.servers.iter().map(move |it| (file, it)))
        .map(async |(file, (program, server))| {
            let served = tls_probe::probe(&spec.hosts, &server.host, server.port, TIMEOUT).await;
            (
                file,
                program,
                server,
                served.ok().and_then(|it| it.chain.into_iter().next()),
            )
        });
    for (file, program, server, served) in join_all(probes).await {
        match (served, file.certificates().next()) {
            (None, _) => report.not_compared.push(format!("{program} at {server}")),
            (Some(served), Some(stored)) if served != stored.der => {
                let message = format!("{program} at {server} presents another certificate");
                let fix = format!("if that lasts for a minute, restart {program} there");
                report
                    .findings
                    .push(finding(Rule::ServedDiffers, file, message, &fix));
            }
            _ => {}
        }
    }
    correct_advice(&mut report.findings, inventory);
    report
        .findings
        .extend(unenforced_lists(spec, inventory, is_wanted));
    if only.is_none() {
        add_applications(report, inventory, &request);
    }
    let workers = spec
        .workers()
        .filter(|it| it.is_elsewhere())
        .map(|it| it.name.clone());
    report
        .not_checked
        .extend(workers.filter(|it| is_wanted(it) && inventory.unreachable.contains(it)));
}

fn unenforced_lists(
    spec: &Cluster,
    inventory: &CertificateFiles,
    is_wanted: impl Fn(&NodeName) -> bool,
) -> Vec<Finding> {
    let mut ports = inventory.lists.unenforced();
    ports.retain(|port| is_wanted(&port.node));
    ports.dedup_by_key(|port| &port.node);
    let findings = ports.into_iter().filter_map(|port| {
        let cause = match port.missing_value {
            Some(_) => format!("it runs without --{}", port.flag),
            None => "this list lacks it".to_owned(),
        };
        Some(Finding {
            rule: Rule::CrlNotEnforced,
            severity: Severity::Error,
            location: Location {
                node: Some(port.node.clone()),
                path: spec.node(spec.member(&port.node)?).path(&port.path).shown(),
                line: None,
            },
            message: format!(
                "{} accepts a revoked certificate, because {cause}",
                port.node
            ),
            fix: SetupRequest::RefreshRevocations(None).to_string(),
        })
    });
    findings.collect()
}

fn add_applications(
    report: &mut CheckReport,
    inventory: &CertificateFiles,
    request: &CheckRequest,
) {
    for application in &inventory.applications {
        let (name, path) = (&application.name, &application.cert);
        let at = Location {
            node: None,
            path: path.clone(),
            line: None,
        };
        let reissue = SetupRequest::ReissueForClient(name.clone());
        let fix = format!(
            "run {reissue}, and give {name} the new files; if it is gone, delete its directory"
        );
        if let Some(problem) = &application.problem {
            report.findings.push(Finding {
                rule: Rule::NotSignedByCa,
                severity: Severity::Error,
                location: at,
                message: format!("the application {name} can't connect with it: {problem}"),
                fix,
            });
            continue;
        }
        let mut files = inventory.files.iter();
        let file = files.find(|file| file.shown == *path);
        let Some(leaf) = file.and_then(|file| file.certificates().next()) else {
            continue;
        };
        for found in check_lifetime(&at, leaf, request) {
            report.findings.push(match found.rule {
                Rule::NotYetValid => found,
                _ => Finding {
                    fix: fix.clone(),
                    ..found
                },
            });
        }
        report.trees.push(CheckedTree {
            node: None,
            dir: path.parent().unwrap_or(path).to_owned(),
            files: 1,
            certificates: 1,
            first_to_expire: Some((path.clone(), leaf.days_left(request.now))),
        });
    }
}

/// The rules advise for one directory of etcd's files. Other advice applies to kubeadm's files, and
/// to a CA of which another file has a renewed copy.
fn correct_advice(findings: &mut [Finding], inventory: &CertificateFiles) {
    for finding in findings {
        let mut files = inventory.files.iter();
        let Some(file) = files.find(|file| file.shown == finding.location.path) else {
            continue;
        };
        let first_to_end = file.certificates().min_by_key(|found| found.not_after);
        match finding.rule {
            Rule::EmptyFile | Rule::DamagedPem | Rule::WrongKind if !file.is_for_etcd => {
                finding.fix = advice_for_damaged(file);
            }
            Rule::Expired | Rule::ExpiresSoon
                if first_to_end.is_some_and(|ca| inventory.has_renewed(ca)) =>
            {
                format!(
                    "other files have the renewed CA; to spread it: {}",
                    CertificateRequest::RENEW_CA
                )
                .clone_into(&mut finding.fix);
            }
            _ => {}
        }
    }
}

/// kubeadm issues these two without its configuration, if both files of the pair are gone.
fn advice_for_damaged(file: &CertificateFile) -> String {
    let name = file.path.file_stem().unwrap_or_default().to_string_lossy();
    let Some(directory) = file
        .path
        .parent()
        .filter(|_| matches!(&*name, "front-proxy-client" | "apiserver-kubelet-client"))
    else {
        return "restore the file from a backup, or have kubeadm write it again".to_owned();
    };
    format!(
        "restore it from a backup, or on {}: rm {} {} && kubeadm init phase certs {name} --cert-dir {}",
        file.node,
        shell_word(&file.path),
        shell_word(key_beside(&file.path)),
        shell_word(directory)
    )
}

fn count(report: &mut CheckReport, spec: &Cluster, file: &CertificateFile, options: &CheckOptions) {
    let Location { node, path, .. } = location(file);
    let index = report
        .trees
        .iter()
        .position(|it| it.node == node)
        .unwrap_or(report.trees.len());
    if index == report.trees.len() {
        let dir = node_of(spec, file).path("/etc/kubernetes").shown();
        report.trees.push(CheckedTree {
            node,
            dir,
            files: 0,
            certificates: 0,
            first_to_expire: None,
        });
    }
    let tree = &mut report.trees[index];
    tree.files += 1;
    tree.certificates += file.certificates().count();
    let ends = file
        .certificates()
        .filter(|_| !file.is_rotated_by_kubelet(options.now))
        .map(|it| (path.clone(), it.days_left(options.now)));
    tree.first_to_expire = tree
        .first_to_expire
        .take()
        .into_iter()
        .chain(ends)
        .min_by_key(|(_, days)| *days);
}

fn location(file: &CertificateFile) -> Location {
    Location {
        node: Some(file.node.clone()),
        path: file.shown.clone(),
        line: None,
    }
}

fn finding(rule: Rule, file: &CertificateFile, message: String, fix: &str) -> Finding {
    Finding {
        rule,
        severity: Severity::Error,
        location: location(file),
        message,
        fix: fix.to_owned(),
    }
}
