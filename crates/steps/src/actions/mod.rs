//! Everything that etcdha can change, and every wait: one file per step.
//!
//! A step's type holds its parameters, which are printed, saved in receipts and sent to hosts. To
//! add a step, write its file and add it to the list below. The compiler then asks for its
//! `Operation` in the crate `engine`, and for its effect in the planner's simulator.

mod add_learner;
mod add_user;
mod allow_kubelet_access;
mod apply_addon;
mod bootstrap_kubelet;
mod change_component;
mod change_kernel;
mod chown_files;
mod clean_frontend;
mod compact;
mod copy_crl;
mod copy_from_master;
mod copy_secret;
mod defragment;
mod delete_node;
mod delete_records;
mod delete_secrets;
mod delete_tokens;
mod disarm;
mod display;
mod drain_node;
mod edit_kube_proxy;
mod enable_downgrade;
mod enable_unit;
mod encrypt_secrets;
mod expectation;
mod fetch_release;
mod first_segment;
mod first_snapshot;
mod force_raft_snapshot;
mod import_images;
mod install_ca;
mod install_files;
mod install_key;
mod install_program;
mod install_release;
mod install_service;
mod join_with_token;
mod keep_directory;
mod kubeadm_files;
mod kubeadm_init;
mod kubeadm_join;
mod kubeadm_reset;
mod kubeadm_upgrade;
mod kubeadm_write;
mod leave_service;
mod make_ca;
mod make_leaves;
mod make_requests;
mod mark_master;
mod member_list;
mod move_leader;
mod place_certificates;
mod prepare_data_dir;
mod promote;
mod publish_frontend;
mod pull_image;
mod put_files;
mod record_removal;
mod record_rotation;
mod record_settings;
mod refill_tokens;
mod release_leadership;
mod reload_service;
mod remove_dir;
mod remove_file;
mod remove_member;
mod remove_segments;
mod remove_snapshot;
mod remove_upload;
mod replace_address;
mod replace_certificates;
mod repoint_apiserver;
mod restart_kubelet;
mod restart_member;
mod restart_older_pods;
mod restart_program;
mod restore_data_dir;
mod restore_keys;
mod restore_labels;
mod restore_mark;
mod restore_objects;
mod resume_program;
mod retire_cas;
mod retire_member;
mod retired_keys;
mod revive_service;
mod rewrite_encrypted;
mod set_cluster_info_ca;
mod set_config_map_server;
mod set_drained;
mod set_kernel;
mod set_kubeadm_state;
mod set_server;
mod set_service;
mod sign_request;
mod spread_dns;
mod stage_data;
mod start_pod;
mod start_service;
mod stop_pod;
mod stop_service;
mod store_ca;
mod swap_data;
mod update_kubeadm_config;
mod update_member;
mod verify_keys;
mod verify_members;
mod verify_no_writes;
mod verify_one_owner;
mod verify_restored;
mod verify_served;
mod verify_trust;
mod verify_write_through;
mod wait_api;
mod wait_apiserver;
mod wait_caught_up;
mod wait_cluster_version;
mod wait_component;
mod wait_frontend;
mod wait_lease;
mod wait_peer_port;
mod wait_published;
mod wait_restarted;
mod wait_restored;
mod wait_started;
mod wait_stopped;
mod wait_tls;
mod wait_tokens;
mod wait_tried;
mod write_crl;
mod write_file;

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::plan::Reversibility;

