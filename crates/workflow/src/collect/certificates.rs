//! Applies the rules of `certs check` to the cluster's certificates, and finds the CA's key.

use std::error::Error;
use std::path::PathBuf;

use etcdha_host::stat;
use etcdha_inventory::certificate_files::CertificateFiles;
use etcdha_inventory::{Certificates, Expiry, Fact, Inventory, Part};
use etcdha_pki::check::WARN_DAYS;
use etcdha_pki::inspect::CertificateFacts;
use jiff::Timestamp;

use super::Collector;
use crate::Cluster;
use crate::certs::check::{CheckError, CheckOptions, CheckReport, check_cluster};
use crate::certs::check_running;
use crate::certs::inventory::read_certificate_files;
use crate::certs::rotation_file::rotation_file;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files_in_use::with_files_in_use;

impl Collector<'_> {
    /// Returns the results of the rules, and the CAs of the cluster.
    pub(super) fn certificates(&self) -> (Fact<Certificates>, Vec<CertificateFacts>) {
        let mut authorities = Vec::new();
        let certificates = self.when(Part::Certificates, |spec| {
            let (report, files) = match self.wait(check(spec, self.now)) {
                Ok(checked) => checked,
                Err(error) => return Fact::Unreadable(with_causes(&error)),
            };
            authorities.extend(files.certificates().filter(|found| found.is_ca()).cloned());
            Fact::Known(Certificates {
                violations: report.findings,
                not_checked: report.not_checked,
                not_compared: report.not_compared,
                expiries: expiries(&files, self.now),
            })
        });
        (certificates, authorities)
    }

    pub(super) fn rotation(&self) -> Fact<String> {
        self.when(Part::Rotation, |spec| {
            Fact::read(rotation_file(spec).map(|file| file.as_ref().map(ToString::to_string)))
        })
    }

    /// Looks for the CA's key if a certificate may have to be issued.
    pub(super) fn signing_key(&self, inventory: &Inventory) -> Fact<PathBuf> {
        let mut troubles = inventory
            .hosts
            .iter()
            .filter_map(|host| host.trouble.known());
        let is_needed =
            self.wants(Part::Certificates) || troubles.any(|trouble| trouble.certificate.is_some());
        let Some(spec) = self.sources.spec.filter(|_| is_needed) else {
            return Fact::NotCollected;
        };
        let key = ca_files(&spec.pki).key;
        let exists = stat::is_file(spec.hosts.resolve(&key));
        Fact::read(exists.map(|exists| exists.then_some(key)))
    }
}

fn with_causes(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    chain
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

fn expiries(files: &CertificateFiles, now: Timestamp) -> Vec<Expiry> {
    let mut expiries = Vec::new();
    for file in files
        .files
        .iter()
        .filter(|file| !file.is_rotated_by_kubelet(now))
    {
        let first_end = file.certificates().map(|found| found.not_after).min();
        expiries.extend(first_end.map(|not_after| Expiry {
            not_after,
            node: file.node.to_string(),
            path: file.path.display().to_string(),
        }));
    }
    expiries.sort();
    expiries
}

/// `certs check` refuses a host that is down, so those are left out.
async fn check(
    spec: &Cluster,
    now: Timestamp,
) -> Result<(CheckReport, CertificateFiles), CheckError> {
    let spec = with_files_in_use(spec.clone());
    let files = read_certificate_files(&spec)?;
    let options = CheckOptions {
        trust: None,
        warn_days: WARN_DAYS,
        now,
    };
    let (away, present): (Vec<_>, Vec<_>) = spec
        .all_but_workers()
        .partition(|node| files.unreachable.contains(&node.name));
    let mut report = CheckReport {
        not_checked: away.iter().map(|node| node.name.clone()).collect(),
        ..CheckReport::default()
    };
    let parts = if away.is_empty() {
        vec![None]
    } else {
        present.into_iter().map(Some).collect()
    };
    for only in parts
        .into_iter()
        .filter(|_| spec.etcd.client_tls || spec.etcd.peer_tls)
    {
        let part = check_cluster(&spec, only, &options)?;
        report.trees.extend(part.trees);
        report.findings.extend(part.findings);
    }
    check_running::extend(&mut report, &spec, &files, None, &options).await;
    Ok((report, files))
}
