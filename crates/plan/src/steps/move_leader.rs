//! Transfers leadership, so that the member that is stopped or removed next is not the leader.

use std::fmt;
use std::time::Duration;

use etcdha_clients::etcd::{Connection, observe};
use etcdha_model::MemberId;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// Timeout for the transfer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(200);

/// The new leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveLeader {
    /// Its ID; `None` if it is looked up by name, because it may join in the same plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<MemberId>,
    pub name: String,
    /// The member that must not lead; any other leader is then acceptable. `None` if exactly the
    /// named member must lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_from: Option<MemberId>,
}

impl fmt::Display for MoveLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "move leadership to {}", self.name)
    }
}

impl Operation for MoveLeader {
    fn reversibility(&self) -> Reversibility {
        // Any healthy member is as good a leader as another.
        Reversibility::NotNeeded
    }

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
                to.ok_or_else(|| StepError::Missing(format!("{} does not vote", self.name)))?;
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
                        url.ok_or_else(|| StepError::Missing(format!("{name} has no URL")))?;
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
