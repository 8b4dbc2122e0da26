//! Waits until a master's scheduler or controller manager serves.
//!
//! Only one of each holds the lease, so the lease says nothing about the others. Each is asked
//! for its health instead, from its own host.

use std::fmt;
use std::time::Duration;

use etcdha_clients::apiserver::{ComponentHealth, component_health};
use etcdha_host::Hosts;
use etcdha_host::node::Node;
use etcdha_manifest::kubeadm::component::flag_values;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::static_pod::explain;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitComponent {
    /// The name of its program.
    pub program: String,
    /// The port of its health checks, unless a flag names another.
    pub port: u16,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitComponent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait until {} serves", self.program)
    }
}

impl Operation for WaitComponent {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let check = async || {
            self.check(node, context.request_timeout(REQUEST_TIMEOUT))
                .await
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let served = poll.until(format!("{} on {on}", self.program), check).await;
        served.map_err(|error| explain(context, [on], &self.program, error))
    }
}

impl WaitComponent {
    async fn check(
        &self,
        node: &Node,
        timeout: Duration,
    ) -> Result<Result<Outcome, String>, StepError> {
        let name = &node.name;
        let hosts = Hosts::as_seen_from(&node.host);
        let hosts = hosts.ok_or_else(|| StepError::Missing(format!("{name} has no ssh:")))?;
        let Some(process) = node.processes(&self.program)?.pop() else {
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
            match component_health(&hosts, &process.argv, self.port, timeout).await {
                // The answer at the end of `apply` reports a component without election.
                ComponentHealth::Healthy | ComponentHealth::WithoutElection => Ok(Outcome::Plain),
                ComponentHealth::Unhealthy(why) | ComponentHealth::Unknown(why) => Err(why),
            },
        )
    }
}
