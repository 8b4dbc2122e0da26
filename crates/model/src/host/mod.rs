//! What a host has answered, as plain values. The crate `host` makes them.

mod facts;
mod kernel;
mod rule;
mod swap;
mod sysctls;

pub use facts::{Account, DataDirState, HOST_STATE, Reason, SyncLatency, TcpProbeResult};
pub use kernel::{KernelChange, MODULES_FILE, Module, SETTINGS_FILE, Setting};
pub use rule::{Finding, Rule};
pub use swap::{CONDITION_NEVER, SwapPolicy, is_swap_line, swap_drop_in};
pub use sysctls::{IPVS_CONNTRACK, front_end_sysctls};
