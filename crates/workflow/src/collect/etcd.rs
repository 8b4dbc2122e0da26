//! Asks etcd's members.

use std::collections::BTreeMap;

use etcdha_clients::etcd::{
    ClusterAccess, Connection, Versions, data_fingerprints, observe_all, observe_all_settled,
    observe_settled, v2_contents,
};
use etcdha_formats::snapshot::history::KubeSystem;
use etcdha_host::tls_probe;
use etcdha_inventory::{EtcdDetails, Fact, Inventory, Part};
use etcdha_model::etcd::{ClusterError, ClusterView, MemberView};
use etcdha_model::{ClientUrl, ClusterId, MemberId, Revision, Scheme};
use etcdha_pki::inspect::CertificateFacts;
use futures_util::future::join_all;
use jiff::Timestamp;

use super::{Collector, Purpose};

/// A member stops applying writes while it computes a HashKV. Up to this size that takes milliseconds.
const MAX_HASHED_BYTES: u64 = 32 << 20;

/// An operator may delete one of these, but not all.
const KUBEADM_OBJECTS: [&str; 3] = [
    "/registry/configmaps/kube-system/kubeadm-config",
    "/registry/configmaps/kube-public/cluster-info",
    "/registry/clusterrolebindings/kubeadm:kubelet-bootstrap",
];

impl Collector<'_> {
    /// `restored` is the cluster that the latest restore has created, which is preferred to others.
    pub(super) fn etcd(
        &self,
        restored: Option<ClusterId>,
    ) -> (Fact<ClusterView>, Option<ClusterError>) {
        let access = match self.sources.access {
            _ if !self.wants(Part::Etcd) => return (Fact::NotCollected, None),
            Ok(access) => access,
            Err(why) => return (Fact::Unreadable(why.to_owned()), None),
        };
        let answer = match self.sources.purpose {
            Purpose::Change => self.wait(observe_settled(access)),
            Purpose::Removal => self.wait(observe_all_settled(access, restored)),
            Purpose::Report | Purpose::Verdict => self.wait(observe_all(access, restored)),
        };
        match answer {
            Ok(view) => (Fact::Known(view), None),
            Err(error) => {
                tracing::debug!(%error, "etcd has given no member list");
                (Fact::Unreadable(error.to_string()), Some(error))
            }
        }
    }

    pub(super) fn etcd_details(&self, inventory: &Inventory) -> EtcdDetails {
        let mut details = EtcdDetails::default();
        let Some((view, access)) = inventory.etcd.known().zip(self.sources.access.ok()) else {
            return details;
        };
        details.uses_password = access.credentials.is_some();
        let answering: Vec<_> = view
            .members
            .iter()
            .filter(|member| member.status.is_ok())
            .collect();
        if self.wants(Part::ServedCertificates) {
            details.certificate_days = self.wait(served_certificates(&answering, access, self.now));
        }
        if self.wants(Part::Releases) {
            let versions = answering.iter().map(async |member| {
                let found = Versions::of(&member.info, access).await;
                (
                    member.info.id,
                    Fact::of(found.map(|versions| Some(versions.cluster))),
                )
            });
            details.cluster_versions = self.wait(join_all(versions)).into_iter().collect();
        }
        if self.wants(Part::SameData) {
            details.data_groups = self.wait(data_groups(view, access));
        }
        if self.wants(Part::V2Keys) {
            let urls = answering
                .iter()
                .filter_map(|member| member.info.client_urls.first());
            let urls: Vec<_> = urls.cloned().collect();
            let contents = self.wait(v2_contents(&urls, access));
            details.v2_contents = contents.map_or(Fact::Absent, Fact::Known);
        }
        details
    }

    /// Reads the namespace that shows whether etcd still has the data that the schedules have saved.
    pub(super) fn kube_system(&self, inventory: &Inventory) -> Fact<KubeSystem> {
        let mut runs = inventory.runs_of_schedules();
        let saved = runs.find_map(|run| run.last_saved.as_ref()?.origin.kube_system.as_ref());
        let (Some(saved), Some(view), Ok(access)) =
            (saved, inventory.etcd.known(), self.sources.access)
        else {
            return Fact::NotCollected;
        };
        self.read_from(view, access, async |connection| {
            read_kube_system(connection, &saved.key).await
        })
    }

    /// Looks for what `kubeadm init` puts into every cluster. The fact is absent if etcd has no data of
    /// Kubernetes under the default prefix.
    pub(super) fn has_kubeadm_objects(&self, inventory: &Inventory) -> Fact<bool> {
        let has_joined = inventory
            .hosts
            .iter()
            .any(|host| host.health.known().is_some_and(|it| it.has_joined));
        let view = inventory.etcd.known().filter(|_| has_joined);
        let (Some(view), Ok(access)) = (view, self.sources.access) else {
            return Fact::NotCollected;
        };
        self.read_from(view, access, async |connection| {
            for key in KUBEADM_OBJECTS {
                if connection.read_key_at(key, Revision(0)).await?.is_some() {
                    return Ok(Some(true));
                }
            }
            Ok(read_kube_system(connection, KubeSystem::DEFAULT_KEY)
                .await?
                .map(|_| false))
        })
    }

    fn read_from<T>(
        &self,
        view: &ClusterView,
        access: &ClusterAccess,
        read: impl AsyncFnOnce(&Connection) -> Result<Option<T>, ClusterError>,
    ) -> Fact<T> {
        let Some(member) = view.members.iter().find(|member| member.read.is_ok()) else {
            return Fact::Unreadable("no member serves reads".to_owned());
        };
        let urls = Vec::from_iter(
            member
                .seen_at
                .iter()
                .chain(&member.info.client_urls)
                .cloned(),
        );
        let read = async {
            let connection = Connection::to_any(&urls, access).await?;
            read(&connection).await
        };
        Fact::of(self.wait(read))
    }
}

