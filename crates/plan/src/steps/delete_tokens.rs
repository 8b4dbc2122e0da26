//! Deletes the join tokens that a killed run has left.

use std::fmt;

use etcdha_clients::apiserver::BootstrapToken;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// Deletes only tokens that etcdha has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTokens {
    /// The apiserver to use.
    pub api: ApiClient,
}

impl fmt::Display for DeleteTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delete the join tokens of an earlier run")
    }
}

impl Operation for DeleteTokens {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        BootstrapToken::delete_all(&self.api.access(context)?).await?;
        Ok(Outcome::Plain)
    }
}
