//! Brings back the nodes that have joined after the snapshot.
//!
//! A kubelet registers its Node only when it starts. If a restore takes that Node away, the kubelet
//! stops all its pods and stays outside the cluster until it is restarted.

use etcdha_inventory::restoring::{ObservedKubelet, Registration, Restoring};
use etcdha_model::some_of;
use etcdha_steps::{Action, RestartProgram, Starter, Step, WaitLease};

use super::ClusterRestore;
use crate::commands::apply::clients::api_of;
use crate::commands::apply::newcomers::successor::take_over;

/// Returns the steps that follow the start of the apiservers.
pub(super) fn steps<'a>(
    request: &ClusterRestore,
    kubelets: impl IntoIterator<Item = &'a ObservedKubelet>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for kubelet in kubelets {
        let Registration::Missing(processes) = &kubelet.registration else {
            continue;
        };
        let restart = RestartProgram {
            program: "kubelet".to_owned(),
            starter: Starter::Unit("kubelet".to_owned()),
            old: processes.clone(),
            in_place: true,
        };
        steps.push(Step::new(&kubelet.name, Action::RestartProgram(restart)));
        let mut masters = request.spec.control_planes();
        if let Some(master) = masters.find(|it| it.name == kubelet.name) {
            let api = api_of(&request.spec, master, &master.name);
            let mark = take_over(&api, &kubelet.node, &serde_json::Value::Null);
            let wait = WaitLease {
                api,
                program: "kubelet".to_owned(),
                node: Some(kubelet.node.clone()),
                deadline_seconds: request.wait_seconds,
            };
            steps.push(Step::new(&kubelet.name, Action::WaitLease(wait)));
            steps.push(Step::new(&kubelet.name, Action::MarkMaster(mark)));
        }
    }
    steps
}

/// Returns the Nodes whose kubelets must report before the restore is complete.
pub(super) fn awaited_nodes(observed: &Restoring) -> Vec<String> {
    let declared = observed.kubelets.iter().map(|it| &it.node);
    declared.chain(&observed.later_nodes).cloned().collect()
}

/// Returns what the plan says about these nodes.
pub(super) fn notes(kubelets: &[ObservedKubelet], later_nodes: &[String]) -> Vec<String> {
    let names = |is_wanted: fn(&Registration) -> bool| {
        let wanted = kubelets.iter().filter(|it| is_wanted(&it.registration));
        Some(some_of(wanted.map(|it| it.name.as_str()))).filter(|names| !names.is_empty())
    };
    let missing = names(|it| matches!(it, Registration::Missing(_))).map(|names| {
        format!(
            "The snapshot has no Node for {names}. A restart of the kubelet registers a new one, \
             without the former pods, labels and taints."
        )
    });
    let unknown = names(|it| *it == Registration::Unknown).map(|names| {
        format!(
            "The snapshot has no Node named {names}, and etcdha can't use systemd there. After \
             the restore, restart the kubelet on each such host, for example with: systemctl restart kubelet"
        )
    });
    let undeclared = (!later_nodes.is_empty()).then(|| {
        format!(
            "The snapshot has no Node named {}, which the cluster file lacks too. Add each such host \
             with ssh: and roles: [worker] first, or restart its kubelet after the restore: systemctl \
             restart kubelet",
            later_nodes.join(", ")
        )
    });
    missing
        .into_iter()
        .chain(unknown)
        .chain(undeclared)
        .collect()
}
