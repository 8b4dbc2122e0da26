//! Applies steps to an inventory instead of a cluster.
//!
//! Commands with several phases use it to plan a later phase before the first one has run. Tests use
//! it to interrupt a command after every step. Every step is listed by name, so that a new one
//! does not compile until somebody has decided what it changes.
//!
//! Facts that belong to one command are not in the inventory. They implement [`CommandFacts`], and
//! follow the same steps beside it.

mod certificates;
mod components;
mod creation;
mod disks;
mod earlier;
mod files;
mod health;
mod joining;
mod kubernetes;
mod members;
mod node_setup;
mod nodes;
mod preparation;
mod rebuilding;
mod restoring;
mod services;
#[cfg(test)]
pub(crate) mod tests;
mod upgrade;
mod wiping;

use etcdha_inventory::{Fact, Inventory};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClusterSpec, EtcdVersion, NodeName};
use etcdha_steps::{Action, JoinPart, RestartMember, SetDrained, Step, Target};
use jiff::Timestamp;

pub(crate) use creation::init_cluster;
pub use earlier::{changes_members, promoted, retired, serving_endpoints};

/// What a member or an apiserver answers between the start of its process and the end of its wait.
const STARTING: &str = "it is starting";

/// Facts that a command collects for itself, and that its steps change.
pub trait CommandFacts {
    /// Gives them the effect of a step that succeeds. The inventory has its own part of that effect
    /// already, and gets what only these facts can tell.
    fn follow(&mut self, step: &Step, inventory: &mut Inventory);
}

impl CommandFacts for () {
    fn follow(&mut self, _: &Step, _: &mut Inventory) {}
}

/// An inventory that follows a plan, with the facts of the plan's command if that has any.
#[derive(Clone, Debug)]
pub struct Simulator<F = ()> {
    pub inventory: Inventory,
    pub facts: F,
    starting: Vec<Starting>,
}

/// A member whose new process does not serve yet.
#[derive(Clone, Debug)]
struct Starting {
    node: Option<NodeName>,
    /// The member as it was before its restart.
    before: MemberView,
    /// The release that its new files start, if that is another one.
    release: Option<EtcdVersion>,
}

impl Simulator {
    pub fn new(inventory: Inventory) -> Self {
        Self::with(inventory, ())
    }
}

impl<F: CommandFacts> Simulator<F> {
    pub fn with(inventory: Inventory, facts: F) -> Self {
        Self {
            inventory,
            facts,
            starting: Vec::new(),
        }
    }

    /// Gives the inventory and the command's facts the effect of a step that succeeds.
    pub fn apply(&mut self, step: &Step) {
        self.change_inventory(step);
        self.facts.follow(step, &mut self.inventory);
    }

