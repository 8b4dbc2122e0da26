//! A YAML tree in which every node has its byte span in the source, for all YAML that etcdha
//! reads. This is the only parser, so its limits hold everywhere.
//!
//! Parsing keeps what a deserializer discards (spans, quoting, flow or block style, aliases), so
//! that a finding can name its line and an edit touches no unrelated bytes.

mod documents;
mod lines;
mod parse;
mod scalar;
mod tree;
mod value;

pub use documents::documents;
pub use lines::{LineIndex, Position};
pub use parse::{YamlError, YamlProblem, parse};
pub use scalar::Scalar;
pub use tree::{Entry, Node, NodeId, NodeKind, Style, Tree};
pub use value::{ReadError, from_str, from_tree, to_value};
