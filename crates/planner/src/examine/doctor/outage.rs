//! The rules of `doctor` for a cluster in which no member has answered.

use etcdha_inventory::Inventory;
use etcdha_model::advice;
use etcdha_pki::check::Rule;

use super::Examination;
use crate::examine::diagnose::{are_all_bare, diagnose_outage};
use crate::examine::pods;
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::loss::diagnosis::{Repair, least_loss};
use crate::request::{Backup, WorkflowRequest};

impl Examination {
    pub(super) fn add_outage(&mut self, inventory: &Inventory) {
        let causes = diagnose_outage(inventory);
        if causes.is_empty() && !inventory.has_unfinished_run() && are_all_bare(inventory) {
            let message = "no host has etcd's data or the files that start it, as before the \
                           cluster is created, or after kubeadm reset or a new installation";
            let finding = Finding::new(FindingId::EtcdNotSetUp, message);
            let backup = inventory
                .declared
                .as_ref()
                .map_or_else(Backup::with_files, Backup::of);
            let fix = Fix::request(WorkflowRequest::restore(backup))
                .when("to get the cluster back from its backup")
                .or_else(advice!(
                    "to create an empty cluster: {}",
                    WorkflowRequest::Apply
                ));
            self.add(finding.with_fix(fix));
            // Issuing certificates would not help, and a new CA is the last thing that somebody
            // who wants the old cluster back should make.
            let missing_file = FindingId::CertificateRule(Rule::MissingFile);
            self.findings.retain(|found| found.id != missing_file);
        }
        for cause in causes {
            self.add(cause.finding(Danger::Critical));
        }
        self.findings.extend(pods::findings(inventory));
        let error = inventory.etcd.failure().unwrap_or("etcd was not asked");
        let Some(rejection) = inventory.etcd_rejection() else {
            return self.add(Finding {
                fix: advice_for_lost_hosts(inventory),
                ..Finding::new(FindingId::EtcdUnreachable, error)
            });
        };
        // Other clients may have the same trouble with certificates, but have their own user.
        let id = if rejection.is_about_user() {
            FindingId::UserNeeded
        } else {
            FindingId::EtcdUnreachable
        };
        let message = format!("not checked: {} ({error})", rejection.cause());
        self.add(Finding::new(id, message).with_fix(rejection.fix()));
    }
}

/// A host that can't be reached has no diagnosis, and one without files has none either.
fn advice_for_lost_hosts(inventory: &Inventory) -> Option<Fix> {
    let repair = least_loss(inventory)
        .ok()
        .filter(|_| !inventory.has_unfinished_run())?;
    let spec = inventory.declared.as_ref()?;
    let is_about_hosts = matches!(repair, Repair::ReachHosts(_) | Repair::UseMovedData { .. });
    repair.advice(spec).filter(|_| is_about_hosts)
}
