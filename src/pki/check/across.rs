//! Do the certificates of one node and of all nodes get along with each other?

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;

use super::finding::{At, Findings};
use super::pairs::{Held, Node};
use super::rule::Rule;
use super::tree::{CheckRequest, PairUse};
use crate::model::NodeName;
use crate::pki::inspect::{CertificateFacts, SerialNumber};

/// Most holders of one key or certificate that a further one is compared with: those that differ in
/// what they are for come first, and thousands of equal ones must not cost their square.
const COMPARED: usize = 8;

/// Runs the rules that compare.
pub(super) fn check(nodes: &[Node<'_>], request: &CheckRequest) -> Findings {
    let mut findings = Findings::default();
    let all: Vec<Held<'_>> = nodes.iter().flat_map(Node::certificates).collect();
    let mut met = Met::default();
    for held in &all {
        met.duplicates(held, &mut findings);
        met.shared_by_nodes(held, &mut findings);
    }
    cas_differ(nodes, request, &mut findings);
    for node in nodes {
        ca_key(node, request, &mut findings);
    }
    findings
}

fn place(at: At<'_>) -> String {
    match at.node {
        Some(node) => format!("{node}:{}", at.path.display()),
        None => at.path.display().to_string(),
    }
}

/// The certificates that were looked at already, by what others may share with them.
#[derive(Default)]
struct Met<'a> {
    certificates: HashSet<&'a [u8]>,
    serials: HashMap<(&'a SerialNumber, &'a [u8]), &'a Held<'a>>,
    keys: HashMap<&'a [u8], Vec<&'a Held<'a>>>,
    dialled: HashMap<&'a [u8], Vec<&'a Held<'a>>>,
}

impl<'a> Met<'a> {
    /// Serial numbers and keys that two different certificates share.
    fn duplicates(&mut self, held: &'a Held<'a>, findings: &mut Findings) {
        let facts = held.facts;
        // A copy of a certificate that was met before was compared there.
        if !self.certificates.insert(&facts.der) {
            return;
        }
        let serial = (&facts.serial, facts.issuer.der.as_slice());
        match self.serials.entry(serial) {
            Entry::Vacant(vacant) => {
                vacant.insert(held);
            }
            Entry::Occupied(other) => {
                let message = format!(
                    "serial {} of {} is also that of {}: revoking one revokes both",
                    facts.serial,
                    facts.issuer.text,
                    place(other.get().at)
                );
                let fix = "reissue one of them: etcdha certs renew".to_owned();
                findings.warning(Rule::DuplicateSerial, held.at, message, fix);
            }
        }
        let holders = self.keys.entry(&facts.public_key.key).or_default();
        let mut others = holders.iter();
        if let Some(other) = others.find(|other| shares_key(other, held)) {
            let message = format!(
                "its key is also that of {}: who steals one has both",
                place(other.at)
            );
            let fix = "reissue one of them with a key of its own: etcdha certs renew --new-key";
            findings.warning(Rule::SharedKey, held.at, message, fix.to_owned());
        }
        if holders.len() < COMPARED {
            holders.push(held);
        }
    }

    /// The same server or peer certificate on two nodes.
    fn shared_by_nodes(&mut self, held: &'a Held<'a>, findings: &mut Findings) {
        if !held.used_as.is_some_and(PairUse::is_dialled) {
            return;
        }
        let holders = self.dialled.entry(&held.facts.der).or_default();
        let other = holders.iter().find(|other| other.at.node != held.at.node);
        if let Some(other) = other.filter(|_| held.is_first) {
            let message = format!("{} is the same certificate and key", place(other.at));
            let fix = "give every node a pair of its own: etcdha certs renew --new-key".to_owned();
            findings.warning(Rule::SharedByNodes, held.at, message, fix);
        }
        // Whoever comes next is on another node than one of two.
        if holders.len() < 2 && holders.iter().all(|other| other.at.node != held.at.node) {
            holders.push(held);
        }
    }
}

/// True where two certificates have one key that should have one each. Those that were renewed keep
/// theirs on purpose: a CA, and a leaf of which an older copy lies somewhere in the tree.
fn shares_key(one: &Held<'_>, other: &Held<'_>) -> bool {
    let (a, b) = (one.facts, other.facts);
    let is_copy = (one.used_as.is_none() || other.used_as.is_none())
        && a.subject.der == b.subject.der
        && a.issuer.der == b.issuer.der;
    a.public_key.same_key(&b.public_key) && !(a.is_ca() && b.is_ca()) && !is_copy
}

/// Who a CA is: its name and its key. A CA that was renewed is still the same one.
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

/// Every node must trust the same CAs: those given, or else those of the first node that has some.
fn cas_differ(nodes: &[Node<'_>], request: &CheckRequest, findings: &mut Findings) {
    let held: Vec<Vec<Held<'_>>> = nodes.iter().map(Node::authorities).collect();
    let mut reference = (!request.trusted.is_empty()).then(|| Reference {
        identities: identities(&request.trusted),
        name: "the trust bundle given".to_owned(),
    });
    for (node, held) in nodes.iter().zip(&held) {
        let Some(first) = held.first() else {
            continue;
        };
        let own = identities(held.iter().map(|held| held.facts));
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
        if own != reference.identities {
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
            let fix = "put one and the same CA file on every node".to_owned();
            let at = node.at(first.at.path, None);
            findings.error(Rule::CaDiffers, at, message, fix);
        }
    }
}

/// The private key of etcd's CA on a node that need not have it, under whatever name.
fn ca_key(node: &Node<'_>, request: &CheckRequest, findings: &mut Findings) {
    if node.tree.keeps_ca_key {
        return;
    }
    let cas = node.trusted(request);
    let public: HashSet<&[u8]> = cas.iter().map(|ca| &*ca.public_key.key).collect();
    let pairs = node.tree.expected.iter();
    let places = pairs.filter(|pair| pair.used_as == PairUse::Ca);
    let places: HashSet<&Path> = places.map(|pair| pair.key.as_path()).collect();
    for (path, key) in node.private_keys() {
        let half = key.public_key.as_ref().map(|public| &*public.key);
        let is_ca_key = half.is_some_and(|half| !half.is_empty() && public.contains(half));
        if is_ca_key || places.contains(path) {
            let message = "the CA's private key lies here: who takes this host can issue \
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
