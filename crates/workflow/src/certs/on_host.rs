//! Checks that the certificates on a host are valid for it: the rules of `pki::check`, one pair at
//! a time.

use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{HostPath, pairs, stat};
use etcdha_inventory::PairState;
use etcdha_model::{ClusterSpec, MemberSpec};
use etcdha_pki::check::{
    CheckRequest, ExpectedPair, NodeTree, Rule, Severity, TreeFile, check, extra_names,
};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{CertificateKind, PairPaths};
use jiff::Timestamp;
use zeroize::Zeroizing;

/// When a certificate counts as about to expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryThreshold {
    /// With fewer than this many whole days left.
    Days(i64),
    /// In its last 30 days or, if it is short-lived, in the last third of its lifetime. A
    /// deliberately short-lived certificate would otherwise be due as soon as it is issued.
    LastThird,
}

impl ExpiryThreshold {
    /// Returns how many days before expiry this certificate stops counting as valid; the general
    /// threshold if there is no certificate.
    pub(crate) fn warn_days(self, certificate: Option<&CertificateFacts>) -> i64 {
        const DEFAULT_DAYS: i64 = 30;
        const SECONDS_PER_DAY: i64 = 24 * 60 * 60;
        match (self, certificate) {
            (Self::Days(days), _) => days,
            (Self::LastThird, None) => DEFAULT_DAYS,
            (Self::LastThird, Some(facts)) => {
                let life = facts.not_after.as_second() - facts.not_before.as_second();
                DEFAULT_DAYS.min(life / SECONDS_PER_DAY / 3)
            }
        }
    }
}

/// The criteria that a pair is checked against.
#[derive(Clone, Copy, Debug)]
pub struct PairCriteria<'a> {
    /// The cluster file.
    pub spec: &'a ClusterSpec,
    /// The CAs that the cluster trusts.
    pub trusted: &'a [CertificateFacts],
    /// The current time.
    pub now: Timestamp,
    /// How many days before expiry a certificate stops counting as valid.
    pub warn_days: i64,
}

/// Checks a pair on a node. `paths` are paths on the node.
///
/// # Errors
/// If a file can't be read.
pub(crate) fn check_pair(
    criteria: PairCriteria<'_>,
    node: &Node,
    member: &MemberSpec,
    kind: CertificateKind,
    paths: &PairPaths,
) -> Result<PairState, FileError> {
    let (cert, key) = (node.path(&paths.cert), node.path(&paths.key));
    let cert_file = tree_file(&cert, &paths.cert)?;
    let key_file = tree_file(&key, &paths.key)?;
    match (&cert_file, &key_file) {
        (None, None) => return Ok(PairState::Missing),
        // A commit was killed halfway; the next one repairs it.
        _ if cert_file.is_none() && pairs::is_interrupted(&key, &cert)? => {
            return Ok(PairState::Missing);
        }
        _ => {}
    }
    let files = [cert_file, key_file].into_iter().flatten().collect();
    Ok(check_pair_files(criteria, member, kind, paths, files))
}

/// Checks a pair whose files have already been read.
pub(crate) fn check_pair_files(
    criteria: PairCriteria<'_>,
    member: &MemberSpec,
    kind: CertificateKind,
    paths: &PairPaths,
    files: Vec<TreeFile>,
) -> PairState {
    let tree = NodeTree {
        node: Some(member.name.clone()),
        files,
        expected: vec![ExpectedPair {
            used_as: kind.into(),
            cert: paths.cert.clone(),
            key: paths.key.clone(),
            extra_names: extra_names(criteria.spec, member, kind),
        }],
        addresses: member.addresses().collect(),
        ..NodeTree::default()
    };
    let request = CheckRequest {
        nodes: vec![tree],
        trusted: criteria.trusted.to_vec(),
        now: criteria.now,
        warn_days: criteria.warn_days,
    };
    let findings = check(&request);
    // Imminent expiry is only a warning for monitoring, but here it makes the pair invalid.
    let problems = findings
        .iter()
        .filter(|finding| finding.severity == Severity::Error || finding.rule == Rule::ExpiresSoon);
    let problems: Vec<_> = problems.map(|finding| finding.message.clone()).collect();
    if problems.is_empty() {
        PairState::Valid
    } else {
        PairState::Invalid(problems)
    }
}

/// Reads a file for the checks; `None` if it does not exist.
fn tree_file(file: &HostPath, shown: &Path) -> Result<Option<TreeFile>, FileError> {
    let Some(bytes) = files::read_optional(file)? else {
        return Ok(None);
    };
    let found = stat::require(file)?;
    Ok(Some(TreeFile {
        path: shown.to_owned(),
        mode: found.mode,
        uid: found.uid,
        contents: Ok(Zeroizing::new(bytes)),
    }))
}
