//! Waits until a node reaches a ready apiserver at a URL.

use std::fmt;

use etcdha_clients::apiserver::{ApiAccess, ensure_ready};
use etcdha_host::Hosts;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::duration;
use super::static_pod::{APISERVER, explain};
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The node resolves the name and connects, so this verifies its `/etc/hosts`, its front end and
/// the server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitApi {
    /// The URL, and credentials for it.
    pub api: ApiClient,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for WaitApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (server, longest) = (self.api.url.endpoint(), duration(self.deadline_seconds));
        write!(f, "wait for {server} (≤ {longest})")
    }
}

impl Operation for WaitApi {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let hosts = Hosts::as_seen_from(&context.node(on)?.host);
        let access = ApiAccess {
            hosts: hosts.ok_or_else(|| StepError::Missing(format!("{on} has no ssh:")))?,
            timeout: context.request_timeout(REQUEST_TIMEOUT),
            ..self.api.access(context)?
        };
        let check = async || Ok(ensure_ready(&access).await.map(|()| Outcome::Plain));
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).steady(2);
        let what = format!("{} as seen from {on}", self.api.url);
        let ready = poll.reporting(progress).until(what, check).await;
        ready.map_err(|error| explain(context, [on], APISERVER, error))
    }
}