    #[expect(
        clippy::match_same_arms,
        clippy::too_many_lines,
        reason = "it lists every step"
    )]
    fn change_inventory(&mut self, step: &Step) {
        let node = node_of(step);
        let (on, inventory) = (node.as_ref(), &mut self.inventory);
        if let Some(name) = on {
            health::apply(inventory, name, &step.action);
        }
        match &step.action {
            Action::WriteFile(file) if step.on == Target::Operator => {
                files::write_cluster_file(inventory, file);
                disks::write(inventory, &step.on, &file.path, file.contents.as_bytes());
            }
            Action::WriteFile(file) => {
                if let Some(host) = on.and_then(|name| inventory.host_mut(name)) {
                    files::write(host, file);
                    services::balance(host, file);
                }
                disks::write(inventory, &step.on, &file.path, file.contents.as_bytes());
            }
            Action::PutFiles(put) => disks::put(inventory, &step.on, put),
            Action::RemoveFile(file) => disks::remove(inventory, &step.on, &file.path),
            Action::KubeadmWrite(write) => disks::write_by_kubeadm(inventory, &step.on, write),
            Action::RestoreDataDir(restore) => rebuilding::restore_data(inventory, on, restore),
            Action::KubeadmInit(init) => rebuilding::init(inventory, on, init),
            Action::AddLearner(add) => members::add_learner(inventory, &add.member),
            Action::WaitStarted(_) => {
                let host = on.and_then(|name| inventory.host_mut(name));
                if let Some(host) = host.filter(|host| host.process.known().is_none()) {
                    host.process = Fact::Known(files::next_process(host));
                }
            }
            Action::WaitCaughtUp(wait) => members::join(inventory, &wait.member, true),
            Action::Promote(promote) => members::join(inventory, &promote.member, false),
            Action::RemoveMember(remove) => members::remove(inventory, remove),
            Action::RetireMember(retire) => {
                joining::retire(inventory, on);
                members::retire(inventory, retire);
            }
            Action::MoveLeader(transfer) => {
                if let Some(view) = inventory.etcd.known_mut() {
                    members::move_leader(view, transfer);
                }
            }
            Action::Compact(compact) => members::compact(inventory, compact.revision),
            Action::Defragment(defragment) => members::defragment(inventory, defragment.id),
            Action::Disarm(disarm) => members::disarm(inventory, &disarm.kinds),
            Action::EnableDowngrade(downgrade) => {
                members::enable_downgrade(inventory, &downgrade.release);
            }
            Action::RestartMember(restart) => self.restart(node, restart),
            Action::WaitRestarted(_)
            | Action::WaitPublished(_)
            | Action::WaitTls(_)
            | Action::WaitApiserver(_)
            | Action::VerifyMembers(_) => self.settle(),
            Action::RepointApiserver(repoint) => joining::repoint(inventory, on, repoint),
            Action::SetDrained(drain) => self.set_drained(on, drain),
            Action::UpdateKubeadmConfig(update) => {
                kubernetes::update_kubeadm_config(inventory, update);
            }
            Action::SetKubeadmState(_) => {
                if let Some(view) = inventory.kubernetes.known_mut() {
                    view.kubeadm_state = None;
                }
            }
            Action::CopyFromMaster(copy) => disks::copy(inventory, &step.on, copy),
            Action::KubeadmJoin(join) if join.part == JoinPart::Node => {}
            Action::KubeadmJoin(_) => joining::start_apiserver(inventory, on),
            Action::SetService(set) => rebuilding::set_running(inventory, on, set.runs),
            // These change only the facts about certificates and keys.
            Action::MakeCa(_)
            | Action::MakeLeaves(_)
            | Action::InstallCa(_)
            | Action::StoreCa(_)
            | Action::RecordRotation(_)
            | Action::InstallKey(_)
            | Action::ReplaceCertificates(_) => {}
            // These change only the facts of a restore.
            Action::StageData(_)
            | Action::StopPod(_)
            | Action::StartPod(_)
            | Action::StopService(_)
            | Action::StartService(_)
            | Action::SwapData(_)
            | Action::ProveRestored(_) => {}
            // These change only the facts about the nodes.
            Action::EditKubeProxy(_)
            | Action::ApplyAddon(_)
            | Action::RecordRemoval(_)
            | Action::SetServer(_)
            | Action::PublishFrontend(_)
            | Action::SetConfigMapServer(_)
            | Action::MarkMaster(_)
            | Action::KubeadmReset(_)
            | Action::KubeadmUpgrade(_)
            | Action::DrainNode(_)
            | Action::UncordonNode(_)
            | Action::WaitKubelet(_)
            | Action::LeaveService(_)
            | Action::DeleteNode(_)
            | Action::RestoreLabels(_)
            | Action::RestoreKeys(_)
            | Action::RestoreObjects(_)
            | Action::DeleteTokens(_) => {}
            // These matter only on a host that is being reset.
            Action::RemoveDir(_)
            | Action::CleanFrontend(_)
            | Action::KeepDirectory(_)
            | Action::DeleteSecrets(_) => {}
            // These change only the setup of the nodes.
            Action::RecordSettings(_)
            | Action::ChangeComponent(_)
            | Action::ProveComponent(_)
            | Action::EncryptSecrets(_)
            | Action::AddRetiredKeys(_)
            | Action::DropRetiredKeys(_)
            | Action::RewriteEncrypted(_)
            | Action::SpreadDns(_)
            | Action::CopySecret(_)
            | Action::InstallProgram(_)
            | Action::InstallFiles(_)
            | Action::InstallRelease(_)
            | Action::EnableUnit(_)
            | Action::ImportImages(_)
            | Action::FirstSnapshot(_)
            | Action::FirstSegment(_)
            | Action::ChangeKernel(_)
            | Action::InstallService(_)
            | Action::ReloadService(_) => {}
            // These change only what `health` has applied above, and the facts of commands.
            Action::RestartProgram(_)
            | Action::BootstrapKubelet(_)
            | Action::ResumeProgram(_)
            | Action::ReviveService(_)
            | Action::GiveFiles(_) => {}
            // These only wait or check.
            Action::WaitFrontend(_)
            | Action::WaitStopped(_)
            | Action::WaitPeerPort(_)
            | Action::VerifyNoWrites(_)
            | Action::WaitRestored(_)
            | Action::WaitTried(_)
            | Action::ProveWriteThrough(_)
            | Action::WaitApi(_)
            | Action::VerifyOneOwner(_)
            | Action::WaitComponent(_)
            | Action::WaitClusterVersion(_)
            | Action::WaitLease(_)
            | Action::VerifyServed(_)
            | Action::WaitTokens(_)
            | Action::VerifyKeys(_)
            | Action::VerifyTrust(_) => {}
            // No later phase is planned from what these change.
            Action::PlaceCertificates(_)
            | Action::MakeRequests(_)
            | Action::SignRequest(_)
            | Action::WriteCrl(_)
            | Action::CopyCrl(_)
            | Action::SetKernel(_)
            | Action::PrepareDataDir(_)
            | Action::AddUser(_)
            | Action::UpdateMember(_)
            | Action::RemoveSnapshot(_)
            | Action::RemoveSegments(_)
            | Action::RemoveUpload(_)
            | Action::ReplaceAddress(_)
            | Action::AllowKubeletAccess(_)
            | Action::FetchRelease(_)
            | Action::RemoveSparePrograms(_)
            | Action::RestartKubelet(_)
            | Action::ReleaseLeadership(_)
            | Action::PullImage(_)
            | Action::JoinWithToken(_)
            | Action::RefillTokens(_)
            | Action::RetireCas(_)
            | Action::RestartOlderPods(_)
            | Action::DeleteRecords(_)
            | Action::ForceRaftSnapshot(_)
            | Action::SetClusterInfoCa(_) => {}
        }
    }

    /// Lets time pass: whatever was restarted comes back, also if no run waits for it any more.
    pub fn settle(&mut self) {
        for starting in std::mem::take(&mut self.starting) {
            let host = starting.node.and_then(|name| self.inventory.host(&name));
            let start = host.map(files::start_of).unwrap_or_default();
            members::start(
                &mut self.inventory,
                &starting.before,
                start,
                starting.release.as_ref(),
            );
        }
        for row in self.inventory.apiservers.known_mut().into_iter().flatten() {
            if row.ready.as_ref().is_err_and(|why| why == STARTING) {
                row.ready = Ok(());
            }
        }
    }

    fn restart(&mut self, node: Option<NodeName>, restart: &RestartMember) {
        let listed = self
            .inventory
            .etcd
            .known()
            .and_then(|view| view.member(restart.id));
        let was_down = listed.is_some_and(|member| member.status.is_err());
        let mut release = None;
        if let Some(host) = node.as_ref().and_then(|name| self.inventory.host_mut(name)) {
            for file in std::iter::once(&restart.file).chain(&restart.more_files) {
                files::write(host, file);
            }
            host.process = Fact::Known(files::next_process(host));
            release = host
                .installed_release()
                .filter(|_| restart.old_release.is_some() || was_down);
        }
        if restart.apiserver.is_some() || restart.with_kubelet {
            for row in self.inventory.apiservers.known_mut().into_iter().flatten() {
                if node.as_ref().is_some_and(|name| name.as_str() == row.node) {
                    row.ready = Err(STARTING.to_owned());
                }
            }
        }
        if let Some(before) = members::stop(&mut self.inventory, restart.id) {
            self.starting.push(Starting {
                node,
                before,
                release,
            });
        }
    }

    fn set_drained(&mut self, node: Option<&NodeName>, drain: &SetDrained) {
        let host = node.and_then(|name| self.inventory.host_mut(name));
        if let Some(drains) = host.and_then(|host| host.drains.known_mut()) {
            drains.retain(|server| *server != drain.server);
            drains.extend(drain.is_drained.then_some(drain.server));
        }
    }
}

/// Returns the node on which a step runs.
fn node_of(step: &Step) -> Option<NodeName> {
    step.on.node()?.parse().ok()
}

/// Returns the member list as it will be after these steps.
pub(crate) fn members_after(spec: &ClusterSpec, view: &ClusterView, steps: &[Step]) -> ClusterView {
    let mut inventory = Inventory::new(Some(spec.clone()), Timestamp::UNIX_EPOCH);
    inventory.etcd = Fact::Known(view.clone());
    let after = predict(inventory, steps);
    after.etcd.known().unwrap_or(view).clone()
}

/// Returns the inventory as it will be after these steps.
pub fn predict(inventory: Inventory, steps: &[Step]) -> Inventory {
    predict_with(inventory, (), steps).0
}

/// Returns the inventory and a command's facts as they will be after these steps.
pub fn predict_with<F: CommandFacts>(
    inventory: Inventory,
    facts: F,
    steps: &[Step],
) -> (Inventory, F) {
    let mut simulator = Simulator::with(inventory, facts);
    steps.iter().for_each(|step| simulator.apply(step));
    (simulator.inventory, simulator.facts)
}
