//! haproxy, keepalived and nginx as `render frontend` renders them, run by the real programs.
//!
//! keepalived with IPVS is tested in a VM guest (`tests/ipvs`), since not every kernel has it.

mod accepted;
mod fixture;
mod haproxy;
mod history;
mod keepalived;
mod verdicts;
