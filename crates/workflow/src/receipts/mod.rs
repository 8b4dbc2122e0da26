//! Receipts of earlier runs: finding them, and deciding what can be undone.

pub mod owner;
pub mod removals;
pub mod rollback;
pub mod rotations;
pub mod store;
pub mod undo_checks;

/// The name of `apply` in plans and receipts.
pub(crate) const APPLY: &str = "apply";

/// The name of `reset` in plans and receipts.
pub(crate) const RESET: &str = "reset";
