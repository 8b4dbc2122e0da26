//! Machine-readable documents. Each version has its own types, separate from the domain types.

mod document;
#[cfg(test)]
mod schema_tests;
pub mod v1;

pub(super) use document::{to_json, to_yaml};
