//! etcd, the apiservers and the ways to them, as `status` and `doctor` see them.

use etcdha_inventory::{ApiserverRow, Inventory, LeaseRow, Part};

use super::control_plane::{self, ControlPlaneStatus};
use super::status::ClusterStatus;
use super::{apiservers, pods};
use crate::findings::{Finding, FindingId};

/// The state of a control plane.
pub struct Overview {
    /// etcd.
    pub cluster: ClusterStatus,
    /// The apiservers that are known to exist. `status` also reports nodes that have
    /// none.
    pub apiservers: Vec<ApiserverRow>,
    /// The leaders of the controller managers and schedulers.
    pub leases: Vec<LeaseRow>,
    /// Whether any one master may die; `None` without an apiserver.
    pub control_plane: Option<ControlPlaneStatus>,
    /// What the masters' hosts show about the pods of the control plane.
    pod_findings: Vec<Finding>,
}

impl Overview {
    /// Returns the parts of the inventory that an overview needs, apart from the diagnoses.
    pub fn needs() -> Vec<Part> {
        let own = [
            Part::NextStarts,
            Part::Drift,
            Part::Apiservers,
            Part::Leases,
            Part::ControlPlane,
            Part::OwnKubeconfigs,
        ];
        [&ClusterStatus::NEEDS[..], &own].concat()
    }

    /// Judges etcd and Kubernetes. Returns `None` if no member has answered.
    pub fn of(inventory: &Inventory) -> Option<Self> {
        let cluster = ClusterStatus::of(inventory)?;
        let facts = inventory
            .declared
            .as_ref()
            .zip(inventory.control_plane.known());
        let mut overview = Self {
            control_plane: facts
                .map(|(spec, facts)| control_plane::evaluate(spec, &cluster, facts)),
            cluster,
            apiservers: Vec::new(),
            leases: Vec::new(),
            pod_findings: pods::findings(inventory),
        };
        for row in inventory.apiserver_rows() {
            if overview.is_master(&row.node) {
                // A host that can't be read is no fault of its apiserver, which is asked directly.
                // The faults of a manifest are among the findings about the pods.
                overview.apiservers.push(ApiserverRow {
                    manifest_problem: None,
                    ..row.clone()
                });
            }
        }
        if !overview.apiservers.is_empty() {
            overview.leases = inventory.leases.known().cloned().unwrap_or_default();
        }
        if let Some(plane) = &mut overview.control_plane {
            plane
                .notes
                .extend(super::kubernetes_releases::findings(inventory));
        }
        overview.join_renewals();
        Some(overview)
    }

    /// kubeadm issues all certificates on one day. If those of Kubernetes are due as well as
    /// etcd's, one command renews them all.
    fn join_renewals(&mut self) {
        let mut of_kubernetes = self.control_plane.iter().flat_map(|plane| &plane.problems);
        let due = of_kubernetes.find(|finding| {
            matches!(
                finding.id,
                FindingId::ApiserverCertificateExpires | FindingId::ApiserverCertificateExpired
            )
        });
        let Some(due) = due else { return };
        for finding in &mut self.cluster.problems {
            if matches!(
                finding.id,
                FindingId::MemberCertificateExpires | FindingId::MemberCertificateExpired
            ) {
                finding.fix.clone_from(&due.fix);
            }
        }
    }

    /// The cluster file may be ahead of the cluster, so a node counts as a master only if it has an
    /// apiserver or a Node with that role, or if its host shows that it should have an apiserver.
    fn is_master(&self, node: &str) -> bool {
        let mut known = self.control_plane.iter().flat_map(|plane| &plane.masters);
        let mut with_fault = self.pod_findings.iter();
        known.any(|master| master.as_str() == node)
            || with_fault.any(|finding| finding.node.as_deref() == Some(node))
    }

    /// Returns what makes the cluster unhealthy besides etcd. Causes come before their effects.
    pub fn kubernetes_problems(&self) -> Vec<Finding> {
        let of_pods = self.pod_findings.iter();
        let mut problems: Vec<_> = of_pods.filter(|found| is_lasting(found)).cloned().collect();
        problems.extend(apiservers::second_cluster_users(
            &self.apiservers,
            &self.cluster.strays,
        ));
        problems.extend(apiservers::problems(&self.apiservers, &self.leases));
        if let Some(plane) = &self.control_plane {
            problems.extend(plane.problems.iter().cloned());
        }
        problems
    }

    /// Returns what else is worth knowing about Kubernetes.
    pub fn kubernetes_notes(&self) -> Vec<Finding> {
        let of_pods = self.pod_findings.iter();
        let mut notes: Vec<_> = of_pods
            .filter(|found| !is_lasting(found))
            .cloned()
            .collect();
        if let Some(plane) = &self.control_plane {
            notes.extend(plane.notes.iter().cloned());
        }
        notes
    }
}

/// A pod that is absent without an error of its own may only be waiting for its next start. If that
/// matters, an apiserver that is down or a lease that has lapsed makes the cluster unhealthy. A copy
/// of a manifest breaks nothing by itself.
fn is_lasting(finding: &Finding) -> bool {
    !matches!(
        finding.id,
        FindingId::ComponentNotRunning
            | FindingId::KubernetesNotChecked
            | FindingId::ManifestCopied
    )
}
