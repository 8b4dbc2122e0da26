//! Runs the step [`WaitLease`].

use etcdha_steps::{Outcome, WaitLease};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitLease {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        if self.node.is_none() {
            // Its Lease may be another master's.
            let node = context.node(on)?;
            let runs = async || {
                Ok(node
                    .processes(&self.program)?
                    .pop()
                    .ok_or_else(|| "it does not run".to_owned()))
            };
            let process = poll(self, progress)
                .until(format!("{} on {on}", self.program), runs)
                .await?;
            if process.argv.iter().any(|it| it == "--leader-elect=false") {
                return Ok(Outcome::Plain);
            }
        }
        wait(self, context, progress).await.map(|()| Outcome::Plain)
    }
}

fn poll<'a>(step: &WaitLease, progress: &'a dyn Fn(Progress)) -> Poll<'a> {
    Poll::for_seconds(step.deadline_seconds, INTERVAL).reporting(progress)
}

pub(super) async fn wait(
    step: &WaitLease,
    context: &Context,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let (namespace, name, what, log) = match &step.node {
        Some(node) => (
            "kube-node-lease",
            node,
            format!("the kubelet of {node}"),
            "journalctl -u kubelet",
        ),
        None => (
            "kube-system",
            &step.program,
            step.program.clone(),
            "its log",
        ),
    };
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
    let (access, mut before) = (api_access(&step.api, context)?, None);
    let check = async || {
        Ok(match access.object(&path).await {
            Ok(lease) if lease != *before.get_or_insert(lease.clone()) && lease.is_some() => Ok(()),
            Ok(_) => Err(format!("it has not renewed its lease; see {log}")),
            Err(error) => Err(error_chain(&error)),
        })
    };
    poll(step, progress).until(what, check).await
}
