//! Runs the step [`WaitRestarted`].

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_host::node::Node;
use etcdha_model::ClientUrl;
use etcdha_model::etcd::ClusterError;
use etcdha_steps::{Outcome, WaitRestarted};

use super::Operation;
use super::backup::back_up;
use super::static_pod::{ETCD, FirstExit, exit_of_etcd, explain};
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitRestarted {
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
                let answer = check(self, access, node).await;
                if answer.is_err()
                    && let Some(exit) = exit_of_etcd(node, self.unit.as_deref(), &first_exit).await
                {
                    return Err(exit);
                }
                Ok(answer)
            })
            .await;
        let found = waited
            .map_err(|error| keep_files(self, context, on, explain(context, [on], ETCD, error)))?;
        match &self.release {
            Some(wanted) if found.parse().as_ref() != Ok(wanted) => Err(StepError::Message(
                format!("{on} has started etcd {found}, expected {wanted}"),
            )),
            _ => Ok(Outcome::Plain),
        }
    }
}

/// Copies the files with which the member has failed, and adds the copies to the error.
fn keep_files(step: &WaitRestarted, context: &Context, on: &str, error: StepError) -> StepError {
    let copies = step.new_files.iter().filter_map(|path| {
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
async fn check(
    step: &WaitRestarted,
    access: &ClusterAccess,
    node: &Node,
) -> Result<String, String> {
    let processes = node.processes(ETCD).map_err(|error| error_chain(&error))?;
    if processes
        .iter()
        .any(|it| Some((it.pid, it.started)) == step.old_process)
    {
        return Err("the old process still runs".to_owned());
    }
    // One of its URLs may be a load balancer's, where another member answers.
    let mut reasons = Vec::new();
    for url in &step.client_urls {
        match check_at(step, url, access).await {
            Ok(release) => return Ok(release),
            Err(why) => reasons.push(why),
        }
    }
    Err(reasons.join("; "))
}

async fn check_at(
    step: &WaitRestarted,
    url: &ClientUrl,
    access: &ClusterAccess,
) -> Result<String, String> {
    let text = |error: ClusterError| error.to_string();
    let connection = Connection::open(url, access).await.map_err(text)?;
    // A member answers a write when it has applied it, and so everything before it.
    connection.empty_write().await.map_err(text)?;
    let status = connection.status().await.map_err(text)?;
    if status.member_id != step.id {
        return Err(format!(
            "another member answers at {url}: {}",
            status.member_id
        ));
    }
    Ok(status.version)
}
