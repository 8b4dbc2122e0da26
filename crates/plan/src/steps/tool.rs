//! Runs kubeadm or kubectl on a node, for the steps that call them.

use std::collections::VecDeque;
use std::time::Duration;

use etcdha_host::kubeadm;
use etcdha_host::node::Node;

use crate::engine::Progress;
use crate::step::StepError;

/// How many of its last lines an error quotes.
const QUOTED_LINES: usize = 12;

/// Runs a command that must succeed, and reports its lines as progress, without `secret`.
pub(super) fn run(
    node: &Node,
    command: &[&str],
    timeout: Duration,
    secret: Option<&str>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let mut last = VecDeque::new();
    let code = kubeadm::stream(&node.host, command, timeout, &mut |line| {
        let line = line.trim();
        let line = secret.map_or_else(|| line.to_owned(), |secret| line.replace(secret, "…"));
        if !line.is_empty() && !line.starts_with("To see the stack trace") {
            progress(Progress::note(line.clone()));
            last.push_back(line);
            last.drain(..last.len().saturating_sub(QUOTED_LINES));
        }
        true
    })?;
    let ending = match code {
        Some(0) => return Ok(()),
        Some(code) => format!("exited with {code}"),
        None => "was killed, or timed out".to_owned(),
    };
    let (program, last) = (command.first().unwrap_or(&""), Vec::from(last).join("\n"));
    Err(StepError::Missing(format!(
        "{program} on {} {ending}:\n{last}",
        node.name
    )))
}
