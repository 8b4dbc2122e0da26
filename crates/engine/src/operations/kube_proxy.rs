//! Replaces the pods of kube-proxy in batches, and sees each new one sync before the next batch goes.
//!
//! A rolling update of the DaemonSet can't do that: the pods have no probe, so one that never
//! reaches the API counts as available. It also stops at a Node that is switched off. So the pods
//! are deleted here, and the DaemonSet is left as it is. A node keeps its rules meanwhile.

use etcdha_clients::apiserver::{
    ApiAccess, ApiError, KubeProxy, config_map_entry, has_stopped_reporting,
};
use etcdha_host::{Host, Hosts};
use etcdha_manifest::kubeadm::server_of;
use etcdha_model::Endpoint;
use etcdha_model::kubernetes::{Pod, ProxySync};
use etcdha_steps::batches;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};

use super::wait_apiserver::INTERVAL;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

/// Longest wait for one pod, in seconds. Within it, Kubernetes notices a node that has just died.
const POD_TIMEOUT: u64 = 150;

/// How many pods are asked at a time.
const PARALLEL: usize = 16;

/// The state of a pod before the restart, in the order of their turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Before {
    /// It runs, but has not synced, so it has the least to lose as the trial.
    Unsynced,
    /// It has synced with another server than the ConfigMap's, or it can't be asked.
    Synced,
    /// It has synced with the ConfigMap's server.
    Current,
    /// It does not run.
    Stopped,
    /// Its Node does not report.
    Silent,
}

/// Replaces the pods on all but the spared Nodes, so that they read their ConfigMap again. It stops at
/// the first new pod that does not sync, and leaves the others running.
///
/// Pods that did not run before, and those of Nodes that do not report, are deleted last and not
/// waited for. A kubelet that returns replaces its pod then.
pub(super) async fn restart_kube_proxy(
    access: &ApiAccess,
    spared_nodes: &[String],
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let Some(restart) = Restart::observe(access, progress).await? else {
        return Ok(());
    };
    let mut pods = restart.survey().await;
    pods.retain(|(before, pod)| {
        // This one was seen to use another server after all, or does not say which.
        *before == Before::Synced
            || pod
                .node
                .as_ref()
                .is_none_or(|it| !spared_nodes.contains(it))
    });
    let (running, stopped) = pods.split_at(pods.partition_point(|(it, _)| *it < Before::Stopped));
    for batch in batches(running) {
        try_join_all(batch.iter().map(|(_, pod)| restart.replace(pod))).await?;
    }
    for (_, pod) in stopped {
        restart.delete(pod).await?;
    }
    Ok(())
}

/// Replaces the pods that are not seen to work with the server that the ConfigMap has again. The
/// broken ones come first, and one that stays broken does not keep the other broken ones waiting.
pub(super) async fn roll_back_kube_proxy(access: &ApiAccess) -> Result<(), StepError> {
    let Some(restart) = Restart::observe(access, &drop).await? else {
        return Ok(());
    };
    let pods = restart.survey().await;
    let mut repaired = Ok(());
    for (before, pod) in &pods {
        if matches!(before, Before::Unsynced | Before::Stopped) {
            repaired = repaired.and(restart.replace(pod).await);
        }
    }
    // The previous server may not work any more, so no working pod is given up for it.
    repaired?;
    for (before, pod) in &pods {
        if *before == Before::Synced {
            restart.replace(pod).await?;
        }
    }
    Ok(())
}

struct Restart<'a> {
    access: &'a ApiAccess,
    progress: &'a dyn Fn(Progress),
    /// The DaemonSet with its pods before the restart.
    before: KubeProxy,
    /// The server in the ConfigMap.
    server: Option<Endpoint>,
}

impl<'a> Restart<'a> {
    /// Returns `None` if a network plugin has replaced kube-proxy and left the ConfigMap.
    async fn observe(
        access: &'a ApiAccess,
        progress: &'a dyn Fn(Progress),
    ) -> Result<Option<Self>, StepError> {
        let (before, kubeconfig) = tokio::try_join!(
            KubeProxy::read(access),
            config_map_entry(access, "kube-system", "kube-proxy", "kubeconfig.conf"),
        )?;
        Ok(before.map(|before| Self {
            access,
            progress,
            before,
            server: kubeconfig.and_then(|text| server_of(text.as_bytes()).ok()),
        }))
    }

