//! etcd, the apiservers and the ways to them, as `status` and `doctor` see them.

use std::path::Path;

use etcdha_clients::apiserver::with_quick_reads;
use etcdha_clients::etcd::{ClusterAccess, ClusterError};
use jiff::Timestamp;

use super::inspect::observe_status;
use super::status::ClusterStatus;
use crate::Cluster;
use crate::apiserver::leases::LeaseRow;
use crate::apiserver::status::{self, ApiserverRow};
use crate::control_plane::{self, ControlPlaneStatus, pods};
use crate::findings::{Finding, FindingId};
use crate::run::Run;

/// The state of a control plane.
pub struct Overview {
    /// etcd.
    pub cluster: ClusterStatus,
    /// The apiservers that are known to exist. `apiserver status` also reports nodes that have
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
    /// Observes and evaluates. With `diagnoses`, it also looks on the hosts for the causes.
    ///
    /// # Errors
    /// No member answers.
    pub async fn observe(
        access: &ClusterAccess,
        spec: Option<&Cluster>,
        kubeconfig: Option<&Path>,
        run: &Run,
        diagnoses: bool,
    ) -> Result<Self, ClusterError> {
        let collecting = Self::collect(access, spec, kubeconfig, run, diagnoses);
        with_quick_reads(Box::pin(collecting)).await
    }

    async fn collect(
        access: &ClusterAccess,
        spec: Option<&Cluster>,
        kubeconfig: Option<&Path>,
        run: &Run,
        diagnoses: bool,
    ) -> Result<Self, ClusterError> {
        let (now, receipts, backups) = (Timestamp::now(), run.receipts(), run.backups());
        // Run both concurrently, so that an unreachable host costs only one timeout. The apiservers
        // come first: reading their hosts blocks this task, which must not count as etcd's latency.
        let (found, cluster) = tokio::join!(
            async { Some(status::observe(spec?, access, kubeconfig, now).await) },
            observe_status(access, spec, kubeconfig, &receipts, Some(&backups), now),
        );
        let mut overview = Self {
            cluster: cluster?,
            apiservers: Vec::new(),
            leases: Vec::new(),
            control_plane: None,
            pod_findings: Vec::new(),
        };
        let Some((spec, found)) = spec.zip(found) else {
            return Ok(overview);
        };
        // A run that is under way stops members and pods on purpose.
        if diagnoses && run.unfinished().is_none() {
            if overview
                .cluster
                .members
                .iter()
                .any(|row| row.live.is_none())
            {
                overview.cluster.add_diagnoses(spec, now);
            }
            overview.pod_findings = pods::diagnose(spec, &found.apiservers);
        }
        let facts =
            control_plane::observe(spec, &found.apiservers, kubeconfig, access.timeout, now).await;
        overview.control_plane =
            facts.map(|facts| control_plane::evaluate(spec, &overview.cluster, &facts));
        for row in found.apiservers {
            if overview.is_master(&row.node) {
                // A host that can't be read is no fault of its apiserver, which is asked directly.
                // The faults of a manifest are among the findings about the pods.
                overview.apiservers.push(ApiserverRow {
                    manifest_problem: None,
                    ..row
                });
            }
        }
        if !overview.apiservers.is_empty() {
            overview.leases = found.leases;
        }
        overview.join_renewals();
        Ok(overview)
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
        problems.extend(status::second_cluster_users(
            &self.apiservers,
            &self.cluster.strays,
        ));
        problems.extend(status::problems(&self.apiservers, &self.leases));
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
/// matters, an apiserver that is down or a lease that has lapsed makes the cluster unhealthy.
fn is_lasting(finding: &Finding) -> bool {
    !matches!(
        finding.id,
        FindingId::ComponentNotRunning | FindingId::KubernetesNotChecked
    )
}
