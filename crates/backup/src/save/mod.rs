//! `etcdha snapshot save`: saves one member's database to a file, and verifies it against the
//! cluster.
//!
//! Invariant: the final name refers to a complete, verified snapshot or to nothing. A save does not
//! use the plan engine: it changes nothing that a cluster depends on, so there is nothing to undo
//! or resume.

mod choose;
mod compare;
mod compared_file;
mod fetch;
mod name;
mod observe;
mod reserve;
mod run;
mod store;
mod target;

pub use super::save::run::{FailedMember, SaveError, SaveEvents, Saved, save};
pub use choose::Candidate;
pub use fetch::Transfer;
pub use observe::{ObserveError, SaveRequest, observe};
pub use target::{SavePlan, plan};

pub(super) use reserve::Reserve;
pub(super) use run::run_blocking;
pub(super) use store::error_chain;
