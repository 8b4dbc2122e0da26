//! Runs the steps [`RestartKubelet`] and [`WaitKubelet`].
//!
//! A kubelet of another minor release replaces all static pods, some seconds after its start and all at
//! once. The apiserver then loses its etcd before it has left the Service `kubernetes`, and a wait may
//! take an answer of the old process for one of the new. So the control plane is always ended here, in
//! order, and every process that runs afterwards is the new kubelet's.

use std::path::Path;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::pod_log::service_failure;
use etcdha_host::node::{Node, Process};
use etcdha_host::systemd;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{EtcdVersion, KubernetesVersion};
use etcdha_steps::{Outcome, RestartKubelet, WaitKubelet};
use futures_util::future::try_join_all;
use serde_json::Value;

use super::wait_apiserver::INTERVAL;
use super::{Operation, static_pod};
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

/// A kubelet that rejects its settings or its host has exited by then.
const TRIAL: Duration = Duration::from_secs(3);

impl Operation for RestartKubelet {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        restart(context, context.node(on)?, None, progress).await?;
        Ok(Outcome::Plain)
    }
}

/// `etcd` is the manifest of the host's member, with the release that it was seen to run.
pub(super) async fn restart(
    context: &Context,
    node: &Node,
    etcd: Option<(&Path, Option<&EtcdVersion>)>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let (hosts, manifests) = (&context.hosts, Component::ALL.map(Component::manifest));
    static_pod::stop_briefly(hosts, node, Path::new(&manifests[0]), progress).await?;
    systemd::systemctl(&node.host, &["daemon-reload"])?;
    systemd::reset_failed(&node.host, "kubelet")?;
    systemd::systemctl(&node.host, &["restart", "kubelet"])?;
    let mut kubelet = None;
    let has_started = async || Ok(kubelet_of(node)?.ok_or_else(String::new));
    if let Ok(process) = Poll::new(TRIAL, INTERVAL).until("", has_started).await {
        let is_old = |other: &Process| other.started < process.started;
        let pods = manifests
            .iter()
            .map(|path| (Path::new(path), None))
            .chain(etcd);
        let ended = pods.map(|(path, release)| {
            static_pod::end_container(hosts, node, path, release, is_old, progress)
        });
        try_join_all(ended).await?;
        kubelet = Some(process);
    }
    let has_lasted = async || {
        let same =
            kubelet_of(node)?.filter(|now| kubelet.as_ref().is_some_and(|it| it.is_same(now)));
        let age = same.ok_or_else(|| exit_of_kubelet(node))?.age_seconds;
        Ok(age
            .is_none_or(|age| age >= TRIAL.as_secs())
            .ok_or_else(String::new))
    };
    let poll = Poll::new(TRIAL * 2, INTERVAL);
    poll.until("the new kubelet", has_lasted).await
}

/// A cluster inside a container, as with kind, has kubelets too.
fn kubelet_of(node: &Node) -> Result<Option<Process>, FileError> {
    let mut processes = node.processes("kubelet")?.into_iter();
    Ok(processes.find(|process| process.container.is_none()))
}

fn exit_of_kubelet(node: &Node) -> StepError {
    let name = &node.name;
    let journal = systemd::last_minute(&node.host, "kubelet").unwrap_or_default();
    StepError::Pod {
        error: Box::new(StepError::Message(format!(
            "the new kubelet of {name} has exited"
        ))),
        reasons: Vec::from_iter(
            service_failure(&journal).map(|why| format!("it has logged: {why}")),
        ),
        fixes: vec![format!(
            "on {name}, correct that in the kubelet's flags or in /var/lib/kubelet/config.yaml"
        )],
    }
}

impl Operation for WaitKubelet {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
        let path = format!("/api/v1/nodes/{}", self.node);
        let check = async || {
            Ok(match access.object(&path).await {
                Ok(node) => is_ready_with(&node.unwrap_or_default()["status"], &self.release),
                Err(error) => Err(error_chain(&error)),
            })
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        poll.until(format!("the kubelet of {on}"), check).await?;
        Ok(Outcome::Plain)
    }
}

/// A kubelet reports its release and its conditions together, so both are the new one's.
fn is_ready_with(status: &Value, release: &KubernetesVersion) -> Result<(), String> {
    let reported = status["nodeInfo"]["kubeletVersion"]
        .as_str()
        .unwrap_or("no release");
    if reported.parse().as_ref() != Ok(release) {
        return Err(format!(
            "its Node has {reported}; see journalctl -u kubelet"
        ));
    }
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    match conditions.find(|condition| condition["type"] == "Ready") {
        Some(ready) if ready["status"] == "True" => Ok(()),
        other => Err(format!(
            "its Node is not ready: {}",
            other
                .and_then(|it| it["message"].as_str())
                .unwrap_or_default()
        )),
    }
}
