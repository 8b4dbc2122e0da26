//! Finds problems in the certificate directories of one or more nodes.
//!
//! The checks are pure: they take file contents and return findings. Each finding names a rule
//! whose id never changes its meaning, so that monitoring can match on it.

mod authority;
mod compare;
mod expected;
mod files;
mod finding;
mod leaf;
mod names;
mod pair_files;
mod pairs;
mod quality;
mod rule;
mod tree;

#[cfg(test)]
mod tests;

pub use expected::{extra_names, guess_pairs, member_tree};
pub use finding::{Finding, Location, Severity, check};
pub use quality::check_lifetime;
pub use rule::Rule;
pub use tree::{CheckRequest, ExpectedPair, InaccessibleFile, NodeTree, PairUse, TreeFile};

/// Certificates that expire within this many days are a problem: a month is enough to notice, plan
/// and renew.
pub const WARN_DAYS: i64 = 30;
