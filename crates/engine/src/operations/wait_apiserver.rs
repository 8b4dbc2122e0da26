//! Runs the step [`WaitApiserver`].

use std::path::Path;
use std::time::{Duration, SystemTime};

use etcdha_clients::apiserver::{RunningApiserver, ensure_ready};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_steps::{ApiserverTarget, EtcdUse, Outcome, WaitApiserver};

use super::Operation;
use super::static_pod::{APISERVER, explain};
use crate::apiserver::apiserver_access;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for WaitApiserver {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let wait = Wait {
            target: &self.target,
            etcd: Some(&self.etcd),
            file: &self.file,
        };
        wait.run(context, self.deadline_seconds, progress).await
    }
}

/// Polling interval.
pub(super) const INTERVAL: Duration = Duration::from_millis(300);

/// Timeout of one request. A starting apiserver may accept connections before it answers.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Consecutive polls that must succeed; a single one may be luck.
const STEADY_POLLS: u32 = 2;

/// After this time the process of a replaced manifest is gone: the kubelet's grace period of 30 s
/// and some slack. Used if neither the process nor its exit can be observed.
const SURELY_REPLACED: Duration = Duration::from_secs(45);

/// A wait for an apiserver.
pub(crate) struct Wait<'a> {
    /// The apiserver.
    pub(crate) target: &'a ApiserverTarget,
    /// The etcd it is to run with; `None` accepts any.
    pub(crate) etcd: Option<&'a EtcdUse>,
    /// Its manifest.
    pub(crate) file: &'a Path,
}

impl Wait<'_> {
    /// Waits until the pod of the manifest runs, is live and ready, and reaches its etcd.
    pub(crate) async fn run(
        &self,
        context: &Context,
        deadline_seconds: u64,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(self.target.name.as_str())?;
        let access = apiserver_access(
            self.target,
            &context.hosts,
            &context.nodes,
            context.request_timeout(REQUEST_TIMEOUT),
        )?;
        let mut seen_down = false;
        let check = async || {
            let ready = ensure_ready(&access).await;
            seen_down |= ready.as_ref().is_err_and(|why| is_down(why));
            Ok(self
                .is_replaced(node, seen_down)
                .and(ready)
                .map(|()| Outcome::Plain))
        };
        let what = format!("readiness of the apiserver of {}", self.target.name);
        let poll = Poll::for_seconds(deadline_seconds, INTERVAL).steady(STEADY_POLLS);
        let ready = poll.reporting(progress).until(what, check).await;
        ready.map_err(|error| explain(context, [node.name.as_str()], APISERVER, error))
    }

    /// The kubelet takes a moment to stop the old pod, which answers as if nothing had happened.
    fn is_replaced(&self, node: &Node, seen_down: bool) -> Result<(), String> {
        let found = running(node, self.target).map_err(|error| error_chain(&error))?;
        if let Some(etcd) = self.etcd
            && !found.is_empty()
        {
            let is_new = |process: &&RunningApiserver| process.etcd == etcd.flags;
            let new = found.iter().filter(is_new).count();
            return takes_over(new, found.len() - new, seen_down);
        }
        let written = node
            .modified(self.file)
            .map_err(|error| error_chain(&error))?;
        let age = written.and_then(|at| SystemTime::now().duration_since(at).ok());
        if seen_down || age.is_some_and(|age| age > SURELY_REPLACED) {
            Ok(())
        } else {
            Err("the old process has not been seen to end".to_owned())
        }
    }
}

/// Checks that the new manifest's process is the one that answers. Kubelets before 1.22 start it
/// beside the old one, which closes its port for good on SIGTERM and then only serves open watches,
/// for up to 30 s. So once the port was seen closed, any answer comes from the new process.
fn takes_over(new: usize, old: usize, seen_down: bool) -> Result<(), String> {
    if old == 0 || (new > 0 && seen_down) {
        Ok(())
    } else {
        Err("the process of the old manifest still runs".to_owned())
    }
}

/// True if the error says that nothing answers at the address.
fn is_down(why: &str) -> bool {
    let why = why.to_lowercase();
    ["refused", "reset", "broken pipe", "closed", "eof"]
        .iter()
        .any(|word| why.contains(word))
}

/// Returns the visible processes of this apiserver.
pub(super) fn running(
    node: &Node,
    target: &ApiserverTarget,
) -> Result<Vec<RunningApiserver>, FileError> {
    let processes = node.processes(APISERVER)?;
    let apiservers = processes
        .iter()
        .filter_map(|process| RunningApiserver::of(process.pid, &process.argv));
    Ok(apiservers
        .filter(|running| running.identity == target.process)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_process_that_only_drains_is_not_waited_for() {
        for (new, old, seen_down, replaced) in [
            (1, 0, false, true),
            (0, 1, false, false),
            (0, 1, true, false),
            (1, 1, false, false),
            (1, 1, true, true),
        ] {
            assert_eq!(takes_over(new, old, seen_down).is_ok(), replaced);
        }
    }

    #[test]
    fn a_closed_port_is_distinguished_from_an_error_response() {
        assert!(is_down(
            "GET https://x/livez: Connection refused (os error 111)"
        ));
        assert!(!is_down("/livez answers 500"));
    }
}
