//! Looks at a living cluster for `status` and `member list`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use tokio::task::JoinSet;

use crate::cluster::{ClusterAccess, ClusterError, look_around};
use crate::model::{ClientUrl, ClusterSpec, MemberId, Scheme};
use crate::pki::inspect::CertificateFacts;
use crate::sys::tls_probe;

use super::cluster_status::{ClusterStatus, cluster_status};
use super::departures::Departures;
use super::kubernetes_view::KubernetesView;
use super::member_remarks::remark;

/// Observes the cluster and its members' serving certificates, and judges both.
///
/// # Errors
/// Where no endpoint gives a member list.
pub async fn look(
    access: &ClusterAccess,
    spec: Option<&ClusterSpec>,
    kubeconfig: Option<&Path>,
    receipts: &Path,
    now: Timestamp,
) -> Result<ClusterStatus, ClusterError> {
    let kubernetes = async { Some(KubernetesView::look(spec?, kubeconfig, access.timeout).await) };
    // Kubernetes first: it reads files of hosts before it waits, and that must not count as etcd's time.
    let (kubernetes, view) = tokio::join!(kubernetes, look_around(access));
    let view = view?;
    let mut probing = JoinSet::new();
    for member in view.members.iter().filter(|member| member.status.is_ok()) {
        let (id, patience) = (member.info.id, access.timeout);
        let urls = match &member.seen_at {
            Some(url) => vec![url.clone()],
            None => member.info.client_urls.clone(),
        };
        probing.spawn(async move { (id, certificate_days(&urls, patience, now).await) });
    }
    let days = probing.join_all().await.into_iter();
    let days: BTreeMap<MemberId, i64> = days
        .filter_map(|(member, days)| Some((member, days?)))
        .collect();
    let mut status = cluster_status(spec, &view, &days);
    if let Some((spec, kubernetes)) = spec.zip(kubernetes) {
        let leaving = Departures::read(spec, receipts).leaving;
        remark(&mut status, spec, &view, &kubernetes, &leaving);
    }
    Ok(status)
}

/// Days until the certificate that the member serves ends; none for clear text.
async fn certificate_days(urls: &[ClientUrl], patience: Duration, now: Timestamp) -> Option<i64> {
    let url = urls.iter().find(|url| url.0.scheme == Scheme::Https)?;
    let facts = tls_probe::probe(&url.0.host, url.0.port, patience)
        .await
        .ok()?;
    let certificate = CertificateFacts::from_der(facts.chain.first()?).ok()?;
    Some(certificate.days_left(now))
}
