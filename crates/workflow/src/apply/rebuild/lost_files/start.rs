//! Plans the last phase for the masters: their programs restart, and must then serve.

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::control_plane::ELECTED;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_plan::{Action, RestartProgram, Starter, Step, WaitApi, WaitComponent};
use etcdha_planner::commands::apply::clients::api_of;
use etcdha_planner::guards::next_start::ensure_restart_keeps_members;
use etcdha_planner::loss::lost_files::Master;

use super::Repair;
use crate::ObserveError;
use crate::apply::rebuild::nodes::{KUBELET_CLIENT_CERTIFICATE, allow_kubelet_access};
use crate::snapshot::files::ETCD_MANIFEST;

/// The masters that are out of service restart together, because their members may need each other.
/// Those that serve take turns.
pub(super) fn start(repair: &Repair) -> Result<Vec<Step>, ObserveError> {
    let repaired = repair.losses.repaired();
    let (broken, serving): (Vec<_>, Vec<_>) = repaired.partition(|it| it.is_out_of_service());
    let mut steps = Vec::new();
    for master in &broken {
        steps.extend(restarts(repair, master)?.into_iter().map(Step::independent));
    }
    steps.extend(broken.iter().flat_map(|master| waits(repair, master)));
    for master in serving {
        steps.extend(restarts(repair, master)?);
        steps.extend(waits(repair, master));
    }
    Ok(steps)
}

/// A container keeps seeing a directory that was deleted, so it is ended. The kubelet must run for
/// that, and its second restart ends the pause that it makes after a container has failed.
fn restarts(repair: &Repair, master: &Master) -> Result<Vec<Step>, ObserveError> {
    let node = repair.request.spec.node(&master.member);
    let kubelet = restart(&node, "kubelet", Starter::Unit("kubelet".to_owned()), true)?;
    let mut actions = Vec::new();
    for program in &master.outdated {
        let component = Component::ALL.into_iter().find(|it| it.name() == *program);
        let path = match (component, &master.etcd) {
            (Some(component), _) => component.manifest().into(),
            (None, Some(setup)) => {
                ensure_restart_keeps_members(&node.name, setup, &FlagChanges::new())?;
                setup.path.clone()
            }
            (None, None) => ETCD_MANIFEST.into(),
        };
        actions.push(restart(&node, program, Starter::Manifest(path), true)?);
    }
    let first = (!actions.is_empty()).then(|| kubelet.clone());
    let actions = first.into_iter().chain(actions).chain([kubelet]);
    Ok(actions.map(|it| Step::new(&node.name, it)).collect())
}

/// Returns the step that ends the processes which a program has now.
pub(in crate::apply::rebuild) fn restart(
    node: &Node,
    program: &str,
    starter: Starter,
    in_place: bool,
) -> Result<Action, FileError> {
    let processes = node.processes(program)?;
    Ok(Action::RestartProgram(RestartProgram {
        program: program.to_owned(),
        starter,
        old: processes.iter().map(|it| (it.pid, it.started)).collect(),
        in_place,
    }))
}

/// Without most of the members no apiserver can become ready, and the result says so.
fn waits(repair: &Repair, master: &Master) -> Vec<Step> {
    let (spec, member) = (&repair.request.spec, &master.member);
    if repair.stays_without_quorum() {
        return Vec::new();
    }
    let deadline_seconds = repair.request.add.wait_seconds;
    let api = Action::WaitApi(WaitApi {
        api: api_of(spec, member, &member.name),
        deadline_seconds,
    });
    let others = ELECTED.map(|component| {
        Action::WaitComponent(WaitComponent {
            program: component.name.to_owned(),
            port: component.port,
            deadline_seconds,
        })
    });
    // Without the manifest, nothing says whether the certificate is lost too.
    let is_issued = master.pods.is_empty()
        || master
            .lost_files
            .iter()
            .any(|it| it.ends_with(KUBELET_CLIENT_CERTIFICATE));
    let access =
        is_issued.then(|| allow_kubelet_access(&api_of(spec, member, &member.name), &master.pods));
    let actions = [api].into_iter().chain(access).chain(others);
    actions.map(|it| Step::new(&member.name, it)).collect()
}
