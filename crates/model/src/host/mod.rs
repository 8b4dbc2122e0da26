//! What a host has answered, as plain values. The crate `host` makes them.

mod facts;
mod kernel;
mod rule;

pub use facts::{Account, DataDirState, HOST_STATE, Reason, SyncLatency, TcpProbeResult};
pub use kernel::KernelChange;
pub use rule::{Finding, Rule};
