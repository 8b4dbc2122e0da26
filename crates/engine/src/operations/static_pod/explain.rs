//! Explains why a static pod did not start or stop, from its log or the kubelet's journal.
//!
//! This runs before the rollback, because the kubelet deletes the logs of a removed pod.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, Process, pod_log};
use etcdha_host::{files, stat, systemd};
use etcdha_model::host::Reason;
use etcdha_model::request::CertificateRequest;
use etcdha_model::{RefusalId, shell_word};
use tokio::time::sleep;

use super::pod::{ETCD, MANIFESTS, Pod};
use super::{RETRY, kubelet_is_down, may_signal};
use crate::context::Context;
use crate::error::StepError;

/// How much of the end of a log is searched. The stack traces of a panic fit.
const TAIL_BYTES: usize = 128 * 1024;

/// How far back a service's journal is searched: longer than the default waits.
const JOURNAL_AGE: Duration = Duration::from_secs(15 * 60);

/// systemd notices an exit before journald has stored the last lines.
const JOURNAL_DELAY: Duration = Duration::from_millis(300);

/// Adds to a timeout error what these hosts show about the pod that has this name, or else runs a
/// program of this name.
pub(in crate::operations) fn explain<'a>(
    context: &Context,
    hosts: impl IntoIterator<Item = &'a str>,
    name: &str,
    error: StepError,
) -> StepError {
    with_findings(context, hosts, error, |node| match find(node, name) {
        Some(pod) => diagnose(&pod),
        None => diagnose_service(node, name).or_else(|| silent_service(node, name)),
    })
}

/// Without a manifest etcd is a service, and the kubelet has nothing to do with it.
fn silent_service(node: &Node, name: &str) -> Option<Diagnosis> {
    let on = &node.name;
    (name == ETCD).then(|| Diagnosis {
        reason: format!("{on}: no reason was found in the journal of its etcd"),
        fix: format!("on {on}: journalctl --unit '*etcd*' --lines 50"),
    })
}

/// The log of a container that has exited once, and when that was first seen.
pub(in crate::operations) type FirstExit = RefCell<Option<(PathBuf, Instant)>>;

/// Returns the error for a new etcd that has exited, with its own last lines. It is `None` while the
/// process runs or has yet to start, and if the host does not show either.
pub(in crate::operations) async fn exit_of_etcd(
    node: &Node,
    unit: Option<&str>,
    first_exit: &FirstExit,
) -> Option<StepError> {
    let on = &node.name;
    let lines = match unit {
        Some(unit) => exit_of_service(node, unit).await?,
        None => exit_of_pod(node, first_exit, Instant::now())?,
    };
    let mut reasons: Vec<_> = lines
        .iter()
        .map(|line| format!("etcd on {on} logged: {line}"))
        .collect();
    if reasons.is_empty() {
        reasons.push("it has logged nothing".to_owned());
    }
    let log = unit.map(|unit| format!(": journalctl -u {}", shell_word(unit)));
    Some(StepError::Pod {
        error: Box::new(StepError::Message(format!(
            "the new etcd of {on} has exited"
        ))),
        reasons,
        fixes: vec![format!(
            "on {on}, correct what etcd reports{}",
            log.unwrap_or_default()
        )],
    })
}

async fn exit_of_service(node: &Node, unit: &str) -> Option<Vec<String>> {
    let state = systemd::unit_state(&node.host, unit).ok()?;
    if !state.is_restarting && !state.is_idle() {
        return None;
    }
    sleep(JOURNAL_DELAY).await;
    let journal = systemd::journal(&node.host, unit, SystemTime::now() - JOURNAL_AGE).ok()?;
    Some(pod_log::exit_of_service(&journal))
}

/// A kubelet that is behind may start the pod of the previous manifest after that was replaced. It
/// does not restart such a pod, and soon starts the right one. So a single exit counts only if no
/// other pod has followed within `RETRY`.
pub(super) fn exit_of_pod(
    node: &Node,
    first_exit: &FirstExit,
    now: Instant,
) -> Option<Vec<String>> {
    // The logs are listed first, so that a process which has written one is seen if it still runs.
    let logs = find(node, ETCD)?.logs_of_new_pod().ok()?;
    let oldest = logs.last()?;
    if logs.len() == 1 {
        let is_gone = node.host.can_run() && !node.runs(ETCD).ok()?;
        if !is_gone || !has_stayed(first_exit, oldest, now) {
            return None;
        }
    }
    let log = tail(node, oldest)?;
    let known = pod_log::reason(&log).filter(|reason| reason.is_fatal);
    Some(known.map_or_else(|| pod_log::last_lines(&log), |reason| vec![reason.text]))
}

