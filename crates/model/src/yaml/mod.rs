//! A YAML tree in which every node has its byte span in the source, for the cluster file and for
//! manifests.
//!
//! Parsing keeps what a deserializer discards (spans, quoting, flow or block style, aliases), so
//! that a finding can name its line and an edit touches no unrelated bytes.

mod lines;
mod parse;
mod scalar;
mod tree;

pub use lines::{LineIndex, Position};
pub use parse::{YamlError, YamlProblem, parse};
pub use scalar::Scalar;
pub use tree::{Entry, Node, NodeId, NodeKind, Style, Tree};
