//! Runs the step [`WaitApi`].

use etcdha_clients::apiserver::{ApiAccess, ensure_ready};
use etcdha_host::Hosts;
use etcdha_steps::{Outcome, WaitApi};

use super::Operation;
use super::static_pod::{APISERVER, explain};
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitApi {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let hosts = Hosts::as_seen_from(&context.node(on)?.host);
        let access = ApiAccess {
            hosts: hosts.ok_or_else(|| StepError::Message(format!("{on} has no ssh:")))?,
            timeout: context.request_timeout(REQUEST_TIMEOUT),
            ..api_access(&self.api, context)?
        };
        let check = async || Ok(ensure_ready(&access).await.map(|()| Outcome::Plain));
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).steady(2);
        let what = format!("{} as seen from {on}", self.api.url);
        let ready = poll.reporting(progress).until(what, check).await;
        ready.map_err(|error| explain(context, [on], APISERVER, error))
    }
}
