//! Runs the step [`WaitTls`].

use etcdha_host::tls_probe;
use etcdha_steps::{Outcome, WaitTls};

use super::Operation;
use super::static_pod::{ETCD, explain};
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitTls {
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
