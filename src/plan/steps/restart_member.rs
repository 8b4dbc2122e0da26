//! A voting member restarts with other flags, and only while the others can do without it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster::{ClusterView, observe_settled};
use crate::model::MemberId;
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::systemd::systemctl;

use super::Work;
use super::expectation::FileExpectation;
use super::write_file::{WriteFile, restore, write};

/// A member and what it is to run with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartMember {
    /// The member.
    pub id: MemberId,
    /// Its manifest, or the environment file of its unit.
    pub file: WriteFile,
    /// The unit, where etcdha restarts one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// How many more members may fail meanwhile, as the operator was told.
    #[serde(default)]
    pub spare: usize,
    /// True where the operator has accepted that writes wait: there are fewer than three members.
    #[serde(default)]
    pub pauses_writes: bool,
}

impl fmt::Display for RestartMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)?;
        self.unit
            .iter()
            .try_for_each(|unit| write!(f, ", restart {unit}"))
    }
}

impl Work for RestartMember {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let view = observe_settled(world.access()?).await?;
        self.demand_others(&view, on, self.spare)?;
        let outcome = write(world, on, &self.file)?;
        self.restart(world, on)?;
        Ok(outcome)
    }

    /// Going back is a restart, too, and a run often fails because another member did.
    async fn back(&self, world: &World, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let found = world.node(on)?.read(&self.file.path)?;
        if found.is_some_and(|found| FileExpectation::of(&found) == self.file.expect) {
            return Ok(());
        }
        // Of fewer than three, nobody may answer until the old file is back.
        if !self.pauses_writes {
            self.demand_others(&observe_settled(world.access()?).await?, on, 0)?;
        }
        restore(world, on, &self.file, outcome)?;
        self.restart(world, on)
    }
}

impl RestartMember {
    fn demand_others(&self, view: &ClusterView, on: &str, spare: usize) -> Result<(), StepError> {
        let standing = view.standing();
        let works = view
            .voters()
            .any(|member| member.info.id == self.id && member.is_healthy());
        let left = standing.without(works).with(false).spare();
        let is_spared = match works {
            true => left >= Some(spare),
            // A quorum that the others are too few for has its vote, although it does not answer us.
            false => left.is_some() || !view.has_quorum,
        };
        if is_spared || self.pauses_writes {
            return Ok(());
        }
        Err(StepError::Moved {
            what: "the cluster".into(),
            expected: match spare {
                0 => format!("a quorum while {on} restarts"),
                _ => format!("a quorum while {on} restarts, with {spare} to spare"),
            },
            found: format!(
                "only {} of {} voting members at work",
                standing.healthy, standing.voters
            ),
        })
    }

    fn restart(&self, world: &World, on: &str) -> Result<(), StepError> {
        if let Some(unit) = &self.unit {
            systemctl(&world.node(on)?.root, &["restart", "--no-block", unit])?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::time::Duration;

    use super::*;
    use crate::cluster::ClusterAccess;
    use crate::node::LocalNode;

    #[tokio::test]
    async fn a_member_does_not_restart_while_nobody_can_be_asked() {
        let root = tempfile::tempdir().unwrap();
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let mut world = World {
            nodes: vec![LocalNode {
                name: "m1".parse().unwrap(),
                root: root.path().to_owned(),
            }],
            access: Some(ClusterAccess {
                endpoints: vec![url.parse().unwrap()],
                tls: None,
                credentials: None,
                timeout: Duration::from_millis(50),
            }),
            ..World::default()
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
            unit: None,
            spare: 0,
            pauses_writes: false,
        };
        let is_written = || root.path().join("etcd.yaml").exists();
        let ran = step.run(&mut world, "m1", &drop).await;
        assert!(matches!(ran, Err(StepError::Cluster(_))) && !is_written());

        let outcome = write(&world, "m1", &step.file).unwrap();
        assert!(step.back(&world, "m1", &outcome).await.is_err() && is_written());
        step.pauses_writes = true;
        step.back(&world, "m1", &outcome).await.unwrap();
        assert!(!is_written(), "a single member gets its old file back");
    }
}
