//! The vocabulary of change and its one engine.
//!
//! A plan is data: it is printed, saved in a receipt and applied, and applying decides nothing
//! that the plan doesn't say. Secrets are born while applying, so a plan or a receipt never
//! contains one.

mod apiserver;
mod engine;
mod far_keys;
mod far_work;
mod journal;
mod order;
mod receipt;
mod step;
mod steps;
mod world;

pub use apiserver::{ApiserverTarget, CredentialFiles, EtcdUse};
pub use engine::{Applied, Events, Failure, Performer, Progress, RolledBack, apply, roll_back};
pub use far_keys::use_remote_keys;
pub use far_work::Desk;
pub use order::Order;
pub use receipt::{ClusterRecord, MemberRecord, Receipt, ReceiptError, StepRecord, StepState};
pub use step::{
    CreatedFile, KeptFile, Outcome, Plan, ReplacedFile, Step, StepError, Undo, VotersAfter,
};
pub use steps::{
    Action, AddLearner, CaIssue, CaTarget, ChangeKernel, CopyCrl, CrlOrder, CrlWrite, DataSwap,
    EmptyDir, FileExpectation, FoundingPeer, GiveFiles, InstallCa, JoinTarget, LeafIssue,
    LeafOrder, MARK, MakeLeaves, MakeRequests, MoveLeader, OwnerIds, PlaceCertificates, PlaceToBe,
    PrepareDataDir, Promote, ProveRestored, ProveWriteThrough, REMOVED, ReadyPair, RemoveDir,
    RemoveFile, RemoveMember, RemoveSnapshot, RemoveUpload, Repoint, RequestIssue, RequestSign,
    RestartMember, RestoreDataDir, RestoreMark, RestoredCluster, RestoredMember, RetireMember,
    SET_ASIDE, SetKernel, SetService, SignOrder, StageData, StartPod, StartService, Starter,
    StopPod, StopService, SwapPlaces, UpdateKubeadmConfig, UpdateMember, VerifyMembers,
    WaitApiserver, WaitCaughtUp, WaitPublished, WaitRestored, WaitStarted, WaitStopped, WaitTried,
    WriteFile,
};
pub use world::World;
