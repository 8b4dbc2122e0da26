//! Moves the restart of kube-proxy into the time that etcd makes a growing cluster wait.
//!
//! etcd accepts a further member only when the previous one has been connected for 5 s. The old pods of
//! kube-proxy keep working until then, because the first master's apiserver does. Their ConfigMap
//! changes before the new nodes join, so only the pods of the other nodes have to restart.
//!
//! The ConfigMap records that the restart is due, so the next run makes up for one that is killed.

use etcdha_inventory::nodes::ClusterNodes;
use etcdha_model::ClusterSpec;
use etcdha_steps::{Action, Plan, ProxyRestart, Step};

use super::clients;
use crate::commands::add::two_voters_note;

/// Returns the restart that the phase for the clients would make, unless more than the server changes.
pub(super) fn due(spec: &ClusterSpec, facts: &ClusterNodes) -> Option<Step> {
    let mut steps = clients::plan(spec, facts).steps;
    let mut step = steps.remove(position(&steps)?);
    if let Action::SetConfigMapServer(set) = &mut step.action {
        let joining = facts.nodes.iter().filter(|node| !node.has_joined());
        set.restart = ProxyRestart::Except(joining.map(|it| it.node_name().to_owned()).collect());
        set.from = set.to.clone();
    }
    Some(step)
}

/// Takes that restart out of the phase for the clients.
pub(super) fn postpone(steps: &mut Vec<Step>) {
    let Some(index) = position(steps) else {
        return;
    };
    match &mut steps[index].action {
        Action::SetConfigMapServer(set) if set.from != set.to => set.restart = ProxyRestart::Later,
        _ => drop(steps.remove(index)),
    }
}

/// An edit of the DaemonSet pauses its rollout until the restart, which therefore can't wait.
fn position(steps: &[Step]) -> Option<usize> {
    let mut actions = steps.iter().map(|step| &step.action);
    if actions
        .clone()
        .any(|it| matches!(it, Action::EditKubeProxy(_)))
    {
        return None;
    }
    actions.position(|it| matches!(it, Action::SetConfigMapServer(set) if set.is_kube_proxy()))
}

/// Puts the restart before the wait of an addition, or first if that has none.
pub fn add_to(addition: &mut Plan, restart: &Step) {
    let is_wait =
        |step: &Step| matches!(&step.action, Action::WaitCaughtUp(it) if it.settle_seconds > 0);
    let mut restart = restart.clone();
    let index = addition.steps.iter().position(is_wait);
    restart.voters = index.and_then(|index| addition.steps[index].voters);
    // This note has the numbers of steps.
    let old = two_voters_note(&addition.steps, 0);
    addition.steps.insert(index.unwrap_or_default(), restart);
    let note = addition
        .notes
        .iter_mut()
        .find(|it| Some(&**it) == old.as_ref());
    if let Some((note, new)) = note.zip(two_voters_note(&addition.steps, 0)) {
        *note = new;
    }
}
