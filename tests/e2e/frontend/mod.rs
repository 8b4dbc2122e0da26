//! The front end on nftables: a worker reaches three masters through a virtual address, as seen by
//! nft(8) and curl(1).
//!
//! IPVS mode is tested in a VM guest (`tests/ipvs`), since not every kernel has it.

mod controller;
mod fixture;
mod once;
mod programs;
mod this_host;
mod vip_probe;

pub(crate) use fixture::{Fixture, SOON, VIP};
pub(crate) use programs::TLS_SERVER;
