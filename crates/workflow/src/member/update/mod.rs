//! `member update`: a member gets another address, and keeps its data.

mod declare;

pub use declare::{declare, moved};

pub use crate::collect::moving::{address_gone, observe};
