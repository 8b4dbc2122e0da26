//! What must hold after every move.
//!
//! - The cluster has a quorum and accepts writes.
//! - Every member that serves has every acknowledged write, and no read was stale (`clients`).
//! - Only a host that was switched off runs a second cluster.
//! - `status` exits with 0 only if every member votes and serves, and no second cluster does.
//!
//! `command` checks what holds for each run, and `goals` what a successful one has done.
//!
//! Invariant: nothing here depends on speed. What must become true has [`TIMEOUT`] for it.

use anyhow::{Result, ensure};
use etcdha_testbed::wait;

use super::driver::Walk;
use super::hosts::NAMES;
use super::view::View;
use crate::support::TIMEOUT;

impl Walk<'_> {
    pub(super) fn check_invariants(&mut self) -> Result<()> {
        let view = wait::until("a quorum", TIMEOUT, || self.observe())?;
        let out_of_touch = &mut self.hosts.out_of_touch;
        ensure!(
            view.strays.iter().all(|name| out_of_touch.contains(name)),
            "a host that was never away runs a second cluster\n{view}"
        );
        out_of_touch.retain(|name| !view.serving.contains(name));
        let verified = self.clients.verify(self.hosts, &view);
        let writes = self.runtime.block_on(verified)?;
        self.transcript
            .event(format!("  {view}; {writes} writes verified"));
        Ok(())
    }

    /// Checks a `status` that has exited with 0; `before` was observed just before it. Returns
    /// false if there is a second cluster that it could not see with this operator's file.
    pub(super) fn check_content_status(&mut self, before: Option<&View>) -> Result<bool> {
        if let Some(view) = before.filter(|view| !view.strays.is_empty()) {
            let is_outdated = self.operator().file() != self.correct_file(&NAMES);
            ensure!(is_outdated, "`status` exits with 0, but: {view}");
            return Ok(false);
        }
        let what = "every member to serve, as `status` has said";
        wait::until(what, TIMEOUT, || {
            let view = self.observe()?;
            ensure!(view.serving.len() == view.members.len(), "{view}");
            Ok(true)
        })
    }
}