/// Notes that the container of this log has exited. Returns true if that was seen long enough ago.
pub(super) fn has_stayed(first_exit: &FirstExit, log: &Path, now: Instant) -> bool {
    let mut seen = first_exit.borrow_mut();
    seen.take_if(|(earlier, _)| earlier != log);
    let (_, since) = seen.get_or_insert_with(|| (log.to_owned(), now));
    now.duration_since(*since) >= RETRY
}

/// Returns true if a container has logged a fatal message since the manifest was written.
pub(super) fn has_crashed(pod: &Pod<'_>) -> bool {
    logged(pod).is_some_and(|reason| reason.is_fatal)
}

/// Returns true if the pod of the present manifest has no process, and has logged a fatal message.
pub(in crate::operations) fn has_exited(node: &Node, name: &str) -> bool {
    find(node, name).is_some_and(|pod| {
        has_crashed(&pod) && pod.processes().is_ok_and(|running| running.is_empty())
    })
}

/// Returns the processes of a host's etcd pod.
pub(in crate::operations) fn running_etcd(node: &Node) -> Result<Vec<Process>, FileError> {
    find(node, ETCD).map_or(Ok(Vec::new()), |pod| pod.processes())
}

/// Returns the fatal message with which a host's etcd pod exited, if any.
pub fn etcd_failure(node: &Node) -> Option<String> {
    let reason = logged_by_pod(node, ETCD)?;
    reason.is_fatal.then_some(reason.text)
}

/// Returns the message with which a static pod has exited, or else its last error or warning. `name`
/// is that of the pod or of its program.
pub fn logged_by_pod(node: &Node, name: &str) -> Option<Reason> {
    logged(&find(node, name)?)
}

/// Returns the error for a learner whose log shows that it has rejected a member since that time.
/// Address translation on the way shows nowhere else. A log that can't be read shows nothing.
pub(in crate::operations) fn rejected_peer(node: &Node, since: SystemTime) -> Option<StepError> {
    let log = if let Some(pod) = find(node, ETCD) {
        let path = pod.logs().ok()?.into_iter().next()?;
        node.modified(&path).ok()?.filter(|it| *it >= since)?;
        tail(node, &path)?
    } else {
        systemd::is_controllable(&node.host).ok()?.then_some(())?;
        systemd::journal(&node.host, "*etcd*", since).ok()?
    };
    let (on, source) = (&node.name, pod_log::rejected_peer(&log)?);
    Some(StepError::Refused {
        id: RefusalId::SourceAddress,
        what: format!(
            "{on} rejects a member that connects from {source}, which its peer certificate lacks"
        ),
        fix: format!(
            "add {source} to that member's extraNames in the cluster file, then: {}",
            CertificateRequest::RENEW
        ),
    })
}

fn find<'a>(node: &'a Node, name: &str) -> Option<Pod<'a>> {
    let files = node.manifests(Path::new(MANIFESTS)).ok()?;
    let read = |file| Pod::read(node, &Path::new(MANIFESTS).join(file)).ok()?;
    let pods = files.iter().filter_map(read);
    let pods = pods.filter(|pod| pod.name == name || pod.program == name);
    pods.min_by_key(|pod| pod.name != name)
}

/// Adds advice to a timeout error for those hosts where etcdha can't stop a pod's process.
pub(in crate::operations) fn explain_running<'a>(
    context: &Context,
    hosts: impl IntoIterator<Item = &'a str>,
    program: &str,
    error: StepError,
) -> StepError {
    with_findings(context, hosts, error, |node| {
        let found = node.processes(program).ok()?;
        let in_pod = found.iter().any(|process| process.container.is_some());
        (in_pod && !may_signal(node).ok()?).then(|| not_stopped(node, program))
    })
}

struct Diagnosis {
    reason: String,
    fix: String,
}

