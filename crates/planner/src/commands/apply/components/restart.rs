//! Restarts a component of the control plane with another manifest, while the front ends avoid it.

use etcdha_inventory::Inventory;
use etcdha_inventory::control_plane::ELECTED;
use etcdha_inventory::node_setup::ComponentFacts;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{KubernetesVersion, Refusal, RefusalId};
use etcdha_steps::{
    Action, ChangeComponent, ComponentFileCopy, ProveComponent, Serves, Step, WaitComponent,
    WriteFile,
};

use crate::Planning;
use crate::guards::known::require_cluster;
use crate::request::NodesRequest;
use crate::rolling::{Apiserver, Policy, Rolling, Situation, Surroundings};

/// The longest wait for a restarted component, in seconds. The API may be down meanwhile.
const START_TIMEOUT: u64 = 180;

pub(crate) struct ComponentRestart<'a> {
    pub(crate) facts: &'a ComponentFacts,
    /// The IDs of its processes.
    pub(crate) processes: &'a [u32],
    pub(crate) manifest: WriteFile,
    pub(crate) files: Vec<ComponentFileCopy>,
    /// Its new release, in an upgrade. The controller manager then follows anyway.
    pub(crate) release: Option<KubernetesVersion>,
}

pub(crate) fn surroundings(
    request: &Planning<NodesRequest>,
    inventory: &Inventory,
) -> Result<Surroundings, Refusal> {
    Surroundings::of(inventory, request.wait_seconds.min(START_TIMEOUT))
}

/// Begins a plan to which restarts can be added.
pub(crate) fn rolling<'a>(
    request: &Planning<NodesRequest>,
    inventory: &'a Inventory,
    surroundings: &'a Surroundings,
    is_upgrade: bool,
) -> Result<Rolling<'a>, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    let policy = Policy {
        allow_quorum_risk: request.allows_pause,
        is_reviewed: request.is_reviewed,
        is_upgrade,
        ..Policy::default()
    };
    Rolling::new(Situation::new(spec, view, surroundings), policy)
}

pub(crate) fn add(
    rolling: &mut Rolling<'_>,
    request: &Planning<NodesRequest>,
    surroundings: &Surroundings,
    restart: ComponentRestart<'_>,
) -> Result<(), Refusal> {
    let (node, program) = (&restart.facts.node, restart.facts.component.name());
    let apiserver = surroundings
        .apiserver(node)
        .filter(|_| restart.facts.component == Component::Apiserver);
    let elected = ELECTED.iter().find(|elected| elected.name == program);
    let serves = match (apiserver, elected) {
        (Some(apiserver), _) => Serves::Apiserver(Box::new(apiserver.wait.clone())),
        (None, Some(elected)) => Serves::Other(WaitComponent {
            program: program.to_owned(),
            port: elected.port,
            deadline_seconds: request.wait_seconds.min(START_TIMEOUT),
        }),
        (None, None) => {
            let what = format!("the apiserver of {node} can't be asked whether it serves");
            let fix = format!("check its manifest, and the cluster's CA on {node}");
            return Err(Refusal::new(RefusalId::HostUnexpected, what, fix));
        }
    };
    let ready = apiserver.filter(|apiserver| apiserver.is_ready);
    let has_served = apiserver.map_or(!restart.processes.is_empty(), |_| ready.is_some());
    let next = apiserver.and_then(Apiserver::after_restart);
    let next = next.filter(|_| restart.release.is_none());
    let change = Action::ChangeComponent(Box::new(ChangeComponent {
        manifest: restart.manifest,
        files: restart.files,
        serves: has_served.then(|| serves.clone()),
    }));
    let proof = Action::ProveComponent(Box::new(ProveComponent {
        serves,
        old_processes: restart.processes.to_vec(),
        release: restart.release,
    }));
    rolling.drained(ready, |rolling| {
        rolling.leave_service(ready);
        let actions = [change, proof].into_iter().chain(next);
        rolling
            .plan
            .steps
            .extend(actions.map(|action| Step::new(node, action)));
    })
}
