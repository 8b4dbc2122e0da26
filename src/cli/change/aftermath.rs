//! Says in a few lines what a run that has failed leaves behind.

use std::path::PathBuf;

use etcdha_engine::NotServing;
use etcdha_model::{NodeName, counted};
use etcdha_steps::{Step, Target};

/// The most kinds of steps that are listed. The receipt has all of them.
const MAX_LINES: usize = 6;

/// The most hosts that one line names.
const MAX_HOSTS: usize = 5;

/// Describes the steps that are still in effect. Steps that do the same share a line.
pub(in crate::cli) fn still_in_effect(steps: &[Step]) -> String {
    let mut groups: Vec<(String, Vec<&Target>)> = Vec::new();
    for step in steps {
        let what = step.action.to_string();
        match groups.iter_mut().find(|(known, _)| *known == what) {
            Some((_, targets)) => targets.push(&step.on),
            None => groups.push((what, vec![&step.on])),
        }
    }
    let mut text = format!("still in effect: {}", counted(steps.len(), "step"));
    let omitted = groups.len().saturating_sub(MAX_LINES);
    if omitted > 0 {
        let hosts = on_hosts(steps.iter().map(|step| &step.on));
        text += &format!("{hosts}; the receipt lists them all, and these are the last");
    }
    for (what, targets) in groups.into_iter().skip(omitted) {
        text += &format!("\n  {what}{}", on_hosts(targets));
    }
    text
}

/// Returns ` on m1, m2`, or nothing if none of the targets is a node.
fn on_hosts<'a>(targets: impl IntoIterator<Item = &'a Target>) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in targets.into_iter().filter_map(Target::node) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    match names.len() {
        0 => String::new(),
        1..=MAX_HOSTS => format!(" on {}", names.join(", ")),
        count => format!(" on {count} hosts"),
    }
}

/// Describes the data with writes of clients that a rollback has taken out of the cluster.
pub(super) fn writes_set_aside(directories: &[(NodeName, PathBuf)]) -> Option<String> {
    if directories.is_empty() {
        return None;
    }
    let mut text = "clients may have written to the restored data; the cluster does not have \
                    those writes, which are kept in"
        .to_owned();
    for (node, path) in directories {
        text += &format!("\n  {} on {node}", path.display());
    }
    Some(text)
}

/// Sums up a rollback that has undone every step. `kept` is what those steps have left in place.
pub(super) fn after_rollback(
    kept: &[&str],
    not_serving: &[NotServing],
    has_lost_writes: bool,
) -> String {
    let is_member_down = not_serving.iter().any(|member| member.served_before);
    if !kept.is_empty() {
        format!("the rest is as before; {}", kept.join(", "))
    } else if has_lost_writes {
        "the data from before the restore is back in place".to_owned()
    } else if is_member_down {
        "apart from that, everything is as before".to_owned()
    } else {
        "everything is as before".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use etcdha_steps::{Action, RemoveDir};

    use super::*;

    fn removal(host: &str, path: &str) -> Step {
        let remove = RemoveDir {
            path: path.into(),
            whole: true,
        };
        Step::new(Target::from(host), Action::RemoveDir(remove))
    }

    #[test]
    fn steps_that_do_the_same_share_a_line() {
        let steps = [
            removal("m1", "/a"),
            removal("all", "/b"),
            removal("m2", "/a"),
        ];
        assert_eq!(
            still_in_effect(&steps),
            "still in effect: 3 steps\n  remove /a on m1, m2\n  remove /b"
        );
    }

    #[test]
    fn a_long_run_takes_a_few_lines() {
        let steps: Vec<_> = (0..80)
            .map(|number| removal(&format!("w{}", number % 8), &format!("/{}", number / 8)))
            .collect();
        let text = still_in_effect(&steps);
        assert!(text.starts_with("still in effect: 80 steps on 8 hosts; the receipt"));
        assert!(text.ends_with("remove /9 on 8 hosts"), "{text}");
        assert_eq!(text.lines().count(), 1 + MAX_LINES);
    }

    #[test]
    fn nothing_is_said_to_be_as_before_if_writes_were_set_aside() {
        assert_eq!(after_rollback(&[], &[], false), "everything is as before");
        assert!(!after_rollback(&[], &[], true).contains("as before"));
    }
}
