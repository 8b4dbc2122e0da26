//! Runs the step [`MoveLeader`].

use std::time::Duration;

use etcdha_clients::etcd::{Connection, observe};
use etcdha_steps::{MoveLeader, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// Timeout for the transfer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(200);

impl Operation for MoveLeader {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let mut outcome = Outcome::Unchanged;
        let check = async || {
            let view = observe(access).await?;
            let named = view.voters().find(|it| it.info.name == self.name);
            let to = self.to.or(named.map(|member| member.info.id));
            let to =
                to.ok_or_else(|| StepError::Message(format!("{} does not vote", self.name)))?;
            let last = match view.leader() {
                Some(leader) if leader.info.id == to => return Ok(Ok(())),
                Some(leader) if self.away_from.is_some_and(|from| leader.info.id != from) => {
                    return Ok(Ok(()));
                }
                None => "there is no leader".to_owned(),
                Some(leader) => {
                    outcome = Outcome::Plain;
                    let name = leader.info.display_name();
                    let url = leader.info.client_urls.first();
                    let url =
                        url.ok_or_else(|| StepError::Message(format!("{name} has no URL")))?;
                    let result = match Connection::open(url, access).await {
                        Ok(connection) => connection.move_leader(to).await,
                        Err(error) => Err(error),
                    };
                    // Whatever the response, the next round checks who leads.
                    result
                        .err()
                        .map_or(format!("{name} leads"), |error| error.to_string())
                }
            };
            Ok(Err(last))
        };
        let what = format!("{} to become the leader", self.name);
        Poll::new(TIMEOUT, INTERVAL).until(what, check).await?;
        Ok(outcome)
    }
}
