//! IPVS, the kernel's load balancer, over generic netlink.
//!
//! Invariant: every command that changes something names one service or one server. The flush
//! command is left out, because it would also delete the services of other owners. Formats:
//! `include/uapi/linux/ip_vs.h`.

pub mod codec;
mod connections;
mod handle;
#[cfg(test)]
mod tests;

pub(crate) use connections::{Connection, read_connections};
pub(crate) use handle::{Ipvs, IpvsError};
