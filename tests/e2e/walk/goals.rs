//! What must be in place when a command has exited with 0.
//!
//! Invariant: the goal follows from the command line alone, so it holds alike for a move's command,
//! for one that a message advised, and for one that `resume` has finished.

use anyhow::{Result, ensure};

use super::command::Outcome;
use super::driver::Walk;
use super::hosts::{Name, named_in};
use super::view::View;

impl Walk<'_> {
    /// `before` is the cluster before the first attempt, and `outcome` is that of the last.
    pub(super) fn check_goal(
        &mut self,
        line: &str,
        was_resumed: bool,
        before: &View,
        outcome: &Outcome,
    ) -> Result<()> {
        // A fault in the last steps may have cost the quorum. `status` has to lead out of that.
        let Ok(view) = self.observe() else {
            return Ok(());
        };
        let ran = if was_resumed { "`resume` of " } else { "" };
        ensure!(
            self.is_reached(line, before, &view, outcome),
            "{ran}`{line}` ended with 0, but what it was to do is not in place\n{view}\n{}",
            outcome.text.trim()
        );
        Ok(())
    }

    fn is_reached(&self, line: &str, before: &View, view: &View, outcome: &Outcome) -> bool {
        let words: Vec<_> = line.split(' ').collect();
        let (mut names, voters) = (named_in(line), view.voters());
        // A member that has never started is named by its id.
        let members = before.members.iter();
        let by_id = members.filter(|(_, it)| line.contains(&format!("{:x}", it.id)));
        names.extend(by_id.map(|(name, _)| *name));
        let value_of = |flag| Some(words[words.iter().position(|it| *it == flag)? + 1]);
        let is_cleaned = |name: &Name| !self.hosts.has_manifest(name);
        // A host that could not be reached is left to a later `node clean`, and one that the
        // operator's file does not name, or has another address for, can't be touched.
        let has_left = |name: &Name| {
            let is_postponed = outcome.unwrapped().contains(&format!("node clean {name}"));
            let is_unknown = !self.operator().file().contains(&format!("name: {name}"))
                || outcome
                    .unwrapped()
                    .contains(&format!("address of {name}, so its host is left"));
            !view.members.contains_key(name) && (is_cleaned(name) || is_postponed || is_unknown)
        };
        let id = |view: &View| view.members.get(names[0]).map(|member| member.id);
        match words[..] {
            ["member", ..] if names.is_empty() => true,
            ["member", "add" | "promote", ..] => names.iter().all(|it| voters.contains(it)),
            ["member", "remove", ..] => has_left(&names[0]),
            ["member", "replace", _, "--with", ..] => {
                has_left(&names[0]) && voters.contains(&names[1])
            }
            ["member", "replace", ..] => {
                voters.contains(&names[0])
                    && (id(view) != id(before) || view.serving.contains(&names[0]))
            }
            ["member", "update", ..] => {
                let address = view.members.get(names[0]).map(|it| it.address.to_string());
                address.as_deref() == value_of("--address")
            }
            ["restore" | "recover", ..] => {
                // A restore that was undone and is repeated makes the cluster that was last seen.
                let has_made_it = outcome
                    .text
                    .contains(&format!("etcdha-before-{:x}", view.cluster_id));
                view.cluster_id != before.cluster_id
                    || has_made_it
                    || outcome.text.contains("runs from this snapshot")
            }
            ["node", "clean", ..] => {
                let mut former = names.iter().filter(|it| !view.members.contains_key(*it));
                former.all(is_cleaned)
            }
            _ => true,
        }
    }
}
