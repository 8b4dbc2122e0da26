//! Runs the step [`RestartMember`].

use super::replace_manifest;
use etcdha_clients::etcd::{observe, observe_settled};
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_host::remote::relay::Route;
use etcdha_host::systemd::{launch, property};
use etcdha_model::ClientUrl;
use etcdha_model::etcd::ClusterView;
use etcdha_model::request::Query;
use etcdha_model::{EtcdVersion, MemberId};
use etcdha_steps::{FileExpectation, Outcome, RestartMember};
use serde::{Deserialize, Serialize};

use super::wait_apiserver::INTERVAL;
use super::write_file::{restore, write};
use super::{Operation, relayed_restart, restart_kubelet, static_pod, stop_etcd};
use crate::agent_steps::{AgentCall, Work, repeat_if_lost};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// systemd kills a service that has not stopped after 90 s.
const STOP_SECONDS: u64 = 120;

/// A release that is too old for its data exits as soon as it has read that data.
const EXIT_SECONDS: u64 = 20;

impl Operation for RestartMember {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let attempt = async || {
            let turn = Turn::begin(self, context, on).await?;
            let work = Work::Turn(Box::new(turn.clone()));
            match AgentCall::of(work, context.node(on)?, context) {
                Some(call) => call.run(progress),
                None => turn.run(context, progress).await,
            }
        };
        repeat_if_lost(attempt).await
    }

    /// Checks the quorum again: undoing is a restart too, and a run often fails because another
    /// member did.
    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let node = context.node(on)?;
        let found = node.read(&self.file.path)?;
        if self.is_repair || self.with_kubelet {
            return Ok(());
        }
        if found.is_some_and(|found| FileExpectation::of(&found) == self.file.expect) {
            // An earlier rollback may have been killed before it could put the new files back.
            return match (&self.old_release, release_for_data(self, node)?) {
                (Some(old), Some(needed)) if needed > old.minor() => Err(StepError::Message(
                    RestartMember::data_is_upgraded(on, old, needed),
                )),
                _ => Ok(()),
            };
        }
        if self.old_release.is_some() {
            let view = observe(context.access()?).await.ok();
            self.ensure_old_release_starts(on, release_for_data(self, node)?, view.as_ref())
                .map_err(StepError::Message)?;
        }
        // With fewer than three members, none may answer until the old file is restored.
        if !self.pauses_writes {
            let view = observe_settled(context.access()?).await?.ignoring_nospace();
            ensure_quorum_without(self, &view, on, 0)?;
        }
        let apiserver = self.apiserver.as_deref();
        let roll_back = roll_back(self, context, on, outcome);
        static_pod::while_stopped(&context.hosts, node, apiserver, &drop, roll_back).await
    }
}

fn running_release(view: &ClusterView, id: MemberId) -> Option<EtcdVersion> {
    view.member(id)?.status.as_ref().ok()?.version.parse().ok()
}

/// A restart that the cluster can afford. What remains to be done needs only the member's host.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Turn {
    step: RestartMember,
    on: String,
    /// The release that the member was seen to run.
    release: Option<EtcdVersion>,
    /// The URLs of the members to which its apiserver could be relayed. A repair has none.
    others: Option<Vec<ClientUrl>>,
}

impl Turn {
    async fn begin(step: &RestartMember, context: &Context, on: &str) -> Result<Self, StepError> {
        let mut view = None;
        if step.is_repair {
            ensure_still_down(context.node(on)?).await?;
        } else {
            let found = observe_settled(context.access()?).await?.ignoring_nospace();
            ensure_quorum_without(step, view.insert(found), on, step.spare)?;
        }
        let view = view.as_ref();
        Ok(Self {
            step: step.clone(),
            on: on.to_owned(),
            release: view.and_then(|view| running_release(view, step.id)),
            others: view.map(|view| relayed_restart::other_members(view, step.id)),
        })
    }

    pub(crate) async fn run(
        &self,
        context: &Context,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (step, on, release) = (&self.step, self.on.as_str(), self.release.as_ref());
        let (node, file, hosts) = (context.node(on)?, &step.file, &context.hosts);
        if step.with_kubelet {
            restart_kubelet::restart(context, node, Some((&file.path, release)), progress).await?;
            return Ok(Outcome::Plain);
        }
        let text = file.contents.as_bytes();
        let found = node.read(&file.path)?;
        // Only writing a pod's manifest would keep the member down for 10 to 15 s.
        let Some(found) = found.filter(|found| step.unit.is_none() && found != text) else {
            let outcome = write(context, on, file)?;
            for file in &step.more_files {
                write(context, on, file)?;
            }
            restart(step, context, on, release, progress).await?;
            return Ok(outcome);
        };
        let outcome = replace_manifest::check_and_back_up(context, on, file, &found)?;
        if let Some(route) = self.route(node).await {
            relayed_restart::replace(step, context, node, (route, release), progress).await?;
        } else {
            let replace = async {
                let present = (&found[..], file.mode);
                static_pod::make_way(hosts, node, &file.path, present, release, progress).await?;
                static_pod::write(hosts, node, &file.path, text, file.mode, progress).await
            };
            let apiserver = step.apiserver.as_deref();
            static_pod::while_stopped(hosts, node, apiserver, progress, replace).await?;
        }
        Ok(outcome)
    }

