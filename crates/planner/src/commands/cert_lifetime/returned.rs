//! Checks the certificates that an external CA has returned.

use etcdha_inventory::certificate_files::{BACKDATE, CertificateUse};
use etcdha_model::{Refusal, RefusalId};
use etcdha_pki::inspect::{CertificateFacts, signed_by};

/// Returns the certificate that the issuer has returned for `old`, whose CA is `ca`.
///
/// # Errors
/// It would not be accepted wherever `old` is.
pub(super) fn successor_from_issuer<'o>(
    observed: &'o CertificateUse,
    old: &CertificateFacts,
    ca: Option<&CertificateFacts>,
) -> Result<Option<&'o CertificateFacts>, Refusal> {
    // Two certificates may share a key, and each then has a successor with its own subject.
    let later = observed.returned.iter().filter(|(_, new)| {
        new.public_key.same_key(&old.public_key) && new.not_after > old.not_after
    });
    let best =
        later.max_by_key(|(_, new)| (defect(observed, old, new, ca).is_none(), new.not_after));
    let Some((path, new)) = best else {
        return Ok(None);
    };
    let Some(defect) = defect(observed, old, new, ca) else {
        return Ok(Some(new));
    };
    let what = format!("{} can't replace its predecessor: {defect}", path.display());
    Err(Refusal::new(
        RefusalId::CertificateInvalid,
        what,
        "have the request signed again, or remove that file",
    ))
}

fn defect(
    observed: &CertificateUse,
    old: &CertificateFacts,
    new: &CertificateFacts,
    ca: Option<&CertificateFacts>,
) -> Option<String> {
    if ca.is_none_or(|ca| signed_by(new, ca).is_err()) {
        return Some(format!(
            "it is not signed by the same CA, {}",
            old.issuer.text
        ));
    }
    // An issuer may write the parts of a subject in another order.
    let parts = |facts: &CertificateFacts| {
        let mut parts: Vec<_> = facts
            .subject
            .text
            .split(',')
            .map(|part| part.trim().to_owned())
            .collect();
        parts.sort();
        parts
    };
    if parts(new) != parts(old) {
        return Some(format!(
            "its subject is {}, expected {}",
            new.subject.text, old.subject.text
        ));
    }
    if new.is_ca() || new.not_before > observed.now + BACKDATE || new.not_after < observed.now {
        return Some(format!(
            "it is a CA's certificate, or is not valid now ({} to {})",
            new.not_before, new.not_after
        ));
    }
    let names: Vec<_> = new.extensions.names.iter().collect();
    if let Some(lost) = old
        .extensions
        .names
        .iter()
        .find(|name| !names.contains(name))
    {
        return Some(format!("it lacks the name {lost}"));
    }
    // Without the extension, a certificate may be used for everything.
    let allowed = new.extensions.extended_key_usage.as_ref()?;
    let both = ["server auth", "client auth"].map(str::to_owned);
    let needed = old
        .extensions
        .extended_key_usage
        .as_deref()
        .unwrap_or(&both);
    let lost = needed.iter().find(|usage| !allowed.contains(usage))?;
    Some(format!("it lacks the usage {lost}"))
}
