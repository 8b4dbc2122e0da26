//! Runs the step [`RetireMember`].

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::systemd::{is_stopped, property, systemctl};
use etcdha_host::{Hosts, files, stat};
use etcdha_steps::{Outcome, RetireMember, Supervisor};

use super::backup::back_up;
use super::expectation::expect;
use super::swap_data::{is_wal_entry, move_all};
use super::wait_stopped::{INTERVAL, Running, STEADY_POLLS, member_runs};
use super::{Operation, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for RetireMember {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        match &self.starter {
            Supervisor::Manifest {
                path,
                expect: known,
            } => {
                let local = node.path(path);
                if let Some(found) = files::read_optional(&local)? {
                    expect(path, known, Some(&found))?;
                    back_up(context, on, path)?;
                    static_pod::stop(&context.hosts, node, path, &found, progress).await?;
                }
            }
            // The host may have been reinstalled.
            Supervisor::Unit { name }
                if property(&node.host, name, "UnitFileState")?.is_empty()
                    && is_stopped(&node.host, name)? => {}
            Supervisor::Unit { name } => {
                systemctl(&node.host, &["stop", name])?;
                systemctl(&node.host, &["disable", name])?;
            }
            Supervisor::Nothing => {}
        }
        wait_until_stopped(self, &context.hosts, node, progress).await?;
        set_data_aside(self, node)
    }

    /// A member that the cluster does not list can't be started again.
    async fn undo(
        &self,
        _context: &Context,
        on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        Err(StepError::PreconditionFailed {
            what: format!("the member on {on}"),
            expected: "a member that can be restarted".into(),
            found: "one that was removed: run the command again to finish".into(),
        })
    }
}

async fn wait_until_stopped(
    step: &RetireMember,
    hosts: &Hosts,
    node: &Node,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let check = async || {
        let member = Running {
            data_dir: &step.data_dir,
            peer_url: &step.peer_url,
        };
        Ok(member_runs(hosts, node, member).await?.map_or(Ok(()), Err))
    };
    let poll = Poll::for_seconds(step.deadline_seconds, INTERVAL).steady(STEADY_POLLS);
    poll.reporting(progress)
        .until(format!("etcd on {} to stop", node.name), check)
        .await
}

/// Moves only this member's data: someone may have put other data there.
fn set_data_aside(step: &RetireMember, node: &Node) -> Result<Outcome, StepError> {
    let log = match &step.wal_dir {
        Some(wal) => wal.clone(),
        None => step.data_dir.join("member/wal"),
    };
    match node.log_identity(&log)? {
        Some(found) if found == (step.id, step.cluster_id) => {}
        // No etcd starts on data without a readable WAL; it would only keep the host from
        // joining again.
        None => files::ensure_dir(node.path(step.aside()), 0o700)?,
        Some((id, cluster)) => {
            return Err(StepError::PreconditionFailed {
                what: step.data_dir.display().to_string(),
                expected: format!("data of member {}", step.id),
                found: format!("data of member {id} of cluster {cluster}"),
            });
        }
    }
    // A first member that bootstraps its cluster again gets the same ID, so data with this ID
    // may have been set aside before.
    let has_data = |directory: &Path| stat::exists(node.path(directory.join("member")));
    let (mut name, mut number) = (step.name_aside(), 1);
    while has_data(&step.data_dir)? && has_data(&step.data_dir.join(&name))? {
        number += 1;
        name = format!("{}-{number}", step.name_aside());
    }
    // Move the data first: a WAL without its data does not start.
    let into = |directory: &Path| {
        let aside = node.path(directory.join(&name));
        (node.path(directory), aside)
    };
    let (place, aside) = into(&step.data_dir);
    move_all(&place, &aside, |name| name == "member")?;
    if let Some(wal) = &step.wal_dir {
        let (place, aside) = into(wal);
        move_all(&place, &aside, is_wal_entry)?;
    }
    Ok(if stat::exists(aside.join("member"))? {
        Outcome::Noted {
            text: format!(
                "its data is kept in {}",
                step.data_dir.join(&name).display()
            ),
        }
    } else {
        Outcome::Plain
    })
}