    /// Returns the pods in the order of their turns.
    async fn survey(&self) -> Vec<(Before, &Pod)> {
        let pods = self.before.pods.iter();
        let asked = pods.map(async |pod| (self.state_of(pod).await, pod));
        let mut pods: Vec<_> = stream::iter(asked).buffered(PARALLEL).collect().await;
        pods.sort_by_key(|(before, _)| *before);
        pods
    }

    async fn state_of(&self, pod: &Pod) -> Before {
        if let Some(node) = &pod.node
            && has_stopped_reporting(self.access, node).await == Ok(true)
        {
            return Before::Silent;
        }
        if !pod.is_running {
            return Before::Stopped;
        }
        match self.sync_of(pod).await {
            _ if pod.is_terminating => Before::Unsynced,
            ProxySync::NotSynced(_) => Before::Unsynced,
            ProxySync::Synced(server @ Some(_)) if server == self.server => Before::Current,
            // A pod that can't be asked may be working.
            ProxySync::Synced(_) | ProxySync::Unknown(_) => Before::Synced,
        }
    }

    async fn sync_of(&self, pod: &Pod) -> ProxySync {
        let address = pod.host_address.map(etcdha_model::Host::Ip);
        let mut connected = self.access.hosts.connected().into_iter();
        let host = connected.find(|host| {
            let servers = &host.target().servers;
            pod.node.as_deref() == Some(host.name())
                || address
                    .as_ref()
                    .is_some_and(|address| servers.contains(address))
        });
        let from_node = host.and_then(|host| Hosts::as_seen_from(&Host::Ssh(host)));
        self.before
            .sync_of(self.access, pod, from_node.as_ref())
            .await
    }

    /// Deletes a pod, unless the apiserver would reject its successor.
    async fn delete(&self, pod: &Pod) -> Result<(), ApiError> {
        KubeProxy::ensure_replaceable(self.access).await?;
        self.access.delete(&pod.path()).await
    }

    /// Deletes a pod, and waits until its successor has synced or its Node stops reporting.
    async fn replace(&self, old: &Pod) -> Result<(), StepError> {
        self.delete(old).await?;
        let Some(node) = &old.node else {
            return Ok(());
        };
        let check = async || {
            let found = self.check_successor(node, old).await;
            let found = found.unwrap_or_else(|error| Err(error_chain(&error)));
            Ok(found.map_err(|why| format!("{node}: {why}")))
        };
        let poll = Poll::for_seconds(POD_TIMEOUT, INTERVAL).reporting(self.progress);
        poll.until("the new kube-proxy to sync", check).await
    }

    /// Looks at the pod that replaces `old`. The inner error says why the wait goes on.
    async fn check_successor(&self, node: &str, old: &Pod) -> Result<Result<(), String>, ApiError> {
        if has_stopped_reporting(self.access, node).await? {
            return Ok(Ok(()));
        }
        let pods = KubeProxy::pods_on(self.access, node).await?;
        // As long as the old process runs, the metrics are its own.
        if pods
            .iter()
            .any(|pod| pod.name == old.name || pod.is_terminating)
        {
            return Ok(Err("the old pod is stopping".to_owned()));
        }
        let Some(new) = pods.first() else {
            let why = "there is no new pod; that needs a controller manager and a scheduler";
            return Ok(Err(why.to_owned()));
        };
        Ok(match (self.sync_of(new).await, &self.server) {
            // Its kubelet still had the previous ConfigMap.
            (ProxySync::Synced(Some(used)), Some(wanted)) if used != *wanted => {
                self.delete(new).await?;
                Err(format!("it uses {used} instead of {wanted}"))
            }
            (ProxySync::Synced(_), _) => Ok(()),
            (ProxySync::NotSynced(why) | ProxySync::Unknown(why), _) => Err(why),
        })
    }
}
