//! The command line of etcdha: arguments, prompts and output. The work is done by the crates in
//! `crates/`, which `ARCHITECTURE.md` describes.
//!
//! This library is not published, and its API is internal.

// This is the only crate with a public API.
#![warn(missing_docs)]
// The future of a command holds those of all steps, down to the connections that they open.
#![recursion_limit = "256"]

pub mod cli;
