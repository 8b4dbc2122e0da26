//! Rules on individual files: readability, integrity, permissions, and unmatched keys or
//! certificates.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use etcdha_model::request::CertificateRequest;
use etcdha_model::shell_word;

use super::expected::is_key_name;
use super::finding::{Findings, Severity};
use super::pairs::{Node, ParsedFile};
use super::rule::Rule;
use super::tree::PairUse;
use crate::inspect::{Contents, Format, InspectError, Material};

/// Runs the rules on single files.
pub(super) fn check(node: &Node<'_>, findings: &mut Findings) {
    for parsed in &node.files {
        readable(node, parsed, findings);
        modes(node, parsed, findings);
    }
    for inaccessible in &node.tree.inaccessible {
        let at = node.at(&inaccessible.path, None);
        let (message, fix) = (inaccessible.message.clone(), inaccessible.fix.clone());
        findings.error(Rule::ClosedToEtcd, at, message, fix);
    }
    unmatched_files(node, findings);
}

/// Checks that the file is readable and its blocks are valid.
fn readable(node: &Node<'_>, parsed: &ParsedFile<'_>, findings: &mut Findings) {
    let at = node.at(&parsed.file.path, None);
    let contents = match (&parsed.contents, &parsed.file.contents) {
        (Some(contents), _) => contents,
        (None, Err(why)) => {
            let fix = "run the check as root, or repair the file's owner and mode".to_owned();
            return findings.error(Rule::UnreadableFile, at, why.clone(), fix);
        }
        (None, Ok(_)) => return,
    };
    for error in contents.items.iter().filter_map(|item| item.as_ref().err()) {
        let rule = match error {
            InspectError::Empty => Rule::EmptyFile,
            InspectError::Mislabelled { .. } | InspectError::Unsupported { .. } => Rule::WrongKind,
            _ => Rule::DamagedPem,
        };
        let fix = format!(
            "restore the file from a backup, or reissue it: {}",
            CertificateRequest::RENEW
        );
        findings.error(rule, at, error.to_string(), fix);
    }
    let path = &parsed.file.path;
    let in_pair = node.use_of(path).is_some() || node.is_expected_key(path);
    if contents.format == Format::Der && in_pair {
        let consequence = match node.use_of(path) {
            Some(PairUse::Ca) => "etcd starts with it and then trusts nobody",
            _ => "etcd does not start with it",
        };
        let message = format!("found DER, expected PEM: {consequence}");
        let command = if node.is_expected_key(path) {
            "pkey"
        } else {
            "x509"
        };
        let fix = at.command(|path| {
            let (der, pem) = (shell_word(path), shell_word(format!("{path}.pem")));
            format!("openssl {command} -inform der -in {der} -out {pem}")
        });
        findings.error(Rule::NotPem, at, message, fix);
    }
    stray(node, parsed, contents, findings);
}

fn stray(node: &Node<'_>, parsed: &ParsedFile<'_>, contents: &Contents, findings: &mut Findings) {
    let path = &parsed.file.path;
    if let Some(remains) = contents.stray.iter().find(|stray| stray.looks_like_pem) {
        let message = "this line looks like part of a BEGIN or END line but is malformed: etcd skips \
                       the block it belongs to";
        let fix = "repair the line: -----BEGIN CERTIFICATE----- with five dashes on each side";
        let at = node.at(path, Some(remains.line));
        findings.error(Rule::DamagedPem, at, message.to_owned(), fix.to_owned());
    } else if let Some(first) = contents.stray.first() {
        let lines = match contents.stray.len() {
            1 => "1 line of text appears".to_owned(),
            count => format!("{count} lines of text appear"),
        };
        let message =
            format!("{lines} around the PEM blocks; etcd skips them, other tools may not");
        let fix = "keep the blocks only: from each -----BEGIN to its -----END line".to_owned();
        let at = node.at(path, Some(first.line));
        findings.warning(Rule::StrayText, at, message, fix);
    }
}

