//! Runs the steps [`DrainNode`] and [`UncordonNode`].
//!
//! In an upgrade, the Node itself records whether it was cordoned before, and which workloads it had.
//! That is written together with the cordon, so any later run can end the turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcdha_clients::apiserver::{
    ApiAccess, ApiError, LivePod, UPGRADE_MARK, evict, exhausted_budgets, pods_in_namespace,
    pods_on_node,
};
use etcdha_model::{counted, some_of};
use etcdha_steps::{DrainNode, Outcome, UncordonNode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_millis(500);

/// The value of [`UPGRADE_MARK`] on a Node that somebody had cordoned before.
const WAS_CORDONED: &str = "was-cordoned";

/// The annotation with the [`Workloads`].
const WORKLOADS: &str = "etcdha.dev/evicted-workloads";

/// A workload that has had no new pod for this long was scaled down. A controller manager needs 15 s
/// to take over from another.
const REPLACEMENT: Duration = Duration::from_secs(30);

/// How long a rollback waits for the API, which on a single master has just restarted.
const API_SECONDS: u64 = 120;

/// The workloads that had a pod on the Node, by the UID of their controller.
type Workloads = BTreeMap<String, Workload>;

/// The pods of one controller, on all Nodes.
#[derive(Serialize, Deserialize)]
struct Workload {
    namespace: String,
    ready: usize,
    unready: usize,
}

impl Operation for DrainNode {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api(on), context)?;
        let pods = pods_on_node(&access, &self.name).await?;
        if self.is_for_upgrade {
            let evicted = pods.iter().filter(|pod| is_evicted(self, pod));
            cordon_for_upgrade(&access, &self.name, evicted).await?;
        } else {
            let cordon = json!({"spec": {"unschedulable": true}});
            access.patch(&node_path(&self.name), &cordon).await?;
            ensure_controllers(&self.name, &pods)?;
        }
        let drained = evict_all(self, &access, progress).await;
        if drained.is_err() {
            // The rollback ends at a node of the same batch that is done.
            self.undo(context, on, &Outcome::Plain).await?;
        }
        drained.map(|()| Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        if !self.is_for_upgrade {
            return Ok(());
        }
        let access = api_access(&self.api(on), context)?;
        let reopen = async || {
            uncordon(&access, &self.name).await?;
            remove_mark(&access, &self.name).await
        };
        let poll = Poll::for_seconds(API_SECONDS, INTERVAL);
        Ok(poll.retry(|_| true, reopen).await?)
    }
}

fn node_path(name: &str) -> String {
    format!("/api/v1/nodes/{name}")
}

fn is_evicted(step: &DrainNode, pod: &LivePod) -> bool {
    let is_replaced = pod.controller.is_some() || (pod.is_of_job && !step.is_for_upgrade);
    step.evicts() && is_replaced && !pod.is_bound_to_node
}

fn ensure_controllers(node: &str, pods: &[LivePod]) -> Result<(), StepError> {
    let bare = pods.iter().filter(|pod| pod.lacks_controller());
    match some_of(bare.map(|pod| pod.name.as_str())) {
        names if names.is_empty() => Ok(()),
        names => Err(StepError::Message(format!(
            "no controller would replace these pods of {node}, so delete them yourself: {names}"
        ))),
    }
}

async fn cordon_for_upgrade(
    access: &ApiAccess,
    name: &str,
    evicted: impl Iterator<Item = &LivePod>,
) -> Result<(), ApiError> {
    let node = access.object(&node_path(name)).await?.unwrap_or_default();
    let evicted = Vec::from_iter(evicted);
    let mut workloads = workloads_of(&node);
    let pods = pods_in(access, evicted.iter().map(|pod| pod.namespace())).await?;
    for pod in evicted {
        let controller = pod.controller.clone().unwrap_or_default();
        let [ready, unready] = by_readiness(&pods, &controller).map(|pods| pods.len());
        let namespace = pod.namespace().to_owned();
        workloads.entry(controller).or_insert(Workload {
            namespace,
            ready,
            unready,
        });
    }
    let before = if node["spec"]["unschedulable"] == true {
        WAS_CORDONED
    } else {
        "was-open"
    };
    let mark = node["metadata"]["labels"][UPGRADE_MARK].as_str();
    let patch = json!({
        "metadata": {
            "labels": {UPGRADE_MARK: mark.unwrap_or(before)},
            "annotations": {WORKLOADS: json!(workloads).to_string()},
        },
        "spec": {"unschedulable": true},
    });
    access.patch(&node_path(name), &patch).await
}

fn workloads_of(node: &Value) -> Workloads {
    let text = node["metadata"]["annotations"][WORKLOADS].as_str();
    serde_json::from_str(text.unwrap_or_default()).unwrap_or_default()
}

async fn pods_in<'a>(
    access: &ApiAccess,
    namespaces: impl Iterator<Item = &'a str>,
) -> Result<Vec<LivePod>, ApiError> {
    let mut pods = Vec::new();
    for namespace in BTreeSet::from_iter(namespaces) {
        pods.extend(pods_in_namespace(access, namespace).await?);
    }
    Ok(pods)
}