    /// Returns how the host's apiserver is relayed, if that is wanted and works.
    async fn route(&self, node: &Node) -> Option<Route> {
        let (etcd, others) = self.step.relay.as_ref().zip(self.others.as_ref())?;
        let found = relayed_restart::find_route(node, etcd, others).await;
        let name = &node.name;
        let warn = |why: &String| {
            tracing::warn!(
                "the apiserver of {name} restarts too, as it can't use another member: {why}"
            );
        };
        found.inspect_err(warn).ok()
    }
}

async fn roll_back(
    step: &RestartMember,
    context: &Context,
    on: &str,
    outcome: &Outcome,
) -> Result<(), StepError> {
    let node = context.node(on)?;
    let was_readable = release_for_data(step, node)?.is_some();
    // A step from a receipt has only the digests of its files.
    let mut new_files = Vec::new();
    for file in step.more_files.iter().chain([&step.file]) {
        new_files.extend(node.read(&file.path)?.map(|text| (file, text)));
    }
    for file in &step.more_files {
        restore(context, on, file, &Outcome::Plain)?;
    }
    restore(context, on, &step.file, outcome)?;
    restart(step, context, on, None, &drop).await?;
    // The new process may have raised the version between the first look and its end.
    let Some(old) = &step.old_release else {
        return Ok(());
    };
    let needed = match release_for_data(step, node)? {
        Some(needed) => needed,
        None if was_readable => {
            return Err(StepError::Message(format!(
                "{on} has the files of etcd {old} again, but its database can no longer be \
                     read, so it is unknown whether that release starts; look with {}",
                Query::Status
            )));
        }
        None => return Ok(()),
    };
    if needed <= old.minor() {
        return Ok(());
    }
    for (file, text) in new_files {
        files::write_atomic(node.path(&file.path), &text, file.mode)?;
    }
    restart(step, context, on, None, &drop).await?;
    Err(StepError::Message(RestartMember::data_is_upgraded(
        on, old, needed,
    )))
}

/// Returns the oldest minor release that the member's database accepts, if that can be read.
fn release_for_data(step: &RestartMember, node: &Node) -> Result<Option<(u64, u64)>, StepError> {
    let stored = step
        .database
        .as_ref()
        .map(|path| node.stored_cluster(path))
        .transpose()?;
    Ok(stored
        .flatten()
        .map(|stored| stored.oldest_release.unwrap_or_default()))
}

/// Somebody may have started the member since the plan was made. The host is asked instead of
/// etcd, because a member that does not answer may still vote.
async fn ensure_still_down(node: &Node) -> Result<(), StepError> {
    let process_ids = || -> Result<Vec<_>, StepError> {
        let processes = node.processes(static_pod::ETCD)?;
        Ok(Vec::from_iter(processes.iter().map(|process| process.pid)))
    };
    // systemd and the kubelet start the wrong release again and again, so a process may show.
    let first_ids = process_ids()?;
    let has_exited = async || {
        let still_runs = process_ids()?.iter().any(|id| first_ids.contains(id));
        Ok((!still_runs).ok_or_else(String::new))
    };
    let waited = Poll::for_seconds(EXIT_SECONDS, INTERVAL)
        .until("the exit of etcd", has_exited)
        .await;
    waited.map_err(|error| match error {
        StepError::Timeout { .. } => StepError::PreconditionFailed {
            what: node.name.to_string(),
            expected: "a member that is down".into(),
            found: "an etcd that keeps running".into(),
        },
        error => error,
    })
}