/// Reads the namespace `kube-system` from its key.
pub(crate) async fn read_kube_system(
    connection: &Connection,
    key: &str,
) -> Result<Option<KubeSystem>, ClusterError> {
    // Revision 0 stands for the latest one.
    let found = connection.read_key_at(key, Revision(0)).await?;
    Ok(found.and_then(|found| KubeSystem::parse(key.as_bytes(), &found.value)))
}

async fn data_groups(view: &ClusterView, access: &ClusterAccess) -> Fact<Vec<Vec<MemberId>>> {
    let serving = view
        .voters()
        .filter(|it| it.is_healthy())
        .filter_map(|member| {
            let url = member
                .seen_at
                .as_ref()
                .or(member.info.client_urls.first())?;
            Some((member, url.clone()))
        });
    let (members, urls): (Vec<_>, Vec<_>) = serving.unzip();
    if members.len() < 2 {
        return Fact::NotCollected;
    }
    let is_small = |it: &&MemberView| {
        it.status
            .as_ref()
            .is_ok_and(|it| it.db_size <= MAX_HASHED_BYTES)
    };
    let compared = data_fingerprints(access, &urls, members.iter().all(is_small)).await;
    Fact::of(compared.map(|fingerprints| {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (member, fingerprint) in members.iter().zip(fingerprints) {
            groups.entry(fingerprint).or_default().push(member.info.id);
        }
        Some(groups.into_values().collect())
    }))
}

async fn served_certificates(
    members: &[&MemberView],
    access: &ClusterAccess,
    now: Timestamp,
) -> BTreeMap<MemberId, i64> {
    let probes = members.iter().map(async |member| {
        let urls = match &member.seen_at {
            Some(url) => std::slice::from_ref(url),
            None => &member.info.client_urls,
        };
        Some((member.info.id, certificate_days(access, urls, now).await?))
    });
    join_all(probes).await.into_iter().flatten().collect()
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
