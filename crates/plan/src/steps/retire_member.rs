//! Stops a removed member and sets its files aside, so that nothing starts it again. Nothing is
//! deleted.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::Hosts;
use etcdha_host::node::Node;
use etcdha_host::systemd::{is_stopped, property, systemctl};
use etcdha_host::{files, stat};
use etcdha_model::{ClusterId, MemberId, PeerUrl};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::back_up;
use super::display::duration;
use super::expectation::{FileExpectation, expect};
use super::static_pod;
use super::swap_data::{is_wal_entry, move_all};
use super::wait_stopped::{INTERVAL, Running, STEADY_POLLS, member_runs};
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

/// Name prefix of the directory for a removed member's data; the member's ID follows. It marks the
/// host even when it is empty.
pub const REMOVED: &str = ".etcdha-removed-";

/// What starts a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Supervisor {
    /// A static pod's manifest.
    Manifest {
        path: PathBuf,
        /// Its expected contents.
        expect: FileExpectation,
    },
    /// A systemd unit that etcdha may stop.
    Unit { name: String },
    /// Nothing that etcdha may touch, or nothing at all.
    Nothing,
}

/// A member that was removed, and its files on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetireMember {
    pub id: MemberId,
    pub cluster_id: ClusterId,
    /// Where it listens for its peers.
    pub peer_url: PeerUrl,
    /// What starts it.
    pub starter: Supervisor,
    /// Its data directory, links followed.
    pub data_dir: PathBuf,
    /// The separate WAL directory, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<PathBuf>,
    /// Longest wait for it to stop, in seconds.
    pub deadline_seconds: u64,
}

impl RetireMember {
    /// Returns where its data is moved: inside the data directory, so that nothing has to be
    /// copied.
    pub(crate) fn aside(&self) -> PathBuf {
        self.data_dir.join(self.name_aside())
    }

    fn name_aside(&self) -> String {
        format!("{REMOVED}{}", self.id)
    }
}

impl fmt::Display for RetireMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = duration(self.deadline_seconds);
        write!(f, "stop it (≤ {longest}), set its manifest and data aside")
    }
}

impl Operation for RetireMember {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("its files are kept".into())
    }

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
        self.wait_until_stopped(&context.hosts, node, progress)
            .await?;
        self.set_data_aside(node)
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

impl RetireMember {
    async fn wait_until_stopped(
        &self,
        hosts: &Hosts,
        node: &Node,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let check = async || {
            let member = Running {
                data_dir: &self.data_dir,
                peer_url: &self.peer_url,
            };
            Ok(member_runs(hosts, node, member).await?.map_or(Ok(()), Err))
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).steady(STEADY_POLLS);
        poll.reporting(progress)
            .until(format!("etcd on {} to stop", node.name), check)
            .await
    }

    /// Moves only this member's data: someone may have put other data there.
    fn set_data_aside(&self, node: &Node) -> Result<Outcome, StepError> {
        let log = match &self.wal_dir {
            Some(wal) => wal.clone(),
            None => self.data_dir.join("member/wal"),
        };
        match node.log_identity(&log)? {
            Some(found) if found == (self.id, self.cluster_id) => {}
            // No etcd starts on data without a readable WAL; it would only keep the host from
            // joining again.
            None => files::ensure_dir(node.path(self.aside()), 0o700)?,
            Some((id, cluster)) => {
                return Err(StepError::PreconditionFailed {
                    what: self.data_dir.display().to_string(),
                    expected: format!("data of member {}", self.id),
                    found: format!("data of member {id} of cluster {cluster}"),
                });
            }
        }
        // A first member that bootstraps its cluster again gets the same ID, so data with this ID
        // may have been set aside before.
        let has_data = |directory: &Path| stat::exists(node.path(directory.join("member")));
        let (mut name, mut number) = (self.name_aside(), 1);
        while has_data(&self.data_dir)? && has_data(&self.data_dir.join(&name))? {
            number += 1;
            name = format!("{}-{number}", self.name_aside());
        }
        // Move the data first: a WAL without its data does not start.
        let into = |directory: &Path| {
            let aside = node.path(directory.join(&name));
            (node.path(directory), aside)
        };
        let (place, aside) = into(&self.data_dir);
        move_all(&place, &aside, |name| name == "member")?;
        if let Some(wal) = &self.wal_dir {
            let (place, aside) = into(wal);
            move_all(&place, &aside, is_wal_entry)?;
        }
        Ok(if stat::exists(aside.join("member"))? {
            Outcome::Noted {
                text: format!(
                    "its data is kept in {}",
                    self.data_dir.join(&name).display()
                ),
            }
        } else {
            Outcome::Plain
        })
    }
}
