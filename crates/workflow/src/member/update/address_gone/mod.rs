//! `member update` for members whose hosts have lost their old addresses.
//!
//! Nothing that names such an address works, so it is replaced wherever etcd and kubeadm keep it.
//! The files come first, because the member list can only change once a quorum answers. A member that
//! has moved can still call one that has not, which is enough for that.
//!
//! Invariant: a marker on the host keeps the old address until the last step, so that a repeated run
//! finds it when no other file has it any more.

mod observe;
mod plan;

pub use observe::{Observed, observe};
pub use plan::plan;

/// Holds the former address while a move is unfinished.
const MARKER: &str = "/var/lib/etcdha/former-address";
