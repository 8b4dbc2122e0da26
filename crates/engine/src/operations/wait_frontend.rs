//! Runs the step [`WaitFrontend`].

use std::path::Path;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::processes::Process;
use etcdha_host::systemd;
use etcdha_manifest::frontend_job;
use etcdha_model::request::FrontEndRequest;
use etcdha_steps::{Outcome, WaitFrontend, file_name};
use tokio::time::{Instant, sleep};

use super::Operation;
use super::static_pod::explain;
use crate::context::Context;
use crate::engine::{Progress, error_chain};
use crate::error::StepError;

const INTERVAL: Duration = Duration::from_millis(250);

/// A process that fails on its configuration or on the kernel ends well before this.
const STEADY: Duration = Duration::from_secs(2);

impl Operation for WaitFrontend {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let begin = Instant::now();
        let (mut seen, mut since) = (None, begin);
        loop {
            let found = process(self, node);
            let process = found.iter().flatten().next().map(|it| (it.pid, it.started));
            if process != seen {
                (seen, since) = (process, Instant::now());
            } else if seen.is_some() && since.elapsed() >= STEADY {
                return Ok(Outcome::Plain);
            }
            if begin.elapsed().as_secs() >= self.deadline_seconds {
                let error = StepError::Timeout {
                    what: format!("the front end on {on} to start"),
                    seconds: self.deadline_seconds,
                    last: match found {
                        Ok(_) => reason(self, node, begin.elapsed()),
                        Err(error) => error_chain(&error),
                    },
                };
                return Err(match self.unit {
                    Some(_) => error,
                    None => explain(context, [on], frontend_job::NAME, error),
                });
            }
            sleep(INTERVAL).await;
        }
    }
}

fn process(step: &WaitFrontend, node: &Node) -> Result<Option<Process>, FileError> {
    let mut processes = node.processes(&file_name(&step.program))?.into_iter();
    Ok(processes.find(|process| match process.argv.as_slice() {
        [program, group, command, ..] => {
            Path::new(program) == step.program
                && group == "frontend"
                && (command == "run"
                    || command == etcdha_steps::former_names::INSTALLED_FRONTEND_RUN)
        }
        _ => false,
    }))
}

fn reason(step: &WaitFrontend, node: &Node, waited: Duration) -> String {
    let Some(unit) = &step.unit else {
        return format!(
            "its pod does not run; the node needs the image and a running kubelet. A unit \
                 needs neither: {}",
            FrontEndRequest::Install {
                names: Vec::new(),
                kind: Some("systemd".into()),
                image: None
            }
        );
    };
    // The unit was started just before the wait began.
    let log = systemd::recent_log(&node.host, unit, waited.as_secs() + 5);
    let log = log.unwrap_or_else(|error| format!("{error}: {}", error.source));
    format!("{unit} does not keep running\n{log}")
}
