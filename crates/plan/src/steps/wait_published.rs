//! Waits until a restarted member serves at its new address, or with its new flag.

use std::fmt;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection, Membership};
use etcdha_host::http;
use etcdha_host::http::request::HttpTls;
use etcdha_host::node::Node;
use etcdha_model::{ClientUrl, MemberId};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::display::duration;
use super::static_pod::{ETCD, explain};
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// The member to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitPublished {
    /// The member.
    pub id: MemberId,
    pub name: String,
    /// Where its clients reach it.
    pub client_url: ClientUrl,
    /// Its old client URL, which must be closed. This distinguishes the new process from the old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone: Option<ClientUrl>,
    /// A new `--flag=value`, which distinguishes the new process from the old if the address stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flag: Option<String>,
    /// Longest wait, in seconds.
    pub deadline_seconds: u64,
}

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(500);

impl fmt::Display for WaitPublished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        if self.flag.is_some() {
            return write!(f, "wait until it has restarted (≤ {longest})");
        }
        write!(
            f,
            "wait until it serves at {} (≤ {longest})",
            self.client_url.0.host
        )
    }
}

impl Operation for WaitPublished {
    fn reversibility(&self) -> Reversibility {
        match self.flag {
            // A rollback would restart a working member only to make it unsafe again.
            Some(_) => Reversibility::Irreversible("the flag stays".into()),
            None => Reversibility::NotNeeded,
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let waited = self
            .wait(context.access()?, context.node(on)?, progress)
            .await;
        waited.map_err(|error| explain(context, [on], ETCD, error))?;
        Ok(Outcome::Plain)
    }
}

impl WaitPublished {
    /// Waits for the member of this node.
    ///
    /// # Errors
    /// [`StepError::Timeout`].
    pub async fn wait(
        &self,
        access: &ClusterAccess,
        node: &Node,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let what = format!("an answer from {} at {}", self.name, self.client_url);
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).reporting(progress);
        poll.until(what, async || Ok(self.check(access, node).await))
            .await
    }

    async fn check(&self, access: &ClusterAccess, node: &Node) -> Result<(), String> {
        if let Some(gone) = &self.gone
            && Connection::open(gone, access).await.is_ok()
        {
            return Err(format!("it still serves at {gone}"));
        }
        if let Some(flag) = &self.flag {
            self.ensure_flag(flag, access, node).await?;
        }
        let serves = Connection::open(&self.client_url, access).await;
        let serves = serves.map_err(|error| error.to_string())?;
        if self.flag.is_some() {
            let read = serves.linearizable_read().await;
            read.map_err(|error| error.to_string())?;
        }
        // etcd publishes its client URLs with each start.
        let members = Membership::new(access).list().await;
        let members = members.map_err(|error| error.to_string())?;
        let mut members = members.iter().filter(|member| member.id == self.id);
        if members.any(|member| member.client_urls.contains(&self.client_url)) {
            Ok(())
        } else {
            Err("it has not published its new address".to_owned())
        }
    }

    /// Go's expvar lists the arguments of the process that answers. With
    /// `--listen-client-http-urls` it is on another port, so the host's processes are checked
    /// instead.
    async fn ensure_flag(
        &self,
        flag: &str,
        access: &ClusterAccess,
        node: &Node,
    ) -> Result<(), String> {
        let tls = access.tls.as_ref().map(HttpTls::from);
        let url = &self.client_url.0;
        let vars = http::request::get(
            &access.hosts,
            url,
            "/debug/vars",
            tls.as_ref(),
            access.timeout,
        )
        .await;
        let why = match vars {
            Ok(vars) if vars.status == 200 => {
                let has_it = has_flag(&vars.body.replace("\",\"", " "), flag);
                return has_it
                    .then_some(())
                    .ok_or_else(|| format!("it still runs without {flag}"));
            }
            Ok(vars) => format!("{url}/debug/vars answers {}", vars.status),
            Err(error) => error.to_string(),
        };
        let processes = node.processes(ETCD).map_err(|error| error_chain(&error))?;
        let has_it = processes
            .iter()
            .any(|it| has_flag(&it.argv.join(" "), flag));
        has_it.then_some(()).ok_or(why)
    }
}

/// The value may be an argument of its own, and one dash is as good as two.
fn has_flag(arguments: &str, flag: &str) -> bool {
    let flag = flag.strip_prefix('-').unwrap_or(flag);
    arguments.contains(flag) || arguments.contains(&flag.replacen('=', " ", 1))
}
