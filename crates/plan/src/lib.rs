//! Plans, their steps, and the engine that applies them.
//!
//! A plan is data: it is printed, saved in a receipt and applied, and applying decides nothing that
//! the plan doesn't say. Secrets are generated while applying, so a plan or a receipt never
//! contains one.

mod apiserver;
pub mod certificate_file;
mod context;
mod engine;
mod journal;
mod poll;
mod receipt;
mod remote_keys;
mod remote_steps;
mod schedule;
mod step;
mod steps;
mod target;
mod transient;
mod verify_rollback;

pub use apiserver::{ApiClient, ApiserverTarget, CredentialFiles, EtcdUse};
pub use context::Context;
pub use engine::{
    Applied, Events, Executor, Failure, Progress, RolledBack, apply_phase, roll_back,
    stop_if_interrupted,
};
pub use journal::Journal;
pub use poll::Poll;
pub use receipt::{
    ClusterRecord, MemberRecord, Options, Receipt, ReceiptError, Request, RunResult, StepRecord,
    StepState,
};
pub use remote_keys::{generate as generate_key, parse_key};
pub use remote_steps::{AgentState, client_writes, data_damage, v2_keys};
pub use step::{
    CreatedFile, DataReplacement, DependsOn, FileBackup, Outcome, Plan, PlanPhase, ReplacedFile,
    Reversibility, Step, StepError, VotersAfter,
};
pub use steps::{
    Action, AddLearner, AddUser, CaIssue, CaTarget, ChangeKernel, ChownFiles, CopyCrl, CrlParams,
    CrlWrite, DataSwap, EmptyDir, FileExpectation, InitialPeer, InstallCa, JoinTarget, LeafIssue,
    LeafParams, MARK, MakeLeaves, MakeRequests, MoveLeader, OwnerIds, PlaceCertificates,
    PrepareDataDir, Promote, REMOVED, ReadyPair, RemoveDir, RemoveFile, RemoveMember,
    RemoveSegments, RemoveSnapshot, RemoveUpload, Repoint, RequestIssue, RequestSign,
    RestartMember, RestoreDataDir, RestoreMark, RestoredCluster, RestoredMember, RetireMember,
    SET_ASIDE, SetKernel, SetKubeadmState, SetService, SignParams, StageData, StartPod,
    StartService, StopPod, StopService, Supervisor, SwapPaths, TargetDir, UpdateKubeadmConfig,
    UpdateMember, VerifyMembers, VerifyRestored, VerifyWriteThrough, WaitApiserver, WaitCaughtUp,
    WaitPublished, WaitRestored, WaitStarted, WaitStopped, WaitTried, WriteFile,
};
pub use steps::{AllowKubeletAccess, EditKubeProxy, KubeProxyEdit, MarkMaster, WaitComponent};
pub use steps::{
    ApplyAddon, CleanFrontend, FirstMember, InitFiles, InitPart, InstallService, KubeadmInit,
    PackageManager, ReloadService, SetDrained, SpreadDns, VerifyNoWrites, VerifyOneOwner,
};
pub use steps::{BootstrapKubelet, FirstSegment, ResumeProgram, ReviveService};
pub use steps::{
    Compact, Defragment, Disarm, EnableDowngrade, EnableUnit, FileToInstall, ForceRaftSnapshot,
    ImportImages, InstallFiles, PullImage, ReplaceAddress, ReplaceCertificates, RestartProgram,
    SetClusterInfoCa, Starter, StoreCa, StorePart, TrustProbe, VerifyServed, VerifyTrust,
    WaitClusterVersion, WaitLease, WaitRestarted, WaitTls, etcd_failure, logged_by_pod,
};
pub use steps::{
    CopyFromMaster, CopySecret, DeleteNode, DeleteTokens, DrainNode, FileToPut, FirstSnapshot,
    InstallProgram, JoinPart, KUBELET_CONF, KubeadmJoin, KubeadmReset, Kubelet, PutFiles,
    RecordRemoval, SetConfigMapServer, SetServer, WaitApi, WaitFrontend,
};
pub use steps::{
    KUBEADM_LEAVES, KeepDirectory, KubeadmWrite, ReleaseLeadership, is_left_empty, is_lost,
    needs_content,
};
pub use target::Target;
pub use transient::Transient;
pub use verify_rollback::NotServing;
