//! Waits until a component renews its Lease, which shows that the API accepts its credentials.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The Lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitLease {
    /// The apiserver to ask.
    pub api: ApiClient,
    /// `kubelet`, or a component that elects a leader.
    pub program: String,
    /// For a kubelet, the name of its Node.
    pub node: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wait for {}", self.program)
    }
}

impl Operation for WaitLease {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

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
            let process = self
                .poll(progress)
                .until(format!("{} on {on}", self.program), runs)
                .await?;
            if process.argv.iter().any(|it| it == "--leader-elect=false") {
                return Ok(Outcome::Plain);
            }
        }
        self.wait(context, progress).await.map(|()| Outcome::Plain)
    }
}

impl WaitLease {
    fn poll<'a>(&self, progress: &'a dyn Fn(Progress)) -> Poll<'a> {
        Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress)
    }

    pub(super) async fn wait(
        &self,
        context: &Context,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let (namespace, name, what, log) = match &self.node {
            Some(node) => (
                "kube-node-lease",
                node,
                format!("the kubelet of {node}"),
                "journalctl -u kubelet",
            ),
            None => (
                "kube-system",
                &self.program,
                self.program.clone(),
                "its log",
            ),
        };
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
        let (access, mut before) = (self.api.access(context)?, None);
        let check = async || {
            Ok(match access.object(&path).await {
                Ok(lease) if lease != *before.get_or_insert(lease.clone()) && lease.is_some() => {
                    Ok(())
                }
                Ok(_) => Err(format!("it has not renewed its lease; see {log}")),
                Err(error) => Err(error_chain(&error)),
            })
        };
        self.poll(progress).until(what, check).await
    }
}
