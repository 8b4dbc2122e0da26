//! Plans and their steps, as data.
//!
//! The crate `planner` makes plans, and the crate `engine` applies them. A plan is printed, saved
//! in a receipt and simulated, and applying it decides nothing that it does not say.
//!
//! Invariant: this crate does no I/O, and no serialized step contains a secret.

mod actions;
mod apiserver;
mod batches;
pub mod certificate_file;
mod ending;
pub mod former_names;
pub mod key_rotation;
mod plan;
mod receipt;
mod setting_change;
mod target;
mod transient;

pub use actions::*;
pub use apiserver::{ApiClient, ApiserverTarget, CredentialFiles, EtcdUse};
pub use batches::{batches, batches_of, in_batches, together};
pub use ending::{Dependent, Ending};
pub use plan::{
    CreatedFile, DataReplacement, DependsOn, FileBackup, Outcome, Plan, PlanPhase, ReplacedFile,
    Reversibility, Step, VotersAfter,
};
pub use receipt::{
    ClusterRecord, MemberRecord, Options, Receipt, Request, RunResult, StepRecord, StepState,
    as_flags,
};
pub use setting_change::SettingChange;
pub use target::Target;
pub use transient::Transient;
