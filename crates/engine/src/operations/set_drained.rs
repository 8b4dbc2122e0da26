//! Runs the step [`SetDrained`].

use std::path::Path;
use std::time::Duration;

use etcdha_host::node::Node;
use etcdha_host::{files, stat, systemd};
use etcdha_manifest::frontend::{proxy_config_path, proxy_unit_name, with_drained};
use etcdha_manifest::proxy_pod::ProxyProgram;
use etcdha_model::Drains;
use etcdha_steps::{Outcome, SetDrained, verb};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

/// Time for a front end to notice that the apiserver of the previous turn is ready again. If that is
/// its only other one, it refuses to drain until then.
const NOTICE_SECONDS: u64 = 3;

impl Operation for SetDrained {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if !self.is_drained {
            return undrain(self, node).await;
        }
        let has_front_end = !self.is_proxy_only && stat::exists(node.path(&self.config))?;
        let drains_front_end = has_front_end && is_listed(self, node)? != Some(true);
        if !drains_front_end && !self.is_proxy_only {
            return Ok(Outcome::Unchanged);
        }
        files::ensure_dir(node.path(Self::MARKS), 0o755)?;
        files::write_atomic(
            node.path(Self::MARKS).join(self.server.to_string()),
            b"",
            0o644,
        )?;
        set_in_proxies(self, node, true).await?;
        if drains_front_end {
            let drain = async || call(self, node, true);
            let poll = Poll::for_seconds(NOTICE_SECONDS, Duration::from_millis(200));
            poll.retry(|_| true, drain).await?;
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        undrain(self, context.node(on)?).await.map(drop)
    }
}

async fn undrain(step: &SetDrained, node: &Node) -> Result<Outcome, StepError> {
    let mark = node.path(SetDrained::MARKS).join(step.server.to_string());
    if !stat::exists(&mark)? {
        return Ok(Outcome::Unchanged);
    }
    set_in_proxies(step, node, false).await?;
    if !step.is_proxy_only && is_listed(step, node)? != Some(false) {
        call(step, node, false)?;
    }
    files::remove(mark)?;
    Ok(Outcome::Plain)
}

/// Returns whether the front end has drained the apiserver, unless its list is damaged.
fn is_listed(step: &SetDrained, node: &Node) -> Result<Option<bool>, StepError> {
    let Some(list) = node.read(&step.list)? else {
        return Ok(Some(false));
    };
    let list = Drains::parse(&String::from_utf8_lossy(&list));
    Ok(list.ok().map(|it| it.contains(step.server)))
}

async fn set_in_proxies(step: &SetDrained, node: &Node, is_drained: bool) -> Result<(), StepError> {
    for program in [ProxyProgram::Haproxy, ProxyProgram::Nginx] {
        let path = proxy_config_path(program);
        let config = node.read(&path)?.unwrap_or_default();
        let config = String::from_utf8_lossy(&config);
        if let Some(config) = with_drained(program, &config, step.server, is_drained) {
            files::write_atomic(node.path(path), config.as_bytes(), 0o600)?;
            reload(node, &proxy_unit_name(program)).await?;
        }
    }
    Ok(())
}

fn call(step: &SetDrained, node: &Node, is_drained: bool) -> Result<(), StepError> {
    let config = format!("--config={}", step.config.display());
    tool::frontend(node, &[verb(is_drained), &step.server.to_string(), &config])
}

/// Reloads a proxy that runs, and waits for the worker process that has the new configuration.
async fn reload(node: &Node, unit: &str) -> Result<(), StepError> {
    if !systemd::is_active(&node.host, unit)? {
        return Ok(());
    }
    let main = systemd::property(&node.host, unit, "MainPID")?.concat();
    let workers = || -> Result<Vec<String>, StepError> {
        let list = node.read(Path::new(&format!("/proc/{main}/task/{main}/children")))?;
        let list = String::from_utf8_lossy(&list.unwrap_or_default()).into_owned();
        Ok(list.split_whitespace().map(str::to_owned).collect())
    };
    let before = workers()?;
    systemd::systemctl(&node.host, &["reload", unit])?;
    let has_reloaded = async || {
        // Not every kernel lists the children of a process.
        let is_done = before.is_empty() || workers()?.iter().any(|it| !before.contains(it));
        Ok(is_done.ok_or_else(|| "it has started no new worker".to_owned()))
    };
    // The old workers take connections until shortly after that.
    let poll = Poll::for_seconds(20, Duration::from_millis(100)).steady(3);
    poll.until(&format!("the reload of {unit}"), has_reloaded)
        .await
}
