//! Restarts a voting member with new flags, but only if the others keep the quorum without it.

use std::fmt;
use std::path::PathBuf;

use etcdha_clients::etcd::{ClusterView, MemberView, observe, observe_settled};
use etcdha_host::systemd::{launch, property};
use etcdha_model::{EtcdVersion, MemberId};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::expectation::{FileExpectation, expect};
use super::wait_apiserver::INTERVAL;
use super::write_file::{WriteFile, restore, write};
use super::{backup, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// systemd kills a service that has not stopped after 90 s.
const STOP_SECONDS: u64 = 120;

/// A member and its new configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartMember {
    pub id: MemberId,
    /// Its manifest, or a file of its service.
    pub file: WriteFile,
    /// Other files of its service that change with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_files: Vec<WriteFile>,
    /// The release that the old files start, if the new ones start another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_release: Option<EtcdVersion>,
    /// The unit, if etcdha restarts one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The fault tolerance during the restart, as shown to the operator.
    #[serde(default)]
    pub spare: usize,
    /// True if the operator has accepted that writes pause, because there are fewer than three
    /// members.
    #[serde(default)]
    pub pauses_writes: bool,
    /// The manifest of the host's apiserver, if that uses no other member. It is stopped during the
    /// restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apiserver: Option<PathBuf>,
}

impl fmt::Display for RestartMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(unit) = &self.unit
            && self.file.expect.is_recorded_as(&self.file.contents)
        {
            return write!(f, "restart {unit}");
        }
        self.file.fmt(f)?;
        self.more_files
            .iter()
            .try_for_each(|file| write!(f, ", {}", file.what))?;
        if self.apiserver.is_some() {
            f.write_str(", restart its apiserver")?;
        }
        self.unit
            .iter()
            .try_for_each(|unit| write!(f, ", restart {unit}"))
    }
}

impl Operation for RestartMember {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let view = observe_settled(context.access()?).await?.ignoring_nospace();
        self.ensure_quorum_without(&view, on, self.spare)?;
        let (node, file) = (context.node(on)?, &self.file);
        let (found, text) = (node.read(&file.path)?, file.contents.as_bytes());
        if self.unit.is_some() || found.as_deref().is_none_or(|found| found == text) {
            let outcome = write(context, on, file)?;
            for file in &self.more_files {
                write(context, on, file)?;
            }
            self.restart(context, on, progress).await?;
            return Ok(outcome);
        }
        // Only writing the manifest would keep the member down for 10 to 15 s.
        expect(&file.path, &file.expect, found.as_deref())?;
        let mut written = backup::Written::default();
        written.add(
            on,
            &file.path,
            text,
            backup::back_up(context, on, &file.path)?,
        );
        let replace =
            static_pod::replace(&context.hosts, node, &file.path, text, file.mode, progress);
        static_pod::while_stopped(
            &context.hosts,
            node,
            self.apiserver.as_deref(),
            progress,
            replace,
        )
        .await?;
        Ok(written.outcome(Vec::new()))
    }

    /// Checks the quorum again: undoing is a restart too, and a run often fails because another
    /// member did.
    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let found = context.node(on)?.read(&self.file.path)?;
        if found.is_some_and(|found| FileExpectation::of(&found) == self.file.expect) {
            return Ok(());
        }
        if let Some(old) = &self.old_release
            && let Ok(view) = observe(context.access()?).await
        {
            ensure_can_start(old, &view)?;
        }
        // With fewer than three members, none may answer until the old file is restored.
        if !self.pauses_writes {
            let view = observe_settled(context.access()?).await?.ignoring_nospace();
            self.ensure_quorum_without(&view, on, 0)?;
        }
        let roll_back = async {
            for file in &self.more_files {
                restore(context, on, file, &Outcome::Plain)?;
            }
            restore(context, on, &self.file, outcome)?;
            self.restart(context, on, &drop).await
        };
        static_pod::while_stopped(
            &context.hosts,
            context.node(on)?,
            self.apiserver.as_deref(),
            &drop,
            roll_back,
        )
        .await
    }
}

impl RestartMember {
    fn ensure_quorum_without(
        &self,
        view: &ClusterView,
        on: &str,
        tolerance: usize,
    ) -> Result<(), StepError> {
        let quorum = view.quorum_status();
        let works = view
            .voters()
            .any(|member| member.info.id == self.id && member.is_healthy());
        let left = quorum.without(works).with(false).fault_tolerance();
        let is_safe = if works {
            left >= Some(tolerance)
        } else {
            // If there is a quorum although the others are too few, this member votes, even though
            // it does not answer us.
            left.is_some() || !view.has_quorum
        };
        if is_safe || self.pauses_writes {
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
        &self,
        context: &Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let node = context.node(on)?;
        match &self.unit {
            Some(unit) => {
                // The next step must not take an answer of the old process for one of the new.
                let main_pid = || property(&node.host, unit, "MainPID");
                let old = main_pid()?;
                launch(&node.host, "restart", unit)?;
                let is_replaced = async || {
                    Ok((old == ["0"] || main_pid()? != old)
                        .then_some(())
                        .ok_or_else(|| "the old process still runs".to_owned()))
                };
                Poll::for_seconds(STOP_SECONDS, INTERVAL)
                    .reporting(progress)
                    .until(format!("the restart of {unit}"), is_replaced)
                    .await
            }
            None => static_pod::start(&context.hosts, node, &self.file.path, progress).await,
        }
    }
}

/// The cluster raises its version by itself as soon as no member runs the old minor release.
fn ensure_can_start(old: &EtcdVersion, view: &ClusterView) -> Result<(), StepError> {
    let is_newer =
        |member: &MemberView| member.release().is_some_and(|it| it.minor() > old.minor());
    if view.members.iter().all(is_newer) {
        return Err(StepError::Missing(format!(
            "all members are upgraded, so etcd {old} can't start any more; finish with etcdha \
             resume"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::time::Duration;

    use etcdha_clients::etcd::ClusterAccess;
    use etcdha_host::node::Node;

    use super::*;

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
            unit: None,
            spare: 0,
            pauses_writes: false,
            apiserver: None,
        };
        let is_written = || root.path().join("etcd.yaml").exists();
        let ran = step.run(&mut context, "m1", &drop).await;
        assert!(matches!(ran, Err(StepError::Cluster(_))) && !is_written());

        let outcome = write(&context, "m1", &step.file).unwrap();
        assert!(step.undo(&context, "m1", &outcome).await.is_err() && is_written());
        step.pauses_writes = true;
        step.undo(&context, "m1", &outcome).await.unwrap();
        assert!(!is_written(), "a single member gets its old file back");
    }
}
