//! Everything that etcdha can change, and every wait: one file a step.
//!
//! A step's type is its order, which is printed, saved in receipts and sent to hosts. [`Work`] says how it is done and taken
//! back. To add one, write its file and name it in the list below.

mod add_learner;
mod change_kernel;
mod copy_crl;
mod expectation;
mod give_files;
mod install_ca;
mod issuing;
mod kept;
mod make_ca;
mod make_leaves;
mod make_requests;
mod member_list;
mod move_leader;
mod pairs_back;
mod place_certificates;
mod prepare_data_dir;
mod promote;
mod prove_restored;
mod prove_write_through;
mod remove_dir;
mod remove_file;
mod remove_member;
mod remove_snapshot;
mod remove_upload;
mod repoint_apiserver;
mod restart_member;
pub(super) mod restore_data_dir;
mod restore_mark;
mod retire_member;
mod set_kernel;
mod set_service;
mod sign_request;
mod stage_data;
mod start_pod;
mod start_service;
mod stop_pod;
mod stop_service;
mod swap_data;
mod update_kubeadm_config;
mod update_member;
mod verify_members;
mod wait_apiserver;
mod wait_caught_up;
mod wait_published;
mod wait_restored;
mod wait_started;
mod wait_stopped;
mod wait_tried;
mod words;
mod write_crl;
mod write_file;

#[cfg(test)]
mod certificate_tests;

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::engine::Progress;
use super::step::{Outcome, StepError, Undo};
use super::world::World;

pub(super) use expectation::sha256;

pub use add_learner::AddLearner;
pub use change_kernel::ChangeKernel;
pub use copy_crl::CopyCrl;
pub use expectation::FileExpectation;
pub use give_files::GiveFiles;
pub use install_ca::{CaTarget, InstallCa};
pub use make_ca::CaIssue;
pub use make_leaves::{LeafIssue, LeafOrder, MakeLeaves};
pub use make_requests::{MakeRequests, RequestIssue};
pub use member_list::JoinTarget;
pub use move_leader::MoveLeader;
pub use place_certificates::{PlaceCertificates, ReadyPair};
pub use prepare_data_dir::PrepareDataDir;
pub use promote::Promote;
pub use prove_restored::ProveRestored;
pub use prove_write_through::ProveWriteThrough;
pub use remove_dir::RemoveDir;
pub use remove_file::RemoveFile;
pub use remove_member::RemoveMember;
pub use remove_snapshot::RemoveSnapshot;
pub use remove_upload::RemoveUpload;
pub use repoint_apiserver::Repoint;
pub use restart_member::RestartMember;
pub use restore_data_dir::{EmptyDir, FoundingPeer, OwnerIds, PlaceToBe, RestoreDataDir};
pub use restore_mark::{MARK, RestoreMark, SET_ASIDE};
pub use retire_member::{REMOVED, RetireMember, Starter};
pub use set_kernel::SetKernel;
pub use set_service::SetService;
pub use sign_request::{RequestSign, SignOrder};
pub use stage_data::StageData;
pub use start_pod::StartPod;
pub use start_service::StartService;
pub use stop_pod::StopPod;
pub use stop_service::StopService;
pub use swap_data::{DataSwap, SwapPlaces};
pub use update_kubeadm_config::UpdateKubeadmConfig;
pub use update_member::UpdateMember;
pub use verify_members::VerifyMembers;
pub use wait_apiserver::WaitApiserver;
pub use wait_caught_up::WaitCaughtUp;
pub use wait_published::WaitPublished;
pub use wait_restored::{RestoredCluster, RestoredMember, WaitRestored};
pub use wait_started::WaitStarted;
pub use wait_stopped::WaitStopped;
pub use wait_tried::WaitTried;
pub use write_crl::{CrlOrder, CrlWrite};
pub use write_file::WriteFile;

/// What a step does. Its `Display` is its line in a plan, short enough for 100 columns.
trait Work: fmt::Display {
    /// How far it can be taken back.
    fn undo(&self) -> Undo;

    /// Nodes that it changes something on, where that is not only the step's own.
    fn nodes(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Files that its record names, if there may be many.
    fn written(&self) -> Vec<&Path> {
        Vec::new()
    }

    /// The data directory that it makes of a snapshot: a host with etcdha on it does that itself.
    fn made_data(&self) -> Option<&RestoreDataDir> {
        None
    }

    /// Does it. Harmless where it was done before: a killed run may have done its work without recording it.
    async fn run(
        &self,
        world: &mut World,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError>;

    /// Takes it back; harmless where there is nothing to take back.
    async fn back(&self, _world: &World, _on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        Ok(())
    }
}

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident($order:ty),)*) => {
        /// One kind of change or wait. Paths are those on the node, below its root.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "kind", rename_all = "kebab-case")]
        pub enum Action {
            $($(#[$doc])* $name($order),)*
        }

        impl fmt::Display for Action {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$name(order) => order.fmt(f),)*
                }
            }
        }

        impl Action {
            /// How far this action can be taken back.
            pub fn undo(&self) -> Undo {
                match self {
                    $(Self::$name(order) => order.undo(),)*
                }
            }

            pub(super) fn nodes(&self) -> Vec<&str> {
                match self {
                    $(Self::$name(order) => order.nodes(),)*
                }
            }

            pub(super) fn written(&self) -> Vec<&Path> {
                match self {
                    $(Self::$name(order) => order.written(),)*
                }
            }

            pub(super) fn made_data(&self) -> Option<&RestoreDataDir> {
                match self {
                    $(Self::$name(order) => order.made_data(),)*
                }
            }

            pub(super) async fn run(
                &self,
                world: &mut World,
                on: &str,
                progress: &dyn Fn(Progress),
            ) -> Result<Outcome, StepError> {
                match self {
                    $(Self::$name(order) => order.run(world, on, progress).await,)*
                }
            }

            pub(super) async fn back(
                &self,
                world: &World,
                on: &str,
                outcome: &Outcome,
            ) -> Result<(), StepError> {
                match self {
                    $(Self::$name(order) => order.back(world, on, outcome).await,)*
                }
            }
        }
    };
}

