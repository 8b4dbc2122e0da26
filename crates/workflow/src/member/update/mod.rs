//! `member update`: a member gets another address, and keeps its data.
//!
//! If all members have lost their addresses, there are three plans and receipts: for their files, for
//! a recovery, and for Kubernetes. The recovery's plan needs the corrected files, so it can't be
//! predicted.

mod declare;

pub use declare::{declare, moved};

pub use crate::collect::moving::{address_gone, observe};
