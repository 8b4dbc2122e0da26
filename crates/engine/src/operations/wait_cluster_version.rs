//! Runs the step [`WaitClusterVersion`].

use etcdha_clients::etcd::{ClusterAccess, Membership, Versions};
use etcdha_steps::{Outcome, WaitClusterVersion};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitClusterVersion {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let check = async || {
            for (name, path) in &self.databases {
                let stored = context.node(name.as_str())?.stored_cluster(path)?;
                if stored.is_none_or(|stored| stored.downgrade.is_some()) {
                    return Ok(Err(format!(
                        "{name} has not recorded the end of the downgrade"
                    )));
                }
            }
            Ok(check(self, access).await)
        };
        poll.until("the cluster version", check).await
    }
}

async fn check(step: &WaitClusterVersion, access: &ClusterAccess) -> Result<Outcome, String> {
    for member in Membership::new(access)
        .list()
        .await
        .map_err(|it| it.to_string())?
    {
        let Versions { cluster, storage } = Versions::of(&member, access).await?;
        let mut found = [cluster].into_iter().chain(storage);
        if let Some((major, minor)) = found.find(|it| *it != step.release.minor()) {
            return Err(format!("{} is at {major}.{minor}", member.display_name()));
        }
    }
    Ok(Outcome::Plain)
}
