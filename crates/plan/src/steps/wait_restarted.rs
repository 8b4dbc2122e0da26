//! Waits until a member has a new process that has caught up and commits a write.

use std::fmt;

use etcdha_clients::etcd::{ClusterAccess, ClusterError, Connection};
use etcdha_host::node::Node;
use etcdha_model::{ClientUrl, EtcdVersion, MemberId};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::duration;
use super::static_pod::{ETCD, explain};
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The member, and how to tell its new process from the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitRestarted {
    /// The member.
    pub id: MemberId,
    /// Where its clients reach it.
    pub client_urls: Vec<ClientUrl>,
    /// The ID and start time of its old process, if it had one.
    pub old_process: Option<(u32, u64)>,
    /// The release that it must run.
    pub release: Option<EtcdVersion>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitRestarted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        match &self.release {
            Some(release) => write!(f, "wait until {release} serves (≤ {longest})"),
            None => write!(f, "wait until it serves again (≤ {longest})"),
        }
    }
}

impl Operation for WaitRestarted {
    fn reversibility(&self) -> Reversibility {
        // A later failure is another member's, and no reason to restart one that works.
        Reversibility::Irreversible("it works")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (access, node) = (context.access()?, context.node(on)?);
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let waited = poll
            .until(format!("the new etcd of {on}"), async || {
                Ok(self.check(access, node).await)
            })
            .await;
        let found = waited.map_err(|error| explain(context, [on], ETCD, error))?;
        match &self.release {
            Some(wanted) if found.parse().as_ref() != Ok(wanted) => Err(StepError::Missing(
                format!("{on} has started etcd {found}, expected {wanted}"),
            )),
            _ => Ok(Outcome::Plain),
        }
    }
}

impl WaitRestarted {
    /// Returns the release of the new process.
    async fn check(&self, access: &ClusterAccess, node: &Node) -> Result<String, String> {
        let processes = node.processes(ETCD).map_err(|error| error_chain(&error))?;
        if processes
            .iter()
            .any(|it| Some((it.pid, it.started)) == self.old_process)
        {
            return Err("the old process still runs".to_owned());
        }
        let text = |error: ClusterError| error.to_string();
        let connection = Connection::to_any(&self.client_urls, access)
            .await
            .map_err(text)?;
        // A member answers a write when it has applied it, and so everything before it.
        connection.empty_write().await.map_err(text)?;
        Ok(connection.status().await.map_err(text)?.version)
    }
}
