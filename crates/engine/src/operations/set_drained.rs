//! Runs the step [`SetDrained`].

use etcdha_host::node::Node;
use etcdha_host::{files, stat};
use etcdha_model::Drains;
use etcdha_steps::{Outcome, SetDrained, verb};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for SetDrained {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if !self.is_drained {
            return undrain(self, node);
        }
        let list = node.read(&self.list)?.unwrap_or_default();
        let list = Drains::parse(&String::from_utf8_lossy(&list));
        if !stat::exists(node.path(&self.config))? || list.is_ok_and(|it| it.contains(self.server))
        {
            return Ok(Outcome::Unchanged);
        }
        files::ensure_dir(node.path(Self::MARKS), 0o755)?;
        files::write_atomic(
            node.path(Self::MARKS).join(self.server.to_string()),
            b"",
            0o644,
        )?;
        call(self, node, true)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        undrain(self, context.node(on)?).map(drop)
    }
}

fn undrain(step: &SetDrained, node: &Node) -> Result<Outcome, StepError> {
    let mark = node.path(SetDrained::MARKS).join(step.server.to_string());
    if !stat::exists(&mark)? {
        return Ok(Outcome::Unchanged);
    }
    call(step, node, false)?;
    files::remove(mark)?;
    Ok(Outcome::Plain)
}

fn call(step: &SetDrained, node: &Node, is_drained: bool) -> Result<(), StepError> {
    let config = format!("--config={}", step.config.display());
    tool::frontend(node, &[verb(is_drained), &step.server.to_string(), &config])
}
