//! Reads manifests into the shared YAML tree as the kubelet would, and writes YAML.

pub(crate) mod edit;
mod parse;
mod quote;
mod write;

pub use etcdha_model::Position;
pub(crate) use etcdha_model::yaml::{Entry, NodeId, NodeKind, Scalar, Style, Tree};
pub(crate) use parse::{parse, to_value};
pub(crate) use quote::quote_like;
pub(crate) use write::{Yaml, write, write_block, write_flow};