/// Returns a controller's pods that are ready, and those that are not.
fn by_readiness<'p>(pods: &'p [LivePod], controller: &str) -> [Vec<&'p LivePod>; 2] {
    let is_own =
        |pod: &&LivePod| pod.controller.as_deref() == Some(controller) && !pod.is_terminating;
    let (ready, unready) = pods.iter().filter(is_own).partition(|pod| pod.is_ready);
    [ready, unready]
}

async fn evict_all(
    step: &DrainNode,
    access: &ApiAccess,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let mut protected = BTreeSet::new();
    let check = async || {
        let mut pods = match pods_on_node(access, &step.name).await {
            Ok(pods) => pods,
            Err(error) => return Ok(Err(error_chain(&error))),
        };
        pods.retain(|pod| is_evicted(step, pod));
        protected.clear();
        let mut refusal = String::new();
        for pod in pods.iter().filter(|pod| !pod.is_terminating) {
            match evict(access, pod).await {
                Ok(()) => {}
                Err(error) if error.status() == Some(429) => {
                    protected.insert(format!("{}/", pod.namespace()));
                }
                Err(error) => refusal = format!(": {}", error_chain(&error)),
            }
        }
        let names = some_of(pods.iter().map(|pod| pod.name.as_str()));
        let left = || format!("{} left ({names}){refusal}", counted(pods.len(), "pod"));
        Ok(pods.is_empty().ok_or_else(left))
    };
    let poll = Poll::for_seconds(step.deadline_seconds, INTERVAL).reporting(progress);
    let Err(error) = poll
        .until(format!("the drain of {}", step.name), check)
        .await
    else {
        return Ok(());
    };
    let mut budgets = exhausted_budgets(access).await.unwrap_or_default();
    budgets.retain(|budget| {
        protected
            .iter()
            .any(|namespace| budget.starts_with(namespace))
    });
    let reason = |budget| format!("the disruption budget {budget} allows no eviction");
    let fix = if budgets.is_empty() {
        "find out with kubectl describe pod why they stay, or allow more time"
    } else {
        "add replicas, or room for them on other nodes, or loosen that budget"
    };
    Err(StepError::Pod {
        error: Box::new(error),
        reasons: budgets.iter().map(reason).collect(),
        fixes: vec![fix.to_owned()],
    })
}

/// Returns the workloads that the Node had.
async fn uncordon(access: &ApiAccess, name: &str) -> Result<Workloads, ApiError> {
    let node = access.object(&node_path(name)).await?.unwrap_or_default();
    let mark = node["metadata"]["labels"][UPGRADE_MARK].as_str();
    if mark.is_some_and(|mark| mark != WAS_CORDONED) {
        let patch = json!({"spec": {"unschedulable": null}});
        access.patch(&node_path(name), &patch).await?;
    }
    Ok(workloads_of(&node))
}

async fn remove_mark(access: &ApiAccess, name: &str) -> Result<(), ApiError> {
    let metadata = json!({"labels": {UPGRADE_MARK: null}, "annotations": {WORKLOADS: null}});
    access
        .patch(&node_path(name), &json!({"metadata": metadata}))
        .await
}

impl Operation for UncordonNode {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let (workloads, begin) = (uncordon(&access, &self.name).await?, Instant::now());
        let check = async || {
            let namespaces = workloads.values().map(|it| it.namespace.as_str());
            Ok(match pods_in(&access, namespaces).await {
                Ok(pods) => have_recovered(&workloads, &pods, begin.elapsed()),
                Err(error) => Err(error_chain(&error)),
            })
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let waited = poll
            .until(format!("the pods evicted from {}", self.name), check)
            .await;
        // Pods that never start must not keep the next run from going on.
        remove_mark(&access, &self.name).await?;
        waited.map(|()| Outcome::Plain)
    }
}

fn have_recovered(workloads: &Workloads, pods: &[LivePod], waited: Duration) -> Result<(), String> {
    for (controller, before) in workloads {
        let [ready, unready] = by_readiness(pods, controller);
        if unready.len() > before.unready {
            let names = some_of(unready.iter().map(|pod| pod.name.as_str()));
            return Err(format!("not ready: {names}"));
        }
        if ready.len() < before.ready && waited < REPLACEMENT {
            return Err(format!(
                "a pod in {} has no successor yet",
                before.namespace
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_recovered_when_it_is_as_well_as_before() {
        let before = Workload {
            namespace: "shop".to_owned(),
            ready: 2,
            unready: 1,
        };
        let workloads = Workloads::from([("web".to_owned(), before)]);
        let has_recovered = |ready: usize, unready: usize, seconds: u64| {
            let pod = |index| LivePod {
                controller: Some("web".to_owned()),
                is_ready: index < ready,
                ..LivePod::default()
            };
            let pods = Vec::from_iter((0..ready + unready).map(pod));
            have_recovered(&workloads, &pods, Duration::from_secs(seconds)).is_ok()
        };
        assert!(has_recovered(2, 1, 0));
        assert!(!has_recovered(1, 2, 3600));
        // Its controller has not acted yet, or it was scaled down.
        assert!(!has_recovered(1, 1, 0));
        assert!(has_recovered(1, 1, 30));
    }
}