fn ensure_quorum_without(
    step: &RestartMember,
    view: &ClusterView,
    on: &str,
    tolerance: usize,
) -> Result<(), StepError> {
    let quorum = view.quorum_status();
    let works = view
        .voters()
        .any(|member| member.info.id == step.id && member.is_healthy());
    let left = quorum.without(works).with(false).fault_tolerance();
    let is_safe = if works {
        left >= Some(tolerance)
    } else {
        // If there is a quorum although the others are too few, this member votes, even though
        // it does not answer us.
        left.is_some() || !view.has_quorum
    };
    let dissenter = view
        .member_that_needs(step.id)
        .filter(|_| works && !step.ignores_other_lists);
    if let Some(dissenter) = dissenter {
        return Err(StepError::PreconditionFailed {
            what: "the cluster".into(),
            expected: format!("a quorum in every member's list while {on} restarts"),
            found: format!("none in that of {}", dissenter.info.display_name()),
        });
    }
    if is_safe || step.pauses_writes {
        return Ok(());
    }
    Err(StepError::PreconditionFailed {
        what: "the cluster".into(),
        expected: match tolerance {
            0 => format!("a quorum while {on} restarts"),
            _ => format!("a quorum while {on} restarts, with {tolerance} to spare"),
        },
        found: format!(
            "only {} of {} voting members healthy",
            quorum.healthy, quorum.voters
        ),
    })
}

async fn restart(
    step: &RestartMember,
    context: &Context,
    on: &str,
    release: Option<&EtcdVersion>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let node = context.node(on)?;
    match &step.unit {
        Some(unit) => {
            // The next step must not take an answer of the old process for one of the new.
            let main_pid = || property(&node.host, unit, "MainPID");
            let old = main_pid()?;
            stop_etcd::service(node, unit, release, || launch(&node.host, "restart", unit)).await?;
            let is_replaced = async || {
                Ok((old == ["0"] || main_pid()? != old)
                    .ok_or_else(|| "the old process still runs".to_owned()))
            };
            Poll::for_seconds(STOP_SECONDS, INTERVAL)
                .reporting(progress)
                .until(format!("the restart of {unit}"), is_replaced)
                .await
        }
        None => static_pod::start_after_stop(&context.hosts, node, &step.file.path, progress).await,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::time::Duration;

    use etcdha_clients::etcd::ClusterAccess;
    use etcdha_steps::WriteFile;

    use super::*;

    const SNAPSHOT_OF_3_5: &[u8] =
        include_bytes!("../../../../tests/data/snapshots/etcd-3.5-nocompact.snapshot.db");

    #[tokio::test]
    async fn a_member_does_not_restart_while_the_cluster_does_not_answer() {
        let root = tempfile::tempdir().unwrap();
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let mut context = Context {
            nodes: vec![Node {
                name: "m1".parse().unwrap(),
                host: etcdha_host::Host::at(root.path()),
            }],
            access: Some(ClusterAccess {
                hosts: etcdha_host::Hosts::default(),
                endpoints: vec![url.parse().unwrap()],
                tls: None,
                credentials: None,
                timeout: Duration::from_millis(50),
            }),
            ..Context::default()
        };
        let mut step = RestartMember {
            id: MemberId(1),
            file: WriteFile {
                what: "etcd.yaml".into(),
                path: "/etcd.yaml".into(),
                mode: 0o600,
                contents: "new".into(),
                expect: FileExpectation::Absent,
                starts: None,
            },
            more_files: Vec::new(),
            old_release: None,
            database: None,
            is_repair: false,
            ignores_other_lists: false,
            unit: None,
            spare: 0,
            pauses_writes: false,
            apiserver: None,
            relay: None,
            with_kubelet: false,
        };
        let is_written = || root.path().join("etcd.yaml").exists();
        let ran = step.run(&mut context, "m1", &drop).await;
        assert!(matches!(ran, Err(StepError::Cluster(_))) && !is_written());

        let outcome = write(&context, "m1", &step.file).unwrap();
        assert!(step.undo(&context, "m1", &outcome).await.is_err() && is_written());
        step.pauses_writes = true;
        step.old_release = Some(EtcdVersion::new(3, 4, 23));
        step.database = Some("/db".into());
        let refused = step.undo(&context, "m1", &outcome).await.unwrap_err();
        assert!(refused.to_string().starts_with("it is unknown") && is_written());
        files::write_atomic(root.path().join("db"), SNAPSHOT_OF_3_5, 0o600).unwrap();
        let refused = step.undo(&context, "m1", &outcome).await.unwrap_err();
        assert!(refused.to_string().contains("needs etcd 3.5") && is_written());
        step.old_release = Some(EtcdVersion::new(3, 5, 16));
        step.undo(&context, "m1", &outcome).await.unwrap();
        assert!(!is_written(), "a single member gets its old file back");

        // A rollback was killed when it had restored the old file, whose release now exits.
        files::write_atomic(root.path().join("etcd.yaml"), b"old", 0o600).unwrap();
        step.file.expect = FileExpectation::of(b"old");
        step.undo(&context, "m1", &outcome).await.unwrap();
        step.old_release = Some(EtcdVersion::new(3, 4, 23));
        let refused = step.undo(&context, "m1", &outcome).await.unwrap_err();
        assert!(refused.to_string().ends_with("finish with etcdha resume"));
    }
}
