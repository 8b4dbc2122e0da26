//! Rules that compare certificates with each other, on one node and across nodes.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;

use etcdha_model::NodeName;
use etcdha_model::request::CertificateRequest;

use super::finding::{FileLocation, Findings};
use super::pairs::{LocatedCert, Node};
use super::rule::Rule;
use super::tree::{CheckRequest, PairUse};
use crate::Serial;
use crate::inspect::CertificateFacts;

/// Maximum number of earlier certificates with the same key that a new one is compared with. Those
/// with different uses come first, and thousands of equal ones must not take quadratic time.
const MAX_COMPARED: usize = 8;

/// Runs the comparison rules.
pub(super) fn check(nodes: &[Node<'_>], request: &CheckRequest) -> Findings {
    let mut findings = Findings::default();
    let all: Vec<LocatedCert<'_>> = nodes.iter().flat_map(Node::certificates).collect();
    let mut seen = Seen::default();
    for cert in &all {
        seen.duplicates(cert, &mut findings);
        seen.shared_by_nodes(cert, &mut findings);
    }
    cas_differ(nodes, request, &mut findings);
    for node in nodes {
        ca_key(node, request, &mut findings);
    }
    findings
}

fn format_location(at: FileLocation<'_>) -> String {
    let path = at.path.display().to_string();
    match at.node {
        // A path on a remote host has that prefix already.
        Some(node) if !path.starts_with(&format!("{node}:")) => format!("{node}:{path}"),
        _ => path,
    }
}

/// The certificates seen so far, indexed by what others may share with them.
#[derive(Default)]
struct Seen<'a> {
    certificates: HashSet<&'a [u8]>,
    serials: HashMap<(&'a Serial, &'a [u8]), &'a LocatedCert<'a>>,
    keys: HashMap<&'a [u8], Vec<&'a LocatedCert<'a>>>,
    dialled: HashMap<&'a [u8], Vec<&'a LocatedCert<'a>>>,
}

impl<'a> Seen<'a> {
    /// Reports serial numbers and keys that two different certificates share.
    fn duplicates(&mut self, cert: &'a LocatedCert<'a>, findings: &mut Findings) {
        let facts = cert.facts;
        // An identical certificate has already been compared.
        if !self.certificates.insert(&facts.der) {
            return;
        }
        let serial = (&facts.serial, facts.issuer.der.as_slice());
        match self.serials.entry(serial) {
            Entry::Vacant(vacant) => {
                vacant.insert(cert);
            }
            Entry::Occupied(other) => {
                let message = format!(
                    "serial {} of {} is also that of {}: revoking one revokes both",
                    facts.serial,
                    facts.issuer.text,
                    format_location(other.get().at)
                );
                let fix = format!("reissue one of them: {}", CertificateRequest::RENEW);
                findings.warning(Rule::DuplicateSerial, cert.at, message, fix);
            }
        }
        let holders = self.keys.entry(&facts.public_key.key).or_default();
        let mut others = holders.iter();
        if let Some(other) = others.find(|other| shares_key(other, cert)) {
            let message = format!(
                "its key is also that of {}: stealing one compromises both",
                format_location(other.at)
            );
            let fix = format!(
                "reissue one of them with a key of its own: {}",
                CertificateRequest::RENEW_WITH_NEW_KEYS
            );
            findings.warning(Rule::SharedKey, cert.at, message, fix);
        }
        if holders.len() < MAX_COMPARED {
            holders.push(cert);
        }
    }

    /// Reports a server or peer certificate that is on two nodes.
    fn shared_by_nodes(&mut self, cert: &'a LocatedCert<'a>, findings: &mut Findings) {
        if !cert.used_as.is_some_and(PairUse::is_dialled) {
            return;
        }
        let holders = self.dialled.entry(&cert.facts.der).or_default();
        let other = holders.iter().find(|other| other.at.node != cert.at.node);
        if let Some(other) = other.filter(|_| cert.is_first) {
            let message = format!(
                "{} is the same certificate and key",
                format_location(other.at)
            );
            let fix = format!(
                "give every node a pair of its own: {}",
                CertificateRequest::RENEW_WITH_NEW_KEYS
            );
            findings.warning(Rule::SharedByNodes, cert.at, message, fix);
        }
        // Two entries from different nodes suffice: any later node differs from one of them.
        if holders.len() < 2 && holders.iter().all(|other| other.at.node != cert.at.node) {
            holders.push(cert);
        }
    }
}

