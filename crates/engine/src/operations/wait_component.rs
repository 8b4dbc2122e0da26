//! Runs the step [`WaitComponent`].

use std::time::Duration;

use etcdha_clients::apiserver::component_health;
use etcdha_host::Hosts;
use etcdha_host::node::Node;
use etcdha_manifest::kubeadm::component::flag_values;
use etcdha_model::kubernetes::ComponentHealth;
use etcdha_steps::{Outcome, WaitComponent};

use super::Operation;
use super::static_pod::explain;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitComponent {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let check = async || check(self, node, context.request_timeout(REQUEST_TIMEOUT)).await;
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let served = poll.until(format!("{} on {on}", self.program), check).await;
        served.map_err(|error| explain(context, [on], &self.program, error))
    }
}

pub(super) async fn check(
    step: &WaitComponent,
    node: &Node,
    timeout: Duration,
) -> Result<Result<Outcome, String>, StepError> {
    let name = &node.name;
    let hosts = Hosts::as_seen_from(&node.host);
    let hosts = hosts.ok_or_else(|| StepError::Message(format!("{name} has no ssh:")))?;
    let Some(process) = node.processes(&step.program)?.pop() else {
        return Ok(Err("it does not run".to_owned()));
    };
    let flags = flag_values(process.argv.iter().skip(1).map(String::as_str));
    if flags
        .get("secure-port")
        .is_some_and(|ports| ports == &["0"])
    {
        return Ok(Ok(Outcome::Plain));
    }
    Ok(
        match component_health(&hosts, &process.argv, step.port, timeout).await {
            // The answer at the end of `apply` reports a component without election.
            ComponentHealth::Healthy | ComponentHealth::WithoutElection => Ok(Outcome::Plain),
            ComponentHealth::Unhealthy(why) | ComponentHealth::Unknown(why) => Err(why),
        },
    )
}
