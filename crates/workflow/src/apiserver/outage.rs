//! Finds out whether a master's controller manager has just lived through a restart of its apiserver.
//!
//! `rolling/controller_manager.rs` in the planner says why that matters.

use etcdha_host::node::Node;
use etcdha_manifest::kubeadm::component::Component;

/// The two minutes after which a watch forgets its failures, and the minute that its last pause may take.
const MEMORY_SECONDS: u64 = 180;

/// A controller manager that is older than the apiserver by less has started together with it.
const START_SECONDS: u64 = 20;

/// Returns false if the processes can't be seen, or if no manifest would start the controller manager again.
pub(crate) fn had_recent_outage(node: &Node) -> bool {
    let age = |component: Component| {
        let processes = node.processes(component.name()).ok()?;
        processes
            .iter()
            .filter_map(|process| process.age_seconds)
            .min()
    };
    let manifest = Component::ControllerManager.manifest();
    is_recent(age(Component::Apiserver), age(Component::ControllerManager))
        && matches!(node.mode(manifest.as_ref()), Ok(Some(_)))
}

/// The arguments are the ages of the processes in seconds.
fn is_recent(apiserver: Option<u64>, controller_manager: Option<u64>) -> bool {
    apiserver
        .zip(controller_manager)
        .is_some_and(|(apiserver, controller_manager)| {
            apiserver < MEMORY_SECONDS && controller_manager > apiserver + START_SECONDS
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_controller_manager_remembers_a_restart_and_only_for_minutes() {
        assert!(is_recent(Some(30), Some(5000)));
        assert!(!is_recent(Some(600), Some(5000)));
        assert!(!is_recent(Some(30), Some(32)));
        assert!(!is_recent(Some(30), Some(10)));
        assert!(!is_recent(Some(30), None));
    }
}
