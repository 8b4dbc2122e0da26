//! `certs renew --all`, `renew-ca` and `rotate-ca`: changes to the certificates of a whole cluster.
//!
//! All three sign again what the hosts have, with the same keys, and restart what reads those files
//! only once. They sign while they plan, so that every copy of a certificate gets the same
//! successor.
//!
//! Invariant: after every step, each certificate is accepted wherever its predecessor was.

mod draft;
mod observe;
pub mod renew;
pub mod requests;
mod restarts;
pub mod rotate;
mod rotation;

pub use observe::{Observed, observe};
