//! Runs the step [`RestartOlderPods`].
//!
//! Invariant: a workload loses one pod at a time, and the next only when all its newer pods are ready.
//! So if new pods can't start, each of a few workloads lacks one pod, and the others are untouched.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcdha_clients::apiserver::{LivePod, evict, live_pods};
use etcdha_model::{counted, some_of};
use etcdha_steps::{Outcome, RestartOlderPods};
use tokio::time::{Instant, sleep};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// The most workloads that lack a pod at a time.
const PARALLEL: usize = 8;

const INTERVAL: Duration = Duration::from_secs(2);

/// The pods that are left, and the workloads that wait for a new one.
struct Restarts {
    /// The UIDs of the pods. It never grows, because a node with a slow clock makes new pods seem old.
    due: BTreeSet<String>,
    /// By controller: the pod that was evicted, and how many pods the controller had.
    waiting: BTreeMap<String, (LivePod, usize)>,
}

impl Restarts {
    fn of(pods: &[LivePod]) -> Self {
        let due = pods
            .iter()
            .filter(|it| it.is_older && it.controller.is_some());
        Self {
            due: due.map(|pod| pod.uid.clone()).collect(),
            waiting: BTreeMap::new(),
        }
    }

    fn left(&self) -> usize {
        self.due.len() + self.waiting.len()
    }

    /// Notes what has happened, and returns the next pod of each workload that can spare one.
    fn next<'p>(&mut self, pods: &'p [LivePod]) -> Vec<(&'p String, &'p LivePod, usize)> {
        let older = pods.iter().filter(|pod| pod.is_older).map(|pod| &pod.uid);
        let older = BTreeSet::from_iter(older);
        self.due.retain(|uid| older.contains(uid));
        let mut workloads: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (controller, pod) in pods
            .iter()
            .filter_map(|it| it.controller.as_ref().zip(Some(it)))
        {
            workloads.entry(controller).or_default().push(pod);
        }
        let is_settled =
            |pod: &&LivePod| !pod.is_terminating && (pod.is_ready || self.due.contains(&pod.uid));
        workloads.retain(|_, pods| pods.iter().all(is_settled));
        self.waiting.retain(|controller, (evicted, count)| {
            let pods = workloads.get(controller).into_iter().flatten();
            pods.filter(|pod| pod.uid != evicted.uid).count() < *count
        });
        workloads.retain(|controller, _| !self.waiting.contains_key(*controller));
        let choices = workloads.into_iter().filter_map(|(controller, pods)| {
            let due = pods.iter().filter(|pod| self.due.contains(&pod.uid));
            Some((controller, *due.min_by_key(|it| it.is_ready)?, pods.len()))
        });
        choices.collect()
    }

    fn note_eviction(&mut self, controller: &str, pod: &LivePod, count: usize) {
        self.due.remove(&pod.uid);
        self.waiting
            .insert(controller.to_owned(), (pod.clone(), count));
    }
}

impl Operation for RestartOlderPods {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let mut pods = live_pods(&access).await?;
        let mut restarts = Restarts::of(&pods);
        let (mut left, mut advanced) = (restarts.left(), Instant::now());
        loop {
            let mut refusal = None;
            for (controller, pod, count) in restarts.next(&pods) {
                if restarts.waiting.len() < PARALLEL {
                    match evict(&access, pod).await {
                        Ok(()) => restarts.note_eviction(controller, pod, count),
                        Err(error) => refusal = Some(error),
                    }
                }
            }
            if restarts.left() == 0 {
                return Ok(Outcome::Plain);
            }
            if restarts.left() < left {
                (left, advanced) = (restarts.left(), Instant::now());
            }
            if advanced.elapsed().as_secs() >= self.deadline_seconds {
                let lacking = restarts.waiting.values().map(|(pod, _)| pod.name.as_str());
                let text = match (some_of(lacking), refusal) {
                    (names, _) if !names.is_empty() => {
                        format!("no ready pod has taken the place of {names}")
                    }
                    (_, Some(error)) => error.to_string(),
                    (_, None) => "the other workloads have a pod that is not ready".to_owned(),
                };
                return Ok(Outcome::Noted { text });
            }
            progress(Progress::note(format!("{} left", counted(left, "pod"))));
            sleep(INTERVAL).await;
            pods = live_pods(&access).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first letter of its name is its controller, except for `-`.
    fn older(name: &str) -> LivePod {
        LivePod {
            name: name.to_owned(),
            uid: name.to_owned(),
            controller: name.get(..1).filter(|it| *it != "-").map(str::to_owned),
            is_ready: true,
            is_older: true,
            ..LivePod::default()
        }
    }

    fn newer(name: &str, is_ready: bool) -> LivePod {
        LivePod {
            is_ready,
            is_older: false,
            ..older(name)
        }
    }

    fn evicted(restarts: &mut Restarts, pods: &[LivePod]) -> String {
        let mut names = Vec::new();
        for (controller, pod, count) in restarts.next(pods) {
            restarts.note_eviction(controller, pod, count);
            names.push(pod.name.as_str());
        }
        names.join(" ")
    }

    #[test]
    fn a_workload_loses_its_next_pod_when_the_last_has_a_ready_successor() {
        let pods = ["a1", "a2", "b1", "-alone"].map(older);
        let restarts = &mut Restarts::of(&pods);
        assert_eq!(evicted(restarts, &pods), "a1 b1");
        assert_eq!(evicted(restarts, &pods), "");
        assert_eq!(evicted(restarts, &[older("a2")]), "");
        assert_eq!(evicted(restarts, &[older("a2"), newer("a3", false)]), "");
        assert_eq!(evicted(restarts, &[older("a2"), newer("a3", true)]), "a2");
        // The clock of this pod's node is slow.
        let last = [newer("a3", true), older("a4"), newer("b2", true)];
        assert_eq!(evicted(restarts, &last), "");
        assert_eq!(restarts.left(), 0);
    }

    #[test]
    fn a_repeated_run_waits_for_the_pod_that_the_killed_one_has_left_starting() {
        let pods = [older("a2"), newer("a3", false)];
        assert_eq!(evicted(&mut Restarts::of(&pods), &pods), "");
    }
}
