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
use crate::control_plane::{self, ControlPlaneStatus};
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
}

impl Overview {
    /// Observes and evaluates. With `diagnoses`, it looks at the hosts of members that are down.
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
        };
        let Some((spec, found)) = spec.zip(found) else {
            return Ok(overview);
        };
        // A run that is under way stops members on purpose.
        if diagnoses
            && overview.cluster.members.iter().any(|it| it.live.is_none())
            && run.unfinished().is_none()
        {
            overview.cluster.add_diagnoses(spec, now);
        }
        if let Some(facts) =
            control_plane::observe(spec, &found.apiservers, kubeconfig, access.timeout, now).await
        {
            let evaluated = control_plane::evaluate(spec, &overview.cluster, &facts);
            let rows = found
                .apiservers
                .into_iter()
                .filter(|row| evaluated.masters.iter().any(|it| it.as_str() == row.node));
            // A host that can't be read is no fault of its apiserver, which is asked directly.
            overview.apiservers = rows
                .map(|row| ApiserverRow {
                    manifest_problem: None,
                    ..row
                })
                .collect();
            (overview.leases, overview.control_plane) = (found.leases, Some(evaluated));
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

    /// What is wrong besides etcd.
    pub fn kubernetes_problems(&self) -> Vec<Finding> {
        let Some(control_plane) = &self.control_plane else {
            return Vec::new();
        };
        [
            status::second_cluster_users(&self.apiservers, &self.cluster.strays),
            status::problems(&self.apiservers, &self.leases),
            control_plane.problems.clone(),
        ]
        .concat()
    }
}
