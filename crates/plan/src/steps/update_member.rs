//! Changes a member's peer URL.

use std::fmt;
use std::net::SocketAddr;

use etcdha_clients::etcd::Membership;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_model::{Host, MemberId, PeerUrl};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::static_pod::{ETCD, explain};
use super::wait_apiserver::INTERVAL;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// A member's new peer URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateMember {
    pub id: MemberId,
    pub name: String,
    /// The old peer URL.
    pub before: PeerUrl,
    /// The new peer URL.
    pub after: PeerUrl,
    /// The other members' nodes.
    pub others: Vec<String>,
    /// Set if the old URL is gone: the longest wait for the member and a quorum, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_seconds: Option<u64>,
}

impl fmt::Display for UpdateMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "tell the members that {} is at {}",
            self.name, self.after
        )
    }
}

impl Operation for UpdateMember {
    fn reversibility(&self) -> Reversibility {
        match self.deadline_seconds {
            Some(_) => Reversibility::Irreversible("the old URL is gone".into()),
            None => Reversibility::Exact,
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let Some(seconds) = self.deadline_seconds else {
            return self.update(context).await;
        };
        let attempt = async || {
            Ok(self
                .update(context)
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

impl UpdateMember {
    /// etcd accepts any URL, and an unreachable one costs the cluster a member. So each of the
    /// other nodes tries to connect first.
    async fn update(&self, context: &Context) -> Result<Outcome, StepError> {
        if let Host::Ip(ip) = self.after.0.host {
            let request = ProbeRequest {
                servers: vec![SocketAddr::new(ip, self.after.0.port)],
                ..ProbeRequest::default()
            };
            for other in &self.others {
                // For a host that is only mounted, this machine connects instead.
                let host = Some(&context.node(other)?.host).filter(|host| host.can_run());
                let found =
                    probe::run(host.unwrap_or(&etcdha_host::Host::Local), &request)?.servers;
                if found != [ConnectResult::Open] {
                    return Err(StepError::PreconditionFailed {
                        what: format!("{} as {other} sees it", self.after),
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
            .update(self.id, &self.after)
            .await?;
        Ok(Outcome::Plain)
    }
}
