//! Waits until a member has a new process that has caught up and commits a write.

use std::fmt;
use std::path::PathBuf;

use etcdha_clients::etcd::{ClusterAccess, ClusterError, Connection};
use etcdha_host::node::Node;
use etcdha_model::{ClientUrl, EtcdVersion, MemberId};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::back_up;
use super::display::duration;
use super::static_pod::{ETCD, FirstExit, exit_of_etcd, explain};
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
    /// Its service. Without one it is a static pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The files that have changed. If it fails, copies are kept, because a rollback follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_files: Vec<PathBuf>,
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
        Reversibility::Irreversible("it works".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (access, node) = (context.access()?, context.node(on)?);
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let first_exit = FirstExit::default();
        let waited = poll
            .until(format!("the new etcd of {on}"), async || {
                let answer = self.check(access, node).await;
                if answer.is_err()
                    && let Some(exit) = exit_of_etcd(node, self.unit.as_deref(), &first_exit).await
                {
                    return Err(exit);
                }
                Ok(answer)
            })
            .await;
        let found = waited
            .map_err(|error| self.keep_files(context, on, explain(context, [on], ETCD, error)))?;
        match &self.release {
            Some(wanted) if found.parse().as_ref() != Ok(wanted) => Err(StepError::Missing(
                format!("{on} has started etcd {found}, expected {wanted}"),
            )),
            _ => Ok(Outcome::Plain),
        }
    }
}

impl WaitRestarted {
    /// Copies the files with which the member has failed, and adds the copies to the error.
    fn keep_files(&self, context: &Context, on: &str, error: StepError) -> StepError {
        let copies = self.new_files.iter().filter_map(|path| {
            let failed = format!("it has failed with this version of {}", path.display());
            match back_up(context, on, path) {
                Ok(copy) => Some(format!("{failed}: {on}:{}", copy?.backup.display())),
                Err(error) => Some(format!(
                    "no copy of {} could be kept before the rollback: {}",
                    path.display(),
                    error_chain(&error)
                )),
            }
        });
        let copies: Vec<_> = copies.collect();
        match error {
            StepError::Pod {
                error,
                reasons,
                fixes,
            } => StepError::Pod {
                error,
                reasons: [reasons, copies].concat(),
                fixes,
            },
            error if copies.is_empty() => error,
            error => StepError::Pod {
                error: Box::new(error),
                reasons: copies,
                fixes: vec![format!(
                    "on {on}, find the cause in the log of etcd, and correct it"
                )],
            },
        }
    }

    /// Returns the release of the new process.
    async fn check(&self, access: &ClusterAccess, node: &Node) -> Result<String, String> {
        let processes = node.processes(ETCD).map_err(|error| error_chain(&error))?;
        if processes
            .iter()
            .any(|it| Some((it.pid, it.started)) == self.old_process)
        {
            return Err("the old process still runs".to_owned());
        }
        // One of its URLs may be a load balancer's, where another member answers.
        let mut reasons = Vec::new();
        for url in &self.client_urls {
            match self.check_at(url, access).await {
                Ok(release) => return Ok(release),
                Err(why) => reasons.push(why),
            }
        }
        Err(reasons.join("; "))
    }

    async fn check_at(&self, url: &ClientUrl, access: &ClusterAccess) -> Result<String, String> {
        let text = |error: ClusterError| error.to_string();
        let connection = Connection::open(url, access).await.map_err(text)?;
        // A member answers a write when it has applied it, and so everything before it.
        connection.empty_write().await.map_err(text)?;
        let status = connection.status().await.map_err(text)?;
        if status.member_id != self.id {
            return Err(format!(
                "another member answers at {url}: {}",
                status.member_id
            ));
        }
        Ok(status.version)
    }
}
