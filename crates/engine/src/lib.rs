//! Applies plans: it runs their steps on the hosts, records each in a receipt, and undoes them
//! after a failure.
//!
//! Invariant: the engine decides nothing that the plan does not say. Secrets are generated while
//! a plan is applied, so a receipt never contains one.

mod agent_steps;
mod apiserver;
mod context;
mod engine;
mod error;
mod journal;
mod operations;
mod poll;
mod receipt_file;
mod remote_error;
mod remote_keys;
mod remote_steps;
mod schedule;
mod undeletion;
mod verify_rollback;

pub use apiserver::{apiserver_access, etcd_access, load_credentials};
pub use context::Context;
pub use engine::{
    Applied, Events, Executor, Failure, Progress, RolledBack, apply_phase, error_chain, roll_back,
    stop_if_interrupted,
};
pub use error::StepError;
pub use journal::Journal;
pub use operations::{
    ObjectWriter, etcd_failure, is_left_empty, is_lost, kept_key_suffix, kept_path, logged_by_pod,
    recorded_authority, undone_path, wait_until_published, writes_since,
};
pub use poll::Poll;
pub use receipt_file::{ReceiptError, load_receipt, load_trusted_receipt, store_receipt};
pub use remote_keys::{generate as generate_key, parse_key};
pub use remote_steps::{AgentState, client_writes, data_damage, stored_kubernetes, v2_keys};
pub use undeletion::Undeletion;
pub use verify_rollback::NotServing;
