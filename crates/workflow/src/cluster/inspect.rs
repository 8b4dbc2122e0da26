//! Observes a running cluster for `status` and `member list`.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_clients::etcd::{ClusterAccess, ClusterError, observe_all};
use etcdha_host::{parallel_map, tls_probe};
use etcdha_model::{ClientUrl, MemberId, Scheme};
use etcdha_pki::inspect::CertificateFacts;
use jiff::Timestamp;
use tokio::task::JoinSet;

use super::status::{ClusterStatus, cluster_status};
use crate::Cluster;
use crate::findings::{Finding, FindingId};
use crate::member;
use crate::member::kubernetes_view::KubernetesView;
use crate::member::pending_removals::PendingRemovals;
use crate::member::remarks::remark;

/// Observes the cluster and its members' serving certificates, and evaluates both. With
/// `backup_dir`, it also checks the members' configurations on their hosts.
///
/// # Errors
/// If no endpoint returns a member list.
pub async fn observe_status(
    access: &ClusterAccess,
    spec: Option<&Cluster>,
    kubeconfig: Option<&Path>,
    receipts: &Path,
    backup_dir: Option<&Path>,
    now: Timestamp,
) -> Result<ClusterStatus, ClusterError> {
    let removals = spec.map(|spec| PendingRemovals::read(spec, receipts));
    let removals = removals.unwrap_or_default();
    let kubernetes =
        async { Some(KubernetesView::observe(spec?, kubeconfig, access.timeout).await) };
    // Kubernetes first: it blocks on reading host files, which must not count against etcd's
    // timeout.
    let (kubernetes, view) = tokio::join!(kubernetes, observe_all(access, removals.restored));
    let view = view?;
    let mut probing = JoinSet::new();
    for member in view.members.iter().filter(|member| member.status.is_ok()) {
        let (id, access) = (member.info.id, access.clone());
        let urls = match &member.seen_at {
            Some(url) => vec![url.clone()],
            None => member.info.client_urls.clone(),
        };
        probing.spawn(async move { (id, certificate_days(&access, &urls, now).await) });
    }
    let days = probing.join_all().await.into_iter();
    let days: BTreeMap<MemberId, i64> = days
        .filter_map(|(member, days)| Some((member, days?)))
        .collect();
    let mut status = cluster_status(spec.map(|it| &it.spec), &view, &days, &removals);
    if let Some((spec, kubernetes)) = spec.zip(kubernetes) {
        remark(&mut status, spec, &view, &kubernetes, &removals.leaving);
        if let Some(backup_dir) = backup_dir {
            let configs = member::config::observe(spec, &view, backup_dir);
            let (problems, notes) = member::config::warnings(spec, &view, &configs);
            status.problems.extend(problems);
            status.notes.extend(notes);
            let reachable = configs.iter().filter(|it| it.is_reachable);
            let drift = parallel_map(reachable.filter_map(|it| spec.member(&it.node)), |it| {
                member::drift::notes(spec, it).unwrap_or_else(|error| {
                    let message = format!(
                        "{} was not compared with the cluster file: {error}",
                        it.name
                    );
                    vec![Finding::new(FindingId::EtcdNotChecked, message)]
                })
            });
            status.notes.extend(drift.concat());
            status.notes.extend(kubernetes.upgrade_hazard(spec, &view));
        }
    }
    Ok(status)
}

/// Returns the days until the member's serving certificate expires; `None` without TLS.
async fn certificate_days(
    access: &ClusterAccess,
    urls: &[ClientUrl],
    now: Timestamp,
) -> Option<i64> {
    let url = urls.iter().find(|url| url.0.scheme == Scheme::Https)?;
    let facts = tls_probe::probe(&access.hosts, &url.0.host, url.0.port, access.timeout)
        .await
        .ok()?;
    let certificate = CertificateFacts::from_der(facts.chain.first()?).ok()?;
    Some(certificate.days_left(now))
}