pub use add_learner::AddLearner;
pub use add_user::AddUser;
pub use allow_kubelet_access::AllowKubeletAccess;
pub use apply_addon::ApplyAddon;
pub use bootstrap_kubelet::BootstrapKubelet;
pub use change_component::{ChangeComponent, ComponentFileCopy, ProveComponent, Serves};
pub use change_kernel::ChangeKernel;
pub use chown_files::ChownFiles;
pub use clean_frontend::CleanFrontend;
pub use compact::Compact;
pub use copy_crl::CopyCrl;
pub use copy_from_master::CopyFromMaster;
pub use copy_secret::CopySecret;
pub use defragment::Defragment;
pub use delete_node::DeleteNode;
pub use delete_records::DeleteRecords;
pub use delete_secrets::DeleteSecrets;
pub use delete_tokens::DeleteTokens;
pub use disarm::Disarm;
pub use display::{counted, duration, file_name};
pub use drain_node::{DrainNode, UncordonNode};
pub use edit_kube_proxy::{EditKubeProxy, KubeProxyEdit};
pub use enable_downgrade::EnableDowngrade;
pub use enable_unit::EnableUnit;
pub use encrypt_secrets::EncryptSecrets;
pub use expectation::{FileExpectation, sha256};
pub use fetch_release::FetchRelease;
pub use first_segment::FirstSegment;
pub use first_snapshot::FirstSnapshot;
pub use force_raft_snapshot::ForceRaftSnapshot;
pub use import_images::ImportImages;
pub use install_ca::{CaTarget, InstallCa};
pub use install_files::{FileToInstall, InstallFiles};
pub use install_key::InstallKey;
pub use install_program::InstallProgram;
pub use install_release::{InstallRelease, RemoveSparePrograms};
pub use install_service::{InstallService, PackageManager};
pub use join_with_token::{JoinToken, JoinWithToken};
pub use keep_directory::KeepDirectory;
pub use kubeadm_files::{KUBEADM_LEAVES, KUBECONFIGS, needs_content};
pub use kubeadm_init::{FirstMember, InitFiles, InitPart, JointStart, KubeadmInit};
pub use kubeadm_join::{JoinPart, KubeadmJoin};
pub use kubeadm_reset::KubeadmReset;
pub use kubeadm_upgrade::{KubeadmUpgrade, UpgradePart};
pub use kubeadm_write::KubeadmWrite;
pub use leave_service::LeaveService;
pub use make_ca::CaIssue;
pub use make_leaves::{LeafIssue, LeafParams, MakeLeaves};
pub use make_requests::{MakeRequests, RequestIssue};
pub use mark_master::MarkMaster;
pub use member_list::JoinTarget;
pub use move_leader::MoveLeader;
pub use place_certificates::{PlaceCertificates, ReadyPair};
pub use prepare_data_dir::PrepareDataDir;
pub use promote::Promote;
pub use publish_frontend::PublishFrontend;
pub use pull_image::PullImage;
pub use put_files::{FileToPut, PutFiles};
pub use record_removal::RecordRemoval;
pub use record_rotation::{RecordPart, RecordRotation};
pub use record_settings::RecordSettings;
pub use refill_tokens::RefillTokens;
pub use release_leadership::ReleaseLeadership;
pub use reload_service::ReloadService;
pub use remove_dir::RemoveDir;
pub use remove_file::RemoveFile;
pub use remove_member::RemoveMember;
pub use remove_segments::RemoveSegments;
pub use remove_snapshot::RemoveSnapshot;
pub use remove_upload::RemoveUpload;
pub use replace_address::ReplaceAddress;
pub use replace_certificates::{NewKey, ReplaceCertificates};
pub use repoint_apiserver::Repoint;
pub use restart_kubelet::{RestartKubelet, WaitKubelet};
pub use restart_member::RestartMember;
pub use restart_older_pods::RestartOlderPods;
pub use restart_program::{RestartProgram, Starter};
pub use restore_data_dir::{EmptyDir, InitialPeer, OwnerIds, RestoreDataDir, TargetDir};
pub use restore_keys::{KeyWrite, RestoreKeys};
pub use restore_labels::RestoreLabels;
pub use restore_mark::{MARK, RestoreMark, SET_ASIDE};
pub use restore_objects::{Finish, ObjectOperation, ObjectWrite, RestoreObjects};
pub use resume_program::ResumeProgram;
pub use retire_cas::RetireCas;
pub use retire_member::{REMOVED, RetireMember, Supervisor};
pub use retired_keys::{AddRetiredKeys, DropRetiredKeys};
pub use revive_service::ReviveService;
pub use rewrite_encrypted::RewriteEncrypted;
pub use set_cluster_info_ca::SetClusterInfoCa;
pub use set_config_map_server::{ProxyRestart, SetConfigMapServer};
pub use set_drained::{SetDrained, verb};
pub use set_kernel::SetKernel;
pub use set_kubeadm_state::SetKubeadmState;
pub use set_server::{KUBELET_CONF, Kubelet, SetServer};
pub use set_service::SetService;
pub use sign_request::{RequestSign, SignParams};
pub use spread_dns::SpreadDns;
pub use stage_data::StageData;
pub use start_pod::StartPod;
pub use start_service::StartService;
pub use stop_pod::StopPod;
pub use stop_service::StopService;
pub use store_ca::{StoreCa, StorePart};
pub use swap_data::{DataSwap, SwapPaths};
pub use update_kubeadm_config::UpdateKubeadmConfig;
pub use update_member::UpdateMember;
pub use verify_keys::VerifyKeys;
pub use verify_members::VerifyMembers;
pub use verify_no_writes::VerifyNoWrites;
pub use verify_one_owner::VerifyOneOwner;
pub use verify_restored::VerifyRestored;
pub use verify_served::VerifyServed;
pub use verify_trust::{TrustProbe, VerifyTrust};
pub use verify_write_through::VerifyWriteThrough;
pub use wait_api::WaitApi;
pub use wait_apiserver::WaitApiserver;
pub use wait_caught_up::WaitCaughtUp;
pub use wait_cluster_version::WaitClusterVersion;
pub use wait_component::WaitComponent;
pub use wait_frontend::WaitFrontend;
pub use wait_lease::WaitLease;
pub use wait_peer_port::WaitPeerPort;
pub use wait_published::WaitPublished;
pub use wait_restarted::WaitRestarted;
pub use wait_restored::{RestoredCluster, RestoredMember, WaitRestored};
pub use wait_started::WaitStarted;
pub use wait_stopped::WaitStopped;
pub use wait_tls::WaitTls;
pub use wait_tokens::WaitTokens;
pub use wait_tried::WaitTried;
pub use write_crl::{CrlParams, CrlWrite};
pub use write_file::WriteFile;

