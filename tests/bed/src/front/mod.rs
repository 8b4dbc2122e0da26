//! Both sides of a front end under test: mock apiservers, and clients that record their results.
//!
//! They run in VM guests as well as in namespaces, so they are cheap: one thread, one handshake per
//! connection, and certificates supplied by the caller (P-256 is the cheapest).

mod apiserver;
mod hold;
mod lists;
mod load;
mod tls;

pub(crate) use apiserver::{ApiserverOptions, run as serve};
pub(crate) use hold::{HoldOptions, run as hold};
pub(crate) use lists::{ListsOptions, run as lists};
pub(crate) use load::{LoadOptions, run as load};