/// Checks that keys are private and that others can't replace certificates.
fn modes(node: &Node<'_>, parsed: &ParsedFile<'_>, findings: &mut Findings) {
    let file = parsed.file;
    let at = node.at(&file.path, None);
    let fix = |change: &str| at.command(|path| format!("{change} {}", shell_word(path)));
    let mode = file.mode & 0o7777;
    let holds_key = parsed.private_key().is_some() || node.is_expected_key(&file.path);
    if holds_key && mode & 0o077 != 0 {
        // Group read access may be intentional; world access never is.
        let only_group_reads = mode & 0o037 == 0;
        let (severity, who) = if only_group_reads {
            (Severity::Warning, "its group")
        } else if mode & 0o007 == 0 {
            (Severity::Error, "its group")
        } else {
            (Severity::Error, "everybody on the host")
        };
        let can = if mode & 0o022 == 0 { "read" } else { "replace" };
        let message =
            format!("the private key has mode {mode:04o}, expected 0600: {who} can {can} it");
        findings.push(severity, Rule::KeyExposed, at, message, fix("chmod 600"));
    }
    if holds_key && let Some(owner) = node.tree.key_owner.filter(|owner| *owner != file.uid) {
        let message = format!(
            "the private key is owned by uid {}, expected {owner}",
            file.uid
        );
        findings.warning(Rule::KeyOwner, at, message, fix(&format!("chown {owner}")));
    }
    if !holds_key && node.use_of(&file.path).is_some() && mode & 0o022 != 0 {
        let (severity, who) = if mode & 0o002 == 0 {
            (Severity::Warning, "its group")
        } else {
            (Severity::Error, "everybody on the host")
        };
        let message =
            format!("the certificate has mode {mode:04o}, expected 0644: {who} can replace it");
        findings.push(
            severity,
            Rule::WritableByOthers,
            at,
            message,
            fix("chmod 644"),
        );
    }
}

/// Reports certificates and keys outside the expected pairs that have no counterpart in the tree.
fn unmatched_files(node: &Node<'_>, findings: &mut Findings) {
    let certificates = node.certificates();
    let public = public_keys(node);
    // Pairs have already been matched by file name.
    let pairs = node.pairs();
    let paired = pairs.iter().flat_map(|pair| [&pair.key, &pair.cert]);
    let paired: HashSet<&Path> = paired.map(PathBuf::as_path).collect();
    // An encrypted key can't be compared, so match it by file name.
    let beside = certificates.iter();
    let beside = beside.filter_map(|cert| node.key_beside(cert.at.path));
    let beside: HashSet<PathBuf> = beside.collect();
    for (path, private) in node.private_keys() {
        let public_key = private.public_key.as_ref().map(|key| key.key.as_slice());
        let partner = public_key.is_some_and(|public_key| public.contains(public_key));
        let by_name = private.public_key.is_none() && beside.contains(path);
        if !partner && !by_name && !paired.contains(path) {
            let message =
                "no certificate, request or public key in the tree belongs to this private key";
            let fix = "remove the key if nothing uses it".to_owned();
            findings.warning(
                Rule::KeyWithoutCertificate,
                node.at(path, None),
                message.to_owned(),
                fix,
            );
        }
    }
    let keys = node.private_keys().map(|(_, key)| key.public_key.as_ref());
    let keys = keys.map(|public| public.map_or(&[][..], |public| &public.key));
    let keys: HashSet<&[u8]> = keys.collect();
    // A key whose public part is unknown could belong to any certificate.
    let some_are_unknown = keys.contains(&[][..]);
    for cert in certificates
        .iter()
        .filter(|cert| cert.is_first && cert.used_as.is_none())
    {
        let has_key = some_are_unknown || keys.contains(cert.facts.public_key.key.as_slice());
        if !has_key
            && !cert.facts.is_ca()
            && node.key_beside(cert.at.path).is_none()
            && !is_key_name(cert.at.path)
        {
            let message = "no private key in the tree belongs to this certificate".to_owned();
            let fix = "put its key beside it, or remove it if nothing uses it".to_owned();
            findings.warning(Rule::CertificateWithoutKey, cert.at, message, fix);
        }
    }
}

/// Returns every public key in the tree: from certificates, CSRs and public key files.
fn public_keys<'a>(node: &'a Node<'_>) -> HashSet<&'a [u8]> {
    let items = node
        .files
        .iter()
        .flat_map(|parsed| parsed.contents.iter())
        .flat_map(Contents::readable);
    let keys = items.filter_map(|item| match &item.material {
        Material::Certificate(facts) => Some(&facts.public_key),
        Material::PublicKey(public) => Some(public),
        Material::Request(request) => Some(&request.public_key),
        _ => None,
    });
    let known = keys.map(|public| public.key.as_slice());
    known.filter(|key| !key.is_empty()).collect()
}
