//! Plans the last phase for the masters: their programs restart, and must then serve.

use etcdha_inventory::Inventory;
use etcdha_inventory::backup_files::ETCD_MANIFEST;
use etcdha_inventory::control_plane::ELECTED;
use etcdha_inventory::host_files::certificates_dir;
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::Refusal;
use etcdha_steps::{Action, Starter, Step, WaitApi, WaitComponent};

use super::Repair;
use crate::commands::apply::clients::api_of;
use crate::commands::apply::join::{KUBELET_CLIENT_CERTIFICATE, allow_kubelet_access};
use crate::commands::restore::disk::Disk;
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::loss::lost_files::Master;

/// The masters that are out of service restart together, because their members may need each other.
/// Those that serve take turns.
pub(super) fn start(repair: &Repair, inventory: &Inventory) -> Result<Vec<Step>, Refusal> {
    let repaired = repair.request.losses.repaired();
    let (broken, serving): (Vec<_>, Vec<_>) = repaired.partition(|it| it.is_out_of_service());
    let mut steps = Vec::new();
    for master in &broken {
        steps.extend(
            restarts(master, inventory)?
                .into_iter()
                .map(Step::independent),
        );
    }
    steps.extend(broken.iter().flat_map(|master| waits(repair, master)));
    for master in serving {
        steps.extend(restarts(master, inventory)?);
        steps.extend(waits(repair, master));
    }
    Ok(steps)
}

/// A container keeps seeing a directory that was deleted, so it is ended. The kubelet must run for
/// that, and its second restart ends the pause that it makes after a container has failed.
fn restarts(master: &Master, inventory: &Inventory) -> Result<Vec<Step>, Refusal> {
    let name = &master.member.name;
    let disk = Disk::of(inventory, name)?;
    let kubelet = disk.restart_kubelet()?;
    let mut actions = Vec::new();
    let mut programs = master.outdated.clone();
    // An apiserver without its etcd lets the kubelet's requests hang, so that no pod starts for minutes.
    let apiserver = Component::Apiserver.name();
    if master.lacks_etcd_manifest() && master.runs(apiserver) && !programs.contains(&apiserver) {
        programs.push(apiserver);
    }
    for program in &programs {
        let component = Component::ALL.into_iter().find(|it| it.name() == *program);
        let path = match (component, &master.etcd) {
            (Some(component), _) => component.manifest().into(),
            (None, Some(setup)) => {
                ensure_restart_keeps_members(name, setup, &FlagChanges::new())?;
                setup.path.clone()
            }
            (None, None) => ETCD_MANIFEST.into(),
        };
        actions.push(disk.restart(program, Starter::Manifest(path), true)?);
    }
    let first = kubelet.clone().filter(|_| !actions.is_empty());
    let actions = first.into_iter().chain(actions).chain(kubelet);
    Ok(actions.map(|it| Step::new(name, it)).collect())
}

/// Without most of the members no apiserver can become ready, and the result says so.
fn waits(repair: &Repair, master: &Master) -> Vec<Step> {
    let (spec, member) = (&repair.request.spec, &master.member);
    if repair.stays_without_quorum() {
        return Vec::new();
    }
    let deadline_seconds = repair.request.wait_seconds;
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
    let access = is_issued.then(|| {
        allow_kubelet_access(
            &api_of(spec, member, &member.name),
            &certificates_dir(&master.pods),
        )
    });
    let actions = [api].into_iter().chain(access).chain(others);
    actions.map(|it| Step::new(&member.name, it)).collect()
}
