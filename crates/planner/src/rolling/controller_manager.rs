//! Restarts a controller manager whose apiserver is interrupted twice in a short time.
//!
//! A leading controller manager keeps its Lease through a short outage of its own apiserver, while its
//! watches try again at growing intervals. Those start from the beginning only after two quiet minutes.
//! So after a second outage they wait for up to a minute, it misses the kubelets' heartbeats, and it marks
//! all Nodes and their pods as not ready. A new process has no such history.

use etcdha_manifest::kubeadm::component::Component;
use etcdha_steps::{Action, RestartProgram, Starter};

/// Returns the action that follows the second restart of a master's apiserver, once that serves.
pub(crate) fn restart() -> Action {
    Action::RestartProgram(RestartProgram {
        program: Component::ControllerManager.name().to_owned(),
        starter: Starter::Manifest(Component::ControllerManager.manifest().into()),
        old: Vec::new(),
        in_place: false,
    })
}
