//! Waits until servers present the certificates in their files.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::{files, tls_probe};
use etcdha_model::Host;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::counted;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::certificate_file::chains;
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The servers of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyServed {
    /// Each port with its certificate's file.
    pub servers: Vec<(Host, u16, PathBuf)>,
    /// Longest wait for each, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for VerifyServed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "verify the certificates on {}",
            counted(self.servers.len(), "port")
        )
    }
}

impl Operation for VerifyServed {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        for (host, port, path) in &self.servers {
            let wanted = chains(&files::read(context.path(on, path)?)?)
                .map_err(StepError::Missing)?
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
