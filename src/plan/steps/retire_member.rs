//! A removed member is stopped, and its files are set aside: nothing starts it again, and nothing of it is deleted.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::model::{ClusterId, MemberId, PeerUrl};
use crate::node::LocalNode;
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::systemd::systemctl;
use crate::sys::{files, look};

use super::Work;
use super::expectation::{FileExpectation, expect};
use super::kept::keep;
use super::swap_data::{is_of_a_log, move_all};
use super::wait_stopped::{INTERVAL, Running, STEADY_LOOKS, member_runs};
use super::words::duration;

/// How the directory is called that holds a removed member's data, before its id. It marks the host, also when it is empty.
pub const REMOVED: &str = ".etcdha-removed-";

/// What starts a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Starter {
    /// A static pod's manifest.
    Manifest {
        /// Where.
        path: PathBuf,
        /// What must be there.
        expect: FileExpectation,
    },
    /// A unit of systemd that etcdha may stop.
    Unit {
        /// Its name.
        name: String,
    },
    /// Nothing that etcdha may touch, or nothing at all.
    Nothing,
}

/// A member that was removed, and its files on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetireMember {
    /// The member.
    pub id: MemberId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Where it listens for its peers.
    pub peer_url: PeerUrl,
    /// What starts it.
    pub starter: Starter,
    /// Its data directory, links followed.
    pub data_dir: PathBuf,
    /// The log's own directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<PathBuf>,
    /// Longest wait for its end, in seconds.
    pub deadline_seconds: u64,
}

impl RetireMember {
    /// Where its data goes: into the directory itself, so that nothing has to be copied.
    pub fn aside(&self) -> PathBuf {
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

impl Work for RetireMember {
    fn undo(&self) -> Undo {
        Undo::None("its files are kept")
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = world.node(on)?;
        match &self.starter {
            Starter::Manifest {
                path,
                expect: known,
            } => {
                let local = node.local(path);
                if let Some(found) = files::read_optional(&local)? {
                    expect(path, known, Some(&found))?;
                    keep(world, on, path)?;
                    files::remove(&local)?;
                }
            }
            Starter::Unit { name } => {
                systemctl(&node.root, &["stop", name])?;
                systemctl(&node.root, &["disable", name])?;
            }
            Starter::Nothing => {}
        }
        self.wait_for_its_end(node, progress).await?;
        self.set_data_aside(node)
    }

    /// A member that the cluster does not list can't be started again.
    async fn back(&self, _world: &World, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        Err(StepError::Moved {
            what: format!("the member on {on}"),
            expected: "a member to go back to".into(),
            found: "one that was removed: run the command again to finish".into(),
        })
    }
}

impl RetireMember {
    async fn wait_for_its_end(
        &self,
        node: &LocalNode,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let (begin, mut steady) = (Instant::now(), 0);
        while steady < STEADY_LOOKS {
            let member = Running {
                data_dir: &self.data_dir,
                peer_url: &self.peer_url,
            };
            match member_runs(node, member).await? {
                None => steady += 1,
                Some(why) if begin.elapsed().as_secs() >= self.deadline_seconds => {
                    return Err(StepError::Deadline {
                        what: format!("the end of etcd on {}", node.name),
                        seconds: self.deadline_seconds,
                        last: why,
                    });
                }
                Some(message) => {
                    steady = 0;
                    progress(Progress {
                        done: 0,
                        total: 0,
                        message,
                    });
                }
            }
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    /// Only what is this member's: somebody may have put other data there.
    fn set_data_aside(&self, node: &LocalNode) -> Result<Outcome, StepError> {
        let log = match &self.wal_dir {
            Some(wal) => wal.clone(),
            None => self.data_dir.join("member/wal"),
        };
        match node.log_identity(&log)? {
            Some(found) if found == (self.id, self.cluster_id) => {}
            // Without a log that can be read, no etcd starts on it, and it would only keep the host from joining again.
            None => files::ensure_dir(&node.local(&self.aside()), 0o700)?,
            Some((id, cluster)) => {
                return Err(StepError::Moved {
                    what: self.data_dir.display().to_string(),
                    expected: format!("data of member {}", self.id),
                    found: format!("data of member {id} of cluster {cluster}"),
                });
            }
        }
        // The data goes first: a log without its data does not start.
        let into = |directory: &Path| {
            let aside = node.local(&directory.join(self.name_aside()));
            (node.local(directory), aside)
        };
        let (place, aside) = into(&self.data_dir);
        move_all(&place, &aside, |name| name == "member")?;
        if let Some(wal) = &self.wal_dir {
            let (place, aside) = into(wal);
            move_all(&place, &aside, is_of_a_log)?;
        }
        Ok(match look::exists(&aside.join("member")) {
            true => Outcome::Noted {
                text: format!("its data is kept in {}", self.aside().display()),
            },
            false => Outcome::Plain,
        })
    }
}
