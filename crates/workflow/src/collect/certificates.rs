//! Applies the rules of `certs check` to the cluster's certificates, and finds the CA's key.

use std::error::Error;
use std::path::PathBuf;

use etcdha_host::stat;
use etcdha_inventory::certificate_files::{CertificateFile, CertificateFiles};
use etcdha_inventory::keys::RetiredCas;
use etcdha_inventory::{Certificates, Fact, Inventory, Part};
use etcdha_model::MemberSpec;
use etcdha_pki::check::WARN_DAYS;
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::key_beside;
use jiff::Timestamp;

use super::Collector;
use crate::Cluster;
use crate::certs::check::{CheckError, CheckOptions, CheckReport, check_cluster};
use crate::certs::check_running;
use crate::certs::inventory::{node_of, read_certificate_files};
use crate::certs::retired;
use crate::certs::rotation_file::rotation_fact;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files_in_use::with_files_in_use;

impl Collector<'_> {
    /// Returns the results of the rules, and the files that were read.
    pub(super) fn certificates(&self) -> (Fact<Certificates>, CertificateFiles) {
        let mut read = CertificateFiles::default();
        let certificates = self.when(Part::Certificates, |spec| {
            let (report, files) = match self.wait(check(spec, self.now)) {
                Ok(checked) => checked,
                Err(error) => return Fact::Unreadable(with_causes(&error)),
            };
            read.clone_from(&files);
            Fact::Known(Certificates {
                violations: report.findings,
                not_checked: report.not_checked,
                not_compared: report.not_compared,
                expiries: files.expiries(self.now, &signers(spec, &files, self.now)),
            })
        });
        (certificates, read)
    }

    pub(super) fn retired_cas(&self, files: &CertificateFiles) -> Fact<RetiredCas> {
        self.when(Part::Certificates, |spec| {
            self.wait(retired::observe(spec, files, self.sources.timeout))
        })
    }

    pub(super) fn rotation(&self) -> Fact<String> {
        self.when(Part::Rotation, rotation_fact)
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

/// Returns the CAs whose keys are found. They are only looked for if something is about to expire.
fn signers(spec: &Cluster, files: &CertificateFiles, now: Timestamp) -> Vec<CertificateFacts> {
    if files
        .certificates()
        .all(|found| found.days_left(now) >= WARN_DAYS)
    {
        return Vec::new();
    }
    let declared = ca_files(&spec.pki);
    let declared_cert = spec.hosts.resolve(&declared.cert).shown();
    let has_key = |file: &&CertificateFile| {
        let key = if file.shown == declared_cert {
            spec.hosts.resolve(&declared.key)
        } else {
            let key = file.key.clone();
            node_of(spec, file).path(key.unwrap_or_else(|| key_beside(&file.path)))
        };
        file.certificates().all(CertificateFacts::is_ca) && matches!(stat::is_file(key), Ok(true))
    };
    let with_key = files.files.iter().filter(has_key);
    with_key
        .flat_map(CertificateFile::certificates)
        .cloned()
        .collect()
}

/// Makes the reads that the checks of a node need.
pub(super) fn read_ahead(spec: &Cluster, member: &MemberSpec) -> Result<CheckReport, CheckError> {
    let spec = with_files_in_use(spec.clone());
    read_certificate_files(&spec)?;
    check_cluster(&spec, Some(member), &options(Timestamp::now()))
}

fn options(now: Timestamp) -> CheckOptions {
    CheckOptions {
        trust: None,
        warn_days: WARN_DAYS,
        now,
    }
}

/// `certs check` refuses a host that is down, so those are left out.
async fn check(
    spec: &Cluster,
    now: Timestamp,
) -> Result<(CheckReport, CertificateFiles), CheckError> {
    let spec = with_files_in_use(spec.clone());
    let files = read_certificate_files(&spec)?;
    let options = options(now);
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