/// What a plan says about a step. Its `Display` is its line there, short enough for 100 columns.
pub trait Description: fmt::Display {
    /// To what extent the step can be undone.
    fn reversibility(&self) -> Reversibility;

    /// The nodes that it changes, if that is not only the step's own.
    fn nodes(&self) -> Vec<&str> {
        Vec::new()
    }

    /// The files that its record lists, if there may be many.
    fn written(&self) -> Vec<&Path> {
        Vec::new()
    }

    /// The data directory that it restores from a snapshot. On a remote host, the agent runs such a
    /// step.
    fn restored_data_dir(&self) -> Option<&RestoreDataDir> {
        None
    }
}

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident($step:ty),)*) => {
        /// One kind of change or wait. Paths are those on the node, below its root.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "kind", rename_all = "kebab-case")]
        pub enum Action {
            $($(#[$doc])* $name($step),)*
        }

        /// Evaluates an expression with the parameters of an [`Action`], whatever their type is:
        /// `with_parameters!(action, step => step.to_string())`.
        #[macro_export]
        macro_rules! with_parameters {
            ($action:expr, $parameters:ident => $body:expr) => {
                match $action {
                    $($crate::Action::$name($parameters) => $body,)*
                }
            };
        }
    };
}

// The variant names are stored in receipts, so a released name must not change.
actions! {
    /// Creates the CA.
    MakeCa(CaIssue),
    /// Issues certificates, all in parallel.
    MakeLeaves(MakeLeaves),
    /// Writes the CA certificate beside the nodes' own certificates.
    InstallCa(InstallCa),
    /// Writes certificates and keys that were made elsewhere.
    PlaceCertificates(PlaceCertificates),
    /// Creates signing requests, with any missing keys.
    MakeRequests(MakeRequests),
    /// Signs a request with the CA.
    SignRequest(RequestSign),
    /// Writes the CA's next revocation list.
    WriteCrl(CrlWrite),
    /// Copies a DER revocation list to a PEM file.
    CopyCrl(CopyCrl),
    /// Writes a text file.
    WriteFile(WriteFile),
    /// Copies one of the operator's files, which may hold a secret.
    CopySecret(CopySecret),
    /// Writes files that only this run has in memory.
    PutFiles(PutFiles),
    /// Has kubeadm write a file that a master has lost.
    KubeadmWrite(KubeadmWrite),
    /// Installs the running etcdha.
    InstallProgram(InstallProgram),
    /// Installs programs, units and configuration from packages.
    InstallFiles(InstallFiles),
    /// Enables or starts a unit that packages bring.
    EnableUnit(EnableUnit),
    /// Imports container images from packages.
    ImportImages(ImportImages),
    /// Runs a snapshot schedule's job once.
    FirstSnapshot(FirstSnapshot),
    /// Starts a continuous backup, and waits until it works.
    FirstSegment(FirstSegment),
    /// Waits until the front end's pod or unit runs.
    WaitFrontend(WaitFrontend),
    /// Removes a file.
    RemoveFile(RemoveFile),
    /// Removes a directory.
    RemoveDir(RemoveDir),
    /// Deletes keys or credentials for good.
    DeleteSecrets(DeleteSecrets),
    /// Sets up or removes apiserver load balancing in this machine's kernel.
    SetKernel(SetKernel),
    /// Changes a host's kernel state until its next boot.
    ChangeKernel(ChangeKernel),
    /// Creates the data directory of a member that is about to join.
    PrepareDataDir(PrepareDataDir),
    /// Restores a member's data directory from a snapshot.
    RestoreDataDir(Box<RestoreDataDir>),
    /// Builds a member's new data beside the old.
    StageData(Box<StageData>),
    /// Sets a static pod's manifest aside.
    StopPod(StopPod),
    /// Starts or stops the member's service.
    SetService(SetService),
    /// Asks the operator to stop the member's service, if etcdha can't or must not.
    StopService(StopService),
    /// Waits until apiservers or members have stopped.
    WaitStopped(WaitStopped),
    /// Verifies that the stopped members hold no write that the plan did not know of.
    VerifyNoWrites(VerifyNoWrites),
    /// Moves a member's old data aside and the new data into its place.
    SwapData(Box<DataSwap>),
    /// Puts a static pod's manifest back.
    StartPod(StartPod),
    /// Waits until all members of a restored cluster serve.
    WaitRestored(WaitRestored),
    /// Verifies that the restored members hold the snapshot's data.
    ProveRestored(VerifyRestored),
    /// Creates the user that runs etcd.
    AddUser(AddUser),
    /// Lets the user that runs etcd read its keys and own its data.
    GiveFiles(ChownFiles),
    /// Asks the operator to start the member's service, if etcdha can't or must not.
    StartService(StartService),
    /// Waits until the service has started, created its directory and is trying to join.
    WaitTried(WaitTried),
    /// Adds a member that doesn't vote.
    AddLearner(AddLearner),
    /// Waits until the new member has started.
    WaitStarted(WaitStarted),
    /// Waits until the learner has caught up with the leader.
    WaitCaughtUp(WaitCaughtUp),
    /// Promotes the learner to a voting member.
    Promote(Promote),
    /// Transfers leadership to another member.
    MoveLeader(MoveLeader),
    /// Restarts a voting member with other flags.
    RestartMember(Box<RestartMember>),
    /// Tells kubeadm where an external etcd is.
    UpdateKubeadmConfig(UpdateKubeadmConfig),
    /// Keeps `kubeadm upgrade` from writing a manifest that bootstraps a new cluster.
    SetKubeadmState(SetKubeadmState),
    /// Waits until a member serves at its new address, or with a new flag.
    WaitPublished(WaitPublished),
    /// Updates a member's peer URL.
    UpdateMember(UpdateMember),
    /// Removes a member from the cluster.
    RemoveMember(RemoveMember),
    /// Stops a removed member, and sets its files aside.
    RetireMember(RetireMember),
    /// Verifies that all members answer linearizable reads and hold the same data.
    VerifyMembers(VerifyMembers),
    /// Removes a stored snapshot.
    RemoveSnapshot(RemoveSnapshot),
    /// Removes the oldest segments of a continuous backup.
    RemoveSegments(RemoveSegments),
    /// Removes the parts of an interrupted snapshot upload.
    RemoveUpload(RemoveUpload),
    /// Replaces a kube-apiserver's manifest.
    RepointApiserver(Box<Repoint>),
    /// Waits until the pod of an apiserver's manifest runs, is ready and reaches its etcd.
    WaitApiserver(WaitApiserver),
    /// Verifies that a write through an apiserver reaches its etcd, and that it sees the others'
    /// writes.
    ProveWriteThrough(VerifyWriteThrough),
    /// Waits until a node reaches a ready apiserver at a URL.
    WaitApi(WaitApi),
    /// Changes the server of a kubeconfig on a node.
    SetServer(Box<SetServer>),
    /// Changes the server of a kubeconfig in a ConfigMap.
    SetConfigMapServer(Box<SetConfigMapServer>),
    /// Replaces a node's former address in kubeadm's ConfigMaps.
    ReplaceAddress(Box<ReplaceAddress>),
    /// Waits until a port speaks TLS.
    WaitTls(WaitTls),
    WaitPeerPort(WaitPeerPort),
    /// Copies the files that all masters share to a new one.
    CopyFromMaster(CopyFromMaster),
    /// Runs `kubeadm init`, or some of its phases.
    KubeadmInit(KubeadmInit),
    /// Applies a file of manifests.
    ApplyAddon(Box<ApplyAddon>),
    /// Gives cluster DNS a ready pod on a second node.
    SpreadDns(SpreadDns),
    DeleteRecords(DeleteRecords),
    RestartOlderPods(RestartOlderPods),
    /// Takes an apiserver out of a node's front end, or puts it back.
    SetDrained(SetDrained),
    /// Removes a node's front end.
    CleanFrontend(CleanFrontend),
    /// Installs a server from the distribution's packages.
    InstallService(InstallService),
    /// Starts a service, or makes it load its configuration again.
    ReloadService(ReloadService),
    /// Verifies that exactly one host has the address of the proxies.
    VerifyOneOwner(VerifyOneOwner),
    /// Runs `kubeadm join`, or some of its phases.
    KubeadmJoin(Box<KubeadmJoin>),
    /// Joins a worker with the operator's token.
    JoinWithToken(Box<JoinWithToken>),
    /// Lists the masters in the ConfigMap cluster-info.
    PublishFrontend(Box<PublishFrontend>),
    /// Waits until a master's scheduler or controller manager serves.
    WaitComponent(WaitComponent),
    ChangeComponent(Box<ChangeComponent>),
    ProveComponent(Box<ProveComponent>),
    RecordSettings(Box<RecordSettings>),
    /// Creates the binding that a new apiserver may need to call the kubelets.
    AllowKubeletAccess(AllowKubeletAccess),
    /// Gives a Node the labels of a master.
    MarkMaster(MarkMaster),
    /// Changes a setting of kube-proxy.
    EditKubeProxy(EditKubeProxy),
    /// Evicts the pods of a Node.
    DrainNode(DrainNode),
    /// Lets a Node take pods again after its upgrade.
    UncordonNode(UncordonNode),
    /// Downloads the packages of a release of Kubernetes.
    FetchRelease(FetchRelease),
    /// Replaces a program of Kubernetes.
    InstallRelease(InstallRelease),
    /// Removes the copies that `InstallRelease` has kept.
    RemoveSparePrograms(RemoveSparePrograms),
    /// Runs some phases of `kubeadm upgrade`.
    KubeadmUpgrade(KubeadmUpgrade),
    /// Takes an apiserver out of the Service `kubernetes` for some seconds.
    LeaveService(LeaveService),
    /// Restarts a kubelet with the static pods of its control plane.
    RestartKubelet(RestartKubelet),
    /// Waits until a Node is ready with a release.
    WaitKubelet(WaitKubelet),
    /// Runs `kubeadm reset`.
    KubeadmReset(KubeadmReset),
    /// Deletes the Node object of a host that has no kubelet any more.
    DeleteNode(DeleteNode),
    /// Gives the new Node of a reinstalled host the labels of its old one.
    RestoreLabels(RestoreLabels),
    /// Ends the leadership of a lost master's controller manager and scheduler.
    ReleaseLeadership(ReleaseLeadership),
    /// Records in the cluster that an entry with `state: absent` takes effect.
    RecordRemoval(RecordRemoval),
    /// Deletes the join tokens that a killed run has left.
    DeleteTokens(DeleteTokens),
    /// Waits until a member has a new process that has caught up and commits a write.
    WaitRestarted(WaitRestarted),
    /// Drops the history before a revision.
    Compact(Compact),
    /// Rewrites a member's database without its free pages.
    Defragment(Defragment),
    /// Clears alarms, and verifies that the members accept writes.
    Disarm(Disarm),
    /// Pulls an image that a host lacks.
    PullImage(PullImage),
    /// Makes members take a raft snapshot, so that they replay no older entry.
    ForceRaftSnapshot(ForceRaftSnapshot),
    /// Lets members of the previous minor release start.
    EnableDowngrade(EnableDowngrade),
    /// Waits until the cluster and its databases are at a minor release.
    WaitClusterVersion(WaitClusterVersion),
    /// Replaces the certificates in files, and their keys if there are new ones.
    ReplaceCertificates(ReplaceCertificates),
    /// Restarts a static pod or a service as it is.
    RestartProgram(RestartProgram),
    /// Waits until a component renews its Lease.
    WaitLease(WaitLease),
    /// Waits until servers present the certificates in their files.
    VerifyServed(VerifyServed),
    /// Proves with probe certificates which CAs a member's ports accept.
    VerifyTrust(VerifyTrust),
    /// Puts a node's renewed CA into the ConfigMap cluster-info.
    SetClusterInfoCa(SetClusterInfoCa),
    /// Writes the file that holds the next CA during a rotation, installs its key, or removes it.
    StoreCa(StoreCa),
    /// Writes, updates or removes a master's record of a rotation of Kubernetes' keys.
    RecordRotation(RecordRotation),
    /// Gives a master's files the state that one key has in a stage of its rotation.
    InstallKey(InstallKey),
    /// Creates a master's encryption configuration, or lets its key encrypt.
    EncryptSecrets(EncryptSecrets),
    /// Lets a master's encryption configuration read with retired keys.
    AddRetiredKeys(AddRetiredKeys),
    /// Takes those keys out again.
    DropRetiredKeys(DropRetiredKeys),
    /// Writes all encrypted objects again with the new key.
    RewriteEncrypted(Box<RewriteEncrypted>),
    /// Writes keys of an earlier moment to etcd.
    RestoreKeys(RestoreKeys),
    /// Writes objects of an earlier moment through an apiserver.
    RestoreObjects(RestoreObjects),
    /// Waits until the pods of a node have read tokens of the new key.
    WaitTokens(WaitTokens),
    /// Replaces the tokens in token Secrets.
    RefillTokens(RefillTokens),
    /// Takes replaced CAs out of the ConfigMaps that keep them.
    RetireCas(RetireCas),
    /// Proves that the servers of a node accept only the new keys.
    VerifyKeys(Box<VerifyKeys>),
    /// Copies a directory of keys on its host, before another step deletes it.
    KeepDirectory(KeepDirectory),
    /// Lets a frozen program go on.
    ResumeProgram(ResumeProgram),
    /// Starts a service that should run, and checks that it stays up.
    ReviveService(ReviveService),
    /// Gets a kubelet new credentials.
    BootstrapKubelet(Box<BootstrapKubelet>),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        with_parameters!(self, step => step.fmt(f))
    }
}

impl Action {
    /// To what extent this action can be undone.
    pub fn reversibility(&self) -> Reversibility {
        with_parameters!(self, step => step.reversibility())
    }

    pub(crate) fn nodes(&self) -> Vec<&str> {
        with_parameters!(self, step => step.nodes())
    }

    /// The files that it writes, for steps that record each in their outcome.
    pub fn written(&self) -> Vec<&Path> {
        with_parameters!(self, step => step.written())
    }

    /// The data directory that it restores from a snapshot, if it does.
    pub fn restored_data_dir(&self) -> Option<&RestoreDataDir> {
        with_parameters!(self, step => step.restored_data_dir())
    }
}