fn with_findings<'a>(
    context: &Context,
    hosts: impl IntoIterator<Item = &'a str>,
    error: StepError,
    find: impl Fn(&Node) -> Option<Diagnosis>,
) -> StepError {
    let (StepError::Timeout { .. } | StepError::NotStarted { .. }) = error else {
        return error;
    };
    let nodes = hosts.into_iter().filter_map(|on| context.node(on).ok());
    let findings = nodes.filter_map(find);
    let (reasons, fixes): (Vec<_>, Vec<_>) = findings.map(|it| (it.reason, it.fix)).unzip();
    if reasons.is_empty() {
        return error;
    }
    StepError::Pod {
        error: Box::new(error),
        reasons,
        fixes,
    }
}

fn diagnose(pod: &Pod<'_>) -> Option<Diagnosis> {
    let (node, name) = (pod.node, &pod.name);
    let on = &node.name;
    if !pod.outdated().ok()?.is_empty() {
        return Some(not_stopped(node, &pod.container));
    }
    if let Some(reason) = logged(pod) {
        return Some(Diagnosis {
            reason: format!("{name} on {on} logged: {}", reason.text),
            fix: format!("on {on}, correct what {name} reports"),
        });
    }
    if systemd::is_controllable(&node.host).ok()? {
        let journal = systemd::journal(&node.host, "kubelet", pod.written().ok()??);
        let file = pod.path.to_string_lossy();
        let logged_reason = pod_log::kubelet_reason(&journal.unwrap_or_default(), name, &file);
        if let Some(logged_reason) = logged_reason {
            return Some(Diagnosis {
                reason: format!("the kubelet on {on} logged: {logged_reason}"),
                fix: format!("on {on}, correct what the kubelet reports: journalctl -u kubelet"),
            });
        }
    }
    if let Some(finding) = no_kubelet(node) {
        return Some(finding);
    }
    (!pod.instances().ok()?.is_empty() && !pod.has_appeared().ok()?).then(|| Diagnosis {
        reason: format!(
            "the kubelet on {on} has not started the new {name} pod; one that has reached no \
             apiserver since it started replaces no pod"
        ),
        fix: format!("while this step waits, run on {on} as root: systemctl restart kubelet"),
    })
}

fn diagnose_service(node: &Node, name: &str) -> Option<Diagnosis> {
    if !systemd::is_controllable(&node.host).ok()? {
        return None;
    }
    let journal = systemd::journal(&node.host, name, SystemTime::now() - JOURNAL_AGE).ok()?;
    let on = &node.name;
    Some(Diagnosis {
        reason: format!(
            "{name} on {on} logged: {}",
            pod_log::service_failure(&journal)?
        ),
        fix: format!("on {on}, correct what {name} reports: journalctl -u {name}"),
    })
}

fn logged(pod: &Pod<'_>) -> Option<Reason> {
    // A container that has only just restarted has not logged the error again yet.
    let logs = pod.logs().ok()?;
    let reasons = logs.iter().take(2);
    let reasons = reasons.filter_map(|log| pod_log::reason(&tail(pod.node, log)?));
    reasons.min_by_key(|reason| !reason.is_fatal)
}

fn no_kubelet(node: &Node) -> Option<Diagnosis> {
    let on = &node.name;
    kubelet_is_down(node).ok()?.then(|| Diagnosis {
        reason: format!("the kubelet on {on} is not running"),
        fix: format!("on {on}, start the kubelet; if it exits, see why: journalctl -u kubelet"),
    })
}

fn not_stopped(node: &Node, container: &str) -> Diagnosis {
    let on = &node.name;
    no_kubelet(node).unwrap_or_else(|| Diagnosis {
        reason: format!(
            "the old {container} pod on {on} still runs; a kubelet that has reached no apiserver \
             since it started stops no pod"
        ),
        fix: format!(
            "while this step waits, run on {on} as root: crictl stop $(crictl ps -q --name \
             '^{container}$') && systemctl restart kubelet"
        ),
    })
}

fn tail(node: &Node, log: &Path) -> Option<String> {
    let path = node.path(log);
    let offset = stat::at(&path).ok()??.size;
    let offset = offset.saturating_sub(TAIL_BYTES as u64);
    let bytes = files::read_part(&path, offset, TAIL_BYTES).ok()?;
    Some(String::from_utf8_lossy_owned(bytes))
}