// The names are in receipts: one that was released stays.
actions! {
    /// Creates the CA.
    MakeCa(CaIssue),
    /// Issues certificates, all in parallel.
    MakeLeaves(MakeLeaves),
    /// Puts the CA's certificate beside the nodes' own.
    InstallCa(InstallCa),
    /// Writes certificates and keys that were made elsewhere.
    PlaceCertificates(PlaceCertificates),
    /// Makes signing requests, with keys where there are none.
    MakeRequests(MakeRequests),
    /// Signs a request with the CA.
    SignRequest(RequestSign),
    /// Makes the CA's next revocation list.
    WriteCrl(CrlWrite),
    /// Copies a revocation list, DER, to a PEM file.
    CopyCrl(CopyCrl),
    /// Writes a file that holds no secret.
    WriteFile(WriteFile),
    /// Takes a file away.
    RemoveFile(RemoveFile),
    /// Takes a directory away.
    RemoveDir(RemoveDir),
    /// Makes the kernel of this very host balance the apiservers, or nothing.
    SetKernel(SetKernel),
    /// Changes a host's kernel until its next start.
    ChangeKernel(ChangeKernel),
    /// Creates the data directory of a member that is about to join.
    PrepareDataDir(PrepareDataDir),
    /// Makes a member's data directory of a snapshot.
    RestoreDataDir(Box<RestoreDataDir>),
    /// Makes a member's new data beside the old.
    StageData(Box<StageData>),
    /// Sets a static pod's manifest aside.
    StopPod(StopPod),
    /// Starts or stops the member's service.
    SetService(SetService),
    /// Tells a person to stop the member's service, where etcdha can't or is not to.
    StopService(StopService),
    /// Waits until apiservers or members have ended.
    WaitStopped(WaitStopped),
    /// Moves a member's old data aside and the new data into its place.
    SwapData(Box<DataSwap>),
    /// Puts a static pod's manifest back.
    StartPod(StartPod),
    /// Waits until all members of a restored cluster serve.
    WaitRestored(WaitRestored),
    /// Proves that they hold what the snapshot holds.
    ProveRestored(ProveRestored),
    /// Lets the user that runs etcd read its keys and own its data.
    GiveFiles(GiveFiles),
    /// Tells a person to start the member's service, where etcdha can't or is not to.
    StartService(StartService),
    /// Waits until somebody has started the service: it tries to join, and has made its directory.
    WaitTried(WaitTried),
    /// Adds a member that doesn't vote.
    AddLearner(AddLearner),
    /// Waits until the new member has started.
    WaitStarted(WaitStarted),
    /// Waits until the learner has caught up with the leader.
    WaitCaughtUp(WaitCaughtUp),
    /// Gives the learner its vote.
    Promote(Promote),
    /// Gives leadership to another member.
    MoveLeader(MoveLeader),
    /// Restarts a voting member with other flags.
    RestartMember(Box<RestartMember>),
    /// Tells kubeadm where an external etcd is.
    UpdateKubeadmConfig(UpdateKubeadmConfig),
    /// Waits until a member serves at its new address.
    WaitPublished(WaitPublished),
    /// Tells the members a member's new address.
    UpdateMember(UpdateMember),
    /// Removes a member from the cluster.
    RemoveMember(RemoveMember),
    /// Stops a removed member, and sets its files aside.
    RetireMember(RetireMember),
    /// Proves that all members answer linearizable reads and hold the same data.
    VerifyMembers(VerifyMembers),
    /// Removes a stored snapshot.
    RemoveSnapshot(RemoveSnapshot),
    /// Removes what a killed upload of a snapshot left.
    RemoveUpload(RemoveUpload),
    /// Gives a kube-apiserver another manifest.
    RepointApiserver(Box<Repoint>),
    /// Waits until the pod of an apiserver's manifest runs, is ready and reaches its etcd.
    WaitApiserver(WaitApiserver),
    /// Proves that what is written through an apiserver is in its etcd, and seen by the others.
    ProveWriteThrough(ProveWriteThrough),
}
