//! Rewrites a member's database without its free pages.
//!
//! Invariant: the member has just answered a linearizable read, so it is not receiving a snapshot.
//! That would corrupt it before 3.4.38, 3.5.23 and 3.6.5.

use std::fmt;

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::{MemberId, bytes};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// Longest wait for the member to apply what it has missed, in seconds.
const CATCH_UP_TIMEOUT: u64 = 300;

/// The member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Defragment {
    pub id: MemberId,
    /// How many voters must be healthy, as shown to the operator.
    pub healthy: usize,
}

impl fmt::Display for Defragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("defragment")
    }
}

impl Operation for Defragment {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the file stays small")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let view = observe_settled(access).await?.ignoring_nospace();
        let healthy = view.quorum_status().healthy;
        let member = view
            .member(self.id)
            .filter(|it| it.is_healthy() && healthy >= self.healthy);
        let member = member.ok_or_else(|| StepError::PreconditionFailed {
            what: "the cluster".into(),
            expected: format!("{} healthy members with {on}", self.healthy),
            found: healthy.to_string(),
        })?;
        let connection = Connection::to_any(&member.info.client_urls, access).await?;
        let before = connection.status().await?.db_size;
        connection.defragment().await?;
        let check = async || Ok(connection.empty_write().await.map_err(|it| it.to_string()));
        let poll = Poll::for_seconds(CATCH_UP_TIMEOUT, INTERVAL).reporting(progress);
        poll.until(format!("a write through {on}"), check).await?;
        let after = connection.status().await?.db_size;
        Ok(Outcome::Noted {
            text: format!("{} to {}", bytes(before), bytes(after)),
        })
    }
}
