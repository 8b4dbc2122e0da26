//! Tests of the test bed itself.

mod faults;
mod growth;
mod kubelet;
mod leftovers;
mod network;
mod systemd;
