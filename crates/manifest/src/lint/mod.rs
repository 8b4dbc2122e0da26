//! Finds what would fail or be unsafe when manifests start, individually and together.
//!
//! Each rule of `rule.rs` has a small function in `rules/`. A rule that needs a host's files uses
//! the [`Evidence`] that the caller gathered, and is skipped without it: a finding is never a
//! guess.

mod check;
mod evidence;
mod file_set;
mod report;
mod required_evidence;
mod rule;
mod rules;
mod run;
mod running;
mod settings;
mod subject;
#[cfg(test)]
mod tests;

pub use evidence::{CertificateFact, DataDirFact, Evidence, MemberIdentity, PathFact, Sibling};
pub use report::{Finding, LintReport, Location, Missing, Severity, Unchecked};
pub use required_evidence::{RequiredEvidence, required_evidence};
pub use rule::Rule;
pub use run::lint;
pub use running::errors_of_running;
pub use settings::{lint_kubeadm, lint_service};
pub use subject::LintFile;
