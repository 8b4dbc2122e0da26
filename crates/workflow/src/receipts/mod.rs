//! Receipts of earlier runs: finding them, and deciding what can be undone.

pub mod owner;
pub mod rollback;
pub mod store;
pub mod undo_checks;
