//! Runs the step [`UpdateMember`].

use std::net::SocketAddr;

use etcdha_clients::etcd::Membership;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_model::Host;
use etcdha_steps::{Outcome, UpdateMember};

use super::Operation;
use super::static_pod::{ETCD, explain};
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for UpdateMember {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let Some(seconds) = self.deadline_seconds else {
            return update(self, context).await;
        };
        let attempt = async || {
            Ok(update(self, context)
                .await
                .map_err(|error| error_chain(&error)))
        };
        let poll = Poll::for_seconds(seconds, INTERVAL).reporting(progress);
        let updated = poll
            .until(format!("{} at {}", self.name, self.after), attempt)
            .await;
        updated.map_err(|error| explain(context, [self.name.as_str()], ETCD, error))
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        Ok(Membership::new(context.access()?)
            .update(self.id, &self.before)
            .await?)
    }
}

/// etcd accepts any URL, and an unreachable one costs the cluster a member. So each of the
/// other nodes tries to connect first.
async fn update(step: &UpdateMember, context: &Context) -> Result<Outcome, StepError> {
    if let Host::Ip(ip) = step.after.0.host {
        let request = ProbeRequest {
            servers: vec![SocketAddr::new(ip, step.after.0.port)],
            ..ProbeRequest::default()
        };
        for other in &step.others {
            // For a host that is only mounted, this machine connects instead.
            let host = Some(&context.node(other)?.host).filter(|host| host.can_run());
            let found = probe::run(host.unwrap_or(&etcdha_host::Host::Local), &request)?.servers;
            if found != [ConnectResult::Open] {
                return Err(StepError::PreconditionFailed {
                    what: format!("{} as {other} sees it", step.after),
                    expected: "open".into(),
                    found: match found.into_iter().next() {
                        Some(ConnectResult::Silent(why)) => why,
                        _ => "nobody listens there".into(),
                    },
                });
            }
        }
    }
    Membership::new(context.access()?)
        .update(step.id, &step.after)
        .await?;
    Ok(Outcome::Plain)
}
