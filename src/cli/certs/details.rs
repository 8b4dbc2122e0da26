//! The detailed view of one block, with one line per field.

use std::fmt::Display;

use etcdha_model::counted;
use etcdha_pki::Serial;
use etcdha_pki::check::WARN_DAYS;
use etcdha_pki::inspect::{
    CertificateFacts, CrlFacts, ExtensionFacts, Item, Material, RequestFacts, ValidityStatus,
};
use jiff::Timestamp;

use crate::cli::output::{Page, Style, sanitize};

/// Width of the column of labels.
const LABEL: usize = 16;

/// The most revocations to list; JSON output has all of them.
const MAX_REVOKED: usize = 20;

/// Prints a block under a title.
pub(super) fn details(page: &mut Page, title: &str, item: &Item, now: Timestamp) {
    page.line(Style::Strong.paint(title));
    match &item.material {
        Material::Certificate(facts) => certificate(page, facts, now),
        Material::PrivateKey(facts) => {
            field(page, "key", facts);
            field(page, "encoding", facts.encoding);
        }
        Material::PublicKey(facts) => field(page, "key", facts),
        Material::Request(facts) => request(page, facts),
        Material::Crl(facts) => crl(page, facts, now),
        Material::Parameters => {}
    }
}

fn field(page: &mut Page, label: &str, value: impl Display) {
    let value = value.to_string();
    let value = match value.as_str() {
        "" => "-".into(),
        value => sanitize(value),
    };
    page.line(format!("  {label:<LABEL$}{value}"));
}

/// Like [`field`], for a value that is already styled.
fn styled_field(page: &mut Page, label: &str, value: &str) {
    page.line(format!("  {label:<LABEL$}{value}"));
}

fn certificate(page: &mut Page, facts: &CertificateFacts, now: Timestamp) {
    field(page, "subject", &facts.subject.text);
    let self_signed = if facts.self_signed {
        "  (self-signed)"
    } else {
        ""
    };
    field(
        page,
        "issuer",
        format!("{}{self_signed}", facts.issuer.text),
    );
    extensions(page, &facts.extensions);
    field(page, "valid from", facts.not_before);
    let until = format!("{}  {}", facts.not_after, remaining_lifetime(facts, now));
    styled_field(page, "valid until", &until);
    field(page, "key", &facts.public_key);
    field(page, "signed with", &facts.signature.algorithm);
    field(page, "serial", &facts.serial);
    if page.is_wide() {
        field(page, "", facts.serial.decimal());
    }
    field(page, "key id", list(&facts.extensions.subject_key_id, ""));
    field(
        page,
        "issuer key id",
        list(&facts.extensions.authority_key_id, ""),
    );
    field(page, "sha256", &facts.fingerprint);
}

fn extensions(page: &mut Page, facts: &ExtensionFacts) {
    field(page, "names", names(facts));
    field(
        page,
        "key usage",
        list(facts.key_usage.iter().flatten(), ", "),
    );
    field(
        page,
        "extended usage",
        list(facts.extended_key_usage.iter().flatten(), ", "),
    );
    let ca = match facts.basic_constraints {
        Some(it) if it.ca => match it.path_len {
            Some(limit) => format!("yes, at most {limit} intermediate CAs below it"),
            None => "yes".to_owned(),
        },
        _ => "no".to_owned(),
    };
    field(page, "CA", ca);
    if let Some(constraints) = &facts.name_constraints {
        field(page, "may sign for", list(&constraints.permitted, " "));
        field(page, "but not for", list(&constraints.excluded, " "));
    }
    if !facts.unknown_critical.is_empty() {
        field(page, "unknown", list(&facts.unknown_critical, " "));
    }
}

/// Joins all names. An empty name is shown as `""`, so that it stays visible.
pub(super) fn names(facts: &ExtensionFacts) -> String {
    let shown = |name: String| match name.as_str() {
        "" => "\"\"".to_owned(),
        _ => name,
    };
    list(facts.names.iter().map(shown), " ")
}

fn request(page: &mut Page, facts: &RequestFacts) {
    field(page, "subject", &facts.subject.text);
    extensions(page, &facts.extensions);
    field(page, "key", &facts.public_key);
    field(page, "signed with", &facts.signature.algorithm);
    match facts.verify() {
        Ok(()) => field(page, "signature", "made with its own key"),
        Err(fault) => styled_field(page, "signature", &Style::Bad.paint(&fault.to_string())),
    }
}

fn crl(page: &mut Page, facts: &CrlFacts, now: Timestamp) {
    field(page, "issuer", &facts.issuer.text);
    let number = facts.number.as_ref().map(Serial::decimal);
    field(page, "number", list(&number, ""));
    field(page, "made", facts.this_update);
    let next = list(facts.next_update, "");
    if facts.is_stale(now) {
        styled_field(
            page,
            "next due",
            &Style::Bad.paint(&format!("{next}  overdue")),
        );
    } else {
        field(page, "next due", next);
    }
    field(page, "signed with", &facts.signature.algorithm);
    field(page, "revoked", counted(facts.revoked.len(), "certificate"));
    for entry in facts.revoked.iter().take(MAX_REVOKED) {
        let reason = entry.reason.unwrap_or("no reason given");
        field(
            page,
            "",
            format!("{}  {}  {reason}", entry.serial, entry.revoked_at),
        );
    }
    if facts.revoked.len() > MAX_REVOKED {
        field(page, "", "… all of them: -o json");
    }
}

/// Joins values.
pub(super) fn list<T: Display>(values: impl IntoIterator<Item = T>, between: &str) -> String {
    let texts: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
    texts.join(between)
}

/// Formats the remaining lifetime: `364d`, `expired 3d ago`, `not yet` or `no end`. Highlighted if
/// it needs attention.
pub(super) fn remaining_lifetime(facts: &CertificateFacts, now: Timestamp) -> String {
    match facts.validity_at(now) {
        ValidityStatus::NotYetValid => Style::Bad.paint("not yet"),
        ValidityStatus::Expired { days_ago } => {
            Style::Bad.paint(&format!("expired {days_ago}d ago"))
        }
        ValidityStatus::Valid { .. }
            if facts.not_after.as_second() == Timestamp::MAX.as_second() =>
        {
            "no end".to_owned()
        }
        ValidityStatus::Valid { days_left } if days_left < WARN_DAYS => {
            Style::Warn.paint(&format!("{days_left}d"))
        }
        ValidityStatus::Valid { days_left } => format!("{days_left}d"),
    }
}
