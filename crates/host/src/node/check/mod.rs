//! Checks whether a host is ready for what it is meant to run.
//!
//! `facts` reads the host and changes nothing, `evaluate` applies the rules and is pure. `settings`
//! parses the kernel's state and its configuration files.

mod cgroups;
mod evaluate;
mod facts;
mod kubelet;
mod settings;
mod swap;

pub use cgroups::{CgroupFacts, DriverMismatch, KubeletCgroups};
pub use evaluate::{CheckedHost, evaluate};
pub use facts::{NodeFacts, Roles, clients, facts, listeners};
pub use kubelet::{configured_swap_policy, swap_policy_of};
pub use swap::swap_drop_ins;
