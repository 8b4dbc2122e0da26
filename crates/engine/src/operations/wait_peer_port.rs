//! Runs the step [`WaitPeerPort`].

use std::time::Duration;

use etcdha_host::http::request::{HttpErrorKind, HttpTls, get};
use etcdha_host::tcp::probe;
use etcdha_model::Host;
use etcdha_model::host::TcpProbeResult;
use etcdha_steps::{Outcome, WaitPeerPort};

use super::Operation;
use super::static_pod::{ETCD, has_exited};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// After this time, starting the next member costs less than waiting on.
const LONGEST_WAIT: Duration = Duration::from_secs(15);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

const INTERVAL: Duration = Duration::from_millis(100);

impl Operation for WaitPeerPort {
    /// This only saves time, and never fails because of the member. A later step finds out whether
    /// that works.
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (access, node, url) = (context.access()?, context.node(on)?, &self.peer_url.0);
        let tls = access.tls.as_ref().map(HttpTls::from);
        let is_over = async || {
            if let Host::Ip(ip) = url.host {
                match probe(&access.hosts, ip, url.port, CONNECT_TIMEOUT).await {
                    TcpProbeResult::Open => {}
                    TcpProbeResult::Refused => return has_exited(node, ETCD),
                    // A firewall hides the port from here.
                    _ => return true,
                }
            }
            // etcd binds the port early, and accepts this connection only after its check. A
            // rejection of our certificate is an answer too.
            let answer = get(&access.hosts, url, "/version", tls.as_ref(), LONGEST_WAIT).await;
            !answer.is_err_and(|error| error.kind == HttpErrorKind::Refused)
        };
        Poll::new(LONGEST_WAIT, INTERVAL).holds(is_over).await;
        Ok(Outcome::Plain)
    }
}
