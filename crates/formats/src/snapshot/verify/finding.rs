//! The findings of a verification.

pub use etcdha_model::Severity;

use super::rule::Rule;

/// The most findings that are kept; further ones are only counted.
pub const MAX_FINDINGS: usize = 100;

/// Something that is wrong. With an error, the snapshot must not be restored as it is.
pub type Finding = etcdha_model::Finding<Rule, Location>;

/// A position in a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The file offset; absent if the finding concerns the whole file.
    pub offset: Option<u64>,
    /// The bucket being read, if any.
    pub bucket: Option<String>,
}

/// Formats the location and message as one line: `bucket key, byte 8272: page 2, element 0: …`.
pub fn sentence(finding: &Finding) -> String {
    let Location { offset, bucket } = &finding.location;
    let bucket = bucket.as_ref().map(|name| format!("bucket {name}"));
    let byte = offset.map(|offset| format!("byte {offset}"));
    let parts: Vec<String> = bucket.into_iter().chain(byte).collect();
    if parts.is_empty() {
        finding.message.clone()
    } else {
        format!("{}: {}", parts.join(", "), finding.message)
    }
}

/// Collects findings.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) list: Vec<Finding>,
    pub(super) errors: u64,
    pub(super) warnings: u64,
}

impl Findings {
    pub(super) fn error(&mut self, rule: Rule, offset: Option<u64>, message: impl Into<String>) {
        self.push(Severity::Error, rule, offset, None, message.into());
    }

    pub(super) fn warning(&mut self, rule: Rule, offset: Option<u64>, message: impl Into<String>) {
        self.push(Severity::Warning, rule, offset, None, message.into());
    }

    pub(super) fn push(
        &mut self,
        severity: Severity,
        rule: Rule,
        offset: Option<u64>,
        bucket: Option<String>,
        message: String,
    ) {
        match severity {
            Severity::Error => self.errors += 1,
            Severity::Warning | Severity::Info => self.warnings += 1,
        }
        if self.list.len() < MAX_FINDINGS {
            self.list.push(Finding {
                rule,
                severity,
                location: Location { offset, bucket },
                message,
                fix: String::new(),
            });
        }
    }
}
