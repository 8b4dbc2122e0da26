//! A voting member restarts with other flags, and only while the others can do without it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster::{Shift, observe_settled};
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
        self.demand_others(world, on).await?;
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
        self.demand_others(world, on).await?;
        restore(world, on, &self.file, outcome)?;
        self.restart(world, on)
    }
}

impl RestartMember {
    async fn demand_others(&self, world: &World, on: &str) -> Result<(), StepError> {
        // Where nobody answers there is no quorum to lose, and the old file may bring it back.
        let Ok(view) = observe_settled(world.access()?).await else {
            return Ok(());
        };
        let standing = view.standing();
        let own = view
            .voters()
            .find(|member| member.info.id == self.id && member.is_healthy());
        // Of fewer than three members the plan has said that writes wait.
        if standing.voters < 3
            || own.is_none_or(|own| view.judge(Shift::Restarts, own, &[]).is_ok())
        {
            return Ok(());
        }
        Err(StepError::Moved {
            what: "the cluster".into(),
            expected: format!("a quorum while {on} restarts"),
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
