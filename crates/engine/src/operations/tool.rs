//! Runs kubeadm, kubectl and other programs on a node, for the steps that call them.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use etcdha_host::node::Node;
use etcdha_host::{files, kubeadm, program};
use etcdha_model::ApiserverUrl;

use crate::engine::Progress;
use crate::error::StepError;

/// How many of its last lines an error quotes.
const QUOTED_LINES: usize = 12;

/// For files with secrets. It is in memory, so a reboot removes what a killed run has left.
const DIRECTORY: &str = "/run/etcdha-tool";
pub(super) const KUBEADM_CONFIG: &str = "/run/etcdha-tool/kubeadm.json";

/// kubeadm has shorter timeouts of its own for everything but pulling images.
pub(super) const KUBEADM_TIMEOUT: Duration = Duration::from_secs(25 * 60);

/// Makes `call` while these files, which are in [`DIRECTORY`], exist.
pub(super) fn with_files(
    node: &Node,
    contents: &[(&str, &[u8])],
    call: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    // kubeadm would apply the patches that a killed run has left.
    files::remove_tree(node.path(DIRECTORY))?;
    files::ensure_dir(node.path(DIRECTORY), 0o700)?;
    let write = |(path, bytes): &(&str, &[u8])| {
        let path = node.path(path);
        if let Some(directory) = path.parent() {
            files::ensure_dir(directory, 0o700)?;
        }
        Ok(files::write_atomic(path, bytes, 0o600)?)
    };
    let result = contents.iter().try_for_each(write).and_then(|()| call());
    let removed = files::remove_tree(node.path(DIRECTORY));
    result?;
    removed?;
    Ok(())
}

/// Runs kubectl against one apiserver.
pub(super) fn kubectl(
    node: &Node,
    kubeconfig: &Path,
    server: &ApiserverUrl,
    args: &[&str],
    timeout: Duration,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let head = [
        "kubectl",
        &format!("--kubeconfig={}", kubeconfig.display()),
        &format!("--server={server}"),
        // Without HOME it would be relative to the working directory.
        "--cache-dir=/run/etcdha-kubectl",
    ];
    run(node, &[&head[..], args].concat(), timeout, None, progress)
}

/// Runs `etcdha frontend ARGS --yes`. Those commands work on the kernel of the host that they run on.
pub(super) fn frontend(node: &Node, args: &[&str]) -> Result<(), StepError> {
    let args = [&["frontend"], args, &["--yes", "--quiet"]].concat();
    let output = node
        .host
        .run(program::RUNNING, &args, Duration::from_secs(120))?;
    if output.code == Some(0) {
        return Ok(());
    }
    let (command, name, text) = (args.join(" "), &node.name, output.text.trim());
    Err(StepError::Message(format!(
        "etcdha {command} on {name} failed:\n{text}"
    )))
}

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
    let program = command.iter().find(|word| !word.contains('='));
    let (program, last) = (program.unwrap_or(&""), Vec::from(last).join("\n"));
    Err(StepError::Message(format!(
        "{program} on {} {ending}:\n{last}",
        node.name
    )))
}
