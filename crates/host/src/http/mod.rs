//! HTTP. Every client sends through a [`Connection`], unless its requests share one (`shared.rs`).
//! They differ in how they connect, and in their timeouts.
//!
//! No ready-made client fits: connections may lead through ssh, and health checks must see when one
//! is established and when it closes.

mod connection;
pub mod keep_alive;
pub mod once;
pub mod request;
pub mod server;
mod shared;

pub use connection::{Body, Connection};
