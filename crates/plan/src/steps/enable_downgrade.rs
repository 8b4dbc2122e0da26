//! Lets members of the previous minor release start (`etcdctl downgrade enable`).

use std::fmt;

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::EtcdVersion;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The downgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EnableDowngrade {
    /// Its target.
    pub release: EtcdVersion,
}

impl fmt::Display for EnableDowngrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "enable the downgrade to {}", self.release)
    }
}

impl Operation for EnableDowngrade {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        set(context, Some(&self.release))
            .await
            .map(|()| Outcome::Plain)
    }

    async fn undo(&self, context: &Context, _: &str, _: &Outcome) -> Result<(), StepError> {
        set(context, None).await
    }
}

async fn set(context: &Context, target: Option<&EtcdVersion>) -> Result<(), StepError> {
    let access = context.access()?;
    let view = observe_settled(access).await?;
    let mut statuses = view.members.iter().flat_map(|it| &it.status);
    if statuses.any(|it| it.downgrade.is_some()) != target.is_some() {
        Connection::to_any(&view.live_endpoints(), access)
            .await?
            .set_downgrade(target)
            .await?;
    }
    Ok(())
}