/// True if two certificates share a key although each should have its own. Renewed certificates
/// keep their key on purpose: a CA, or a leaf with an older copy somewhere in the tree.
fn shares_key(one: &LocatedCert<'_>, other: &LocatedCert<'_>) -> bool {
    let (a, b) = (one.facts, other.facts);
    let is_copy = (one.used_as.is_none() || other.used_as.is_none())
        && a.subject.der == b.subject.der
        && a.issuer.der == b.issuer.der;
    a.public_key.same_key(&b.public_key) && !(a.is_ca() && b.is_ca()) && !is_copy
}

/// Identifies CAs by subject and key, so that a renewed CA counts as the same one.
fn identities<'a>(
    cas: impl IntoIterator<Item = &'a CertificateFacts>,
) -> BTreeSet<(&'a [u8], &'a [u8])> {
    let identity = |ca: &'a CertificateFacts| (&*ca.subject.der, &*ca.public_key.key);
    cas.into_iter().map(identity).collect()
}

/// What the CA files of the nodes are compared with.
struct Reference<'a> {
    identities: BTreeSet<(&'a [u8], &'a [u8])>,
    name: String,
}

/// Returns true if a node's only CA has issued the `given` ones, directly or through the chains in
/// its files. That is the usual set-up with an intermediate CA.
fn trusts_only_the_issuer(
    node: &Node<'_>,
    trusted: &[LocatedCert<'_>],
    given: &[CertificateFacts],
) -> bool {
    let bundle: Vec<_> = trusted.iter().map(|ca| ca.facts.clone()).collect();
    let known = node.certificates().into_iter();
    let known = known.map(|cert| cert.facts).chain(given);
    let chains: Vec<_> = known.filter(|cert| cert.is_ca()).cloned().collect();
    identities(&bundle).len() == 1
        && given.iter().any(|ca| !ca.is_root())
        && given.iter().all(|ca| ca.is_trusted_by(&bundle, &chains))
}

/// Checks that every node trusts the same CAs: the given ones, or else those of the first node that
/// has any.
fn cas_differ(nodes: &[Node<'_>], request: &CheckRequest, findings: &mut Findings) {
    let trusted: Vec<Vec<LocatedCert<'_>>> = nodes.iter().map(Node::authorities).collect();
    let mut reference = (!request.trusted.is_empty()).then(|| Reference {
        identities: identities(&request.trusted),
        name: "the trust bundle given".to_owned(),
    });
    for (node, trusted) in nodes.iter().zip(&trusted) {
        let Some(first) = trusted.first() else {
            continue;
        };
        let own = identities(trusted.iter().map(|trusted| trusted.facts));
        let Some(reference) = &reference else {
            let name = node
                .tree
                .node
                .as_ref()
                .map_or("the first tree", NodeName::as_str);
            reference = Some(Reference {
                identities: own,
                name: name.to_owned(),
            });
            continue;
        };
        if own != reference.identities && !trusts_only_the_issuer(node, trusted, &request.trusted) {
            let message = format!(
                "the CA is {} (sha256 {}), not that of {}",
                first.facts.subject.text,
                first
                    .facts
                    .fingerprint
                    .to_string()
                    .chars()
                    .take(16)
                    .collect::<String>(),
                reference.name
            );
            let fix = "put the same CA file on every node".to_owned();
            let at = node.at(first.at.path, None);
            findings.error(Rule::CaDiffers, at, message, fix);
        }
    }
}

/// Reports the private key of etcd's CA, under any file name, on a node that does not need it.
fn ca_key(node: &Node<'_>, request: &CheckRequest, findings: &mut Findings) {
    if node.tree.keeps_ca_key {
        return;
    }
    let cas = node.trusted(request);
    let public: HashSet<&[u8]> = cas.iter().map(|ca| &*ca.public_key.key).collect();
    let pairs = node.tree.expected.iter();
    let ca_key_paths = pairs.filter(|pair| pair.used_as == PairUse::Ca);
    let ca_key_paths: HashSet<&Path> = ca_key_paths.map(|pair| pair.key.as_path()).collect();
    for (path, key) in node.private_keys() {
        let public_key = key.public_key.as_ref().map(|public| &*public.key);
        let is_ca_key = public_key
            .is_some_and(|public_key| !public_key.is_empty() && public.contains(public_key));
        if is_ca_key || ca_key_paths.contains(path) {
            let message = "the CA's private key is here: whoever takes over this host can issue \
                           certificates for the whole cluster";
            let fix = format!(
                "keep it where certificates are made, and remove {}",
                path.display()
            );
            let at = node.at(path, None);
            findings.warning(Rule::CaKeyOnNode, at, message.to_owned(), fix);
        }
    }
}
