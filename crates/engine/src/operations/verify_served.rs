//! Runs the step [`VerifyServed`].

use etcdha_host::{files, tls_probe};
use etcdha_steps::certificate_file::chains;
use etcdha_steps::{Outcome, VerifyServed};

use super::Operation;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for VerifyServed {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        for (host, port, path) in &self.servers {
            let wanted = chains(&files::read(context.path(on, path)?)?)
                .map_err(StepError::Message)?
                .concat();
            let check = async || {
                Ok(
                    match tls_probe::probe(
                        &context.hosts,
                        host,
                        *port,
                        context.request_timeout(REQUEST_TIMEOUT),
                    )
                    .await
                    {
                        Ok(found) if found.chain.iter().eq(wanted.iter().map(|it| &it.der)) => {
                            Ok(())
                        }
                        Ok(_) => Err("it presents another".to_owned()),
                        Err(error) => Err(error_chain(&error)),
                    },
                )
            };
            let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
            poll.until(format!("{} at {host}:{port}", path.display()), check)
                .await?;
        }
        Ok(Outcome::Plain)
    }
}
