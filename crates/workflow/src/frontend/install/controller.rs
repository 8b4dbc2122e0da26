//! Makes sure that no controller outlives the removal of its files.

use std::time::Duration;

use etcdha_balancer::controller;
use etcdha_host::Hosts;
use etcdha_host::node::Process;
use etcdha_model::{Refusal, RefusalId};
use etcdha_planner::frontend_files::HEALTH;
use tokio::time::{Instant, sleep};

use crate::hosts::files::operator_node;

/// The timeout for one query of the controller.
const TIMEOUT: Duration = Duration::from_secs(1);

/// How long a controller may take to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two checks of whether it is still running.
const PAUSE: Duration = Duration::from_millis(200);

/// Refuses if a controller runs that no pod or unit started: it would keep running without its
/// files, and restore what is removed.
///
/// # Errors
/// `care-runs`.
pub async fn ensure_no_controller() -> Result<(), Refusal> {
    let end = Instant::now() + SHUTDOWN_TIMEOUT;
    while controller::fetch_status(&Hosts::default(), HEALTH, TIMEOUT)
        .await
        .is_some()
    {
        if Instant::now() >= end {
            // Containers on this machine may be other nodes, with controllers of their own.
            let network = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
            let mut processes = operator_node().processes("etcdha").unwrap_or_default();
            processes.retain(|process| network(&process.pid.to_string()) == network("self"));
            return Err(manual_controller_refusal(&processes));
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Builds the refusal, with the process to stop if it can be found.
fn manual_controller_refusal(processes: &[Process]) -> Refusal {
    let is_controller = |process: &&Process| {
        let mut pairs = process.argv.windows(2);
        pairs.any(|pair| {
            pair[0] == "frontend"
                && ["run", etcdha_steps::former_names::INSTALLED_FRONTEND_RUN]
                    .contains(&pair[1].as_str())
        })
    };
    let pids = processes.iter().filter(is_controller);
    let pids: Vec<_> = pids.map(|process| process.pid.to_string()).collect();
    let how = if pids.is_empty() {
        "end that process first".to_owned()
    } else {
        format!("end it first: kill {}", pids.join(" "))
    };
    let what = format!(
        "the controller answers at {HEALTH}, and neither a pod nor a unit of this node starts it: it would \
         restore what is removed"
    );
    Refusal::new(RefusalId::CareRuns, what, how)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(pid: u32, line: &str) -> Process {
        Process {
            pid,
            argv: line.split(' ').map(str::to_owned).collect(),
            ..Process::default()
        }
    }

    #[test]
    fn the_refusal_names_the_controller_process() {
        let found = [
            process(7, "etcdha frontend remove --this-host"),
            process(42, "/usr/local/bin/etcdha frontend care -c etcdha.yaml"),
        ];
        assert_eq!(
            manual_controller_refusal(&found).fix,
            "end it first: kill 42"
        );
        let refusal = manual_controller_refusal(&found[..1]);
        assert_eq!(refusal.fix, "end that process first");
        assert_eq!(refusal.id.as_str(), "care-runs");
    }
}
