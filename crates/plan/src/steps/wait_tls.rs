//! Waits until a restarted member speaks TLS on a port.

use std::fmt;

use etcdha_host::tls_probe;
use etcdha_model::Host;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::duration;
use super::static_pod::{ETCD, explain};
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The port to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitTls {
    /// The member's address or name.
    pub host: Host,
    pub port: u16,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "wait for TLS on port {} (≤ {})",
            self.port,
            duration(self.deadline_seconds)
        )
    }
}

impl Operation for WaitTls {
    fn reversibility(&self) -> Reversibility {
        // A rollback past this step would restart one working member after another.
        Reversibility::Irreversible("TLS stays".into())
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let check = async || {
            let found = tls_probe::probe(
                &context.hosts,
                &self.host,
                self.port,
                context.request_timeout(REQUEST_TIMEOUT),
            )
            .await;
            Ok(found
                .map(|_| Outcome::Plain)
                .map_err(|error| error_chain(&error)))
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        let waited = poll
            .until(format!("TLS on port {} of {on}", self.port), check)
            .await;
        waited.map_err(|error| explain(context, [on], ETCD, error))
    }
}
