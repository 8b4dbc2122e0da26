//! Parses the fields of one signing profile.
//!
//! Invariant: every field of cfssl's `config.SigningProfile` is honoured, is recorded as a reason
//! to reject the profile when it is used, or causes a warning.

use jiff::Timestamp;
use regex::Regex;

use super::csr_template::{backdate, path_len};
use super::der;
use super::profile::{CaConstraint, CsrWhitelist, Profile};
use super::signing_config::Entry;
use super::template::TemplateProblem;
use super::template_fields::{Fields, ParseResult, TemplateParser, check_url};
use super::template_json::Value;
use super::usage::Usages;

const FIELDS: &[&str] = &[
    "usages",
    "issuer_urls",
    "ocsp_url",
    "crl_url",
    "ca_constraint",
    "ocsp_no_check",
    "expiry",
    "backdate",
    "auth_key",
    "copy_extensions",
    "prev_auth_key",
    "remote",
    "not_before",
    "not_after",
    "name_whitelist",
    "auth_remote",
    "ct_log_servers",
    "allowed_extensions",
    "cert_store",
    "lint_error_level",
    "ignored_lints",
    "ignored_lint_sources",
    "Policies",
    "CSRWhitelist",
    "ClientProvidesSerialNumbers",
];

/// Unsupported fields, with the reason. A profile that sets one is rejected when it is used.
const UNSUPPORTED_FIELDS: &[(&str, &str)] = &[
    (
        "remote",
        "certificates are signed here, not by a remote cfssl; remove it",
    ),
    (
        "auth_remote",
        "certificates are signed here, not by a remote cfssl; remove it",
    ),
    (
        "ct_log_servers",
        "certificates are not sent to a transparency log; remove it",
    ),
    (
        "cert_store",
        "certificates are not recorded in a database; remove it",
    ),
    ("lint_error_level", "zlint is not built in; set it to 0"),
    ("ignored_lints", "zlint is not built in; remove it"),
    ("ignored_lint_sources", "zlint is not built in; remove it"),
    (
        "Policies",
        "certificate policies are not written; remove it",
    ),
    (
        "ClientProvidesSerialNumbers",
        "serial numbers are always random; set it to false",
    ),
];

/// Reads a profile, recording the reason if it can't be used.
pub(super) fn entry(
    parser: &mut TemplateParser<'_>,
    name: &str,
    value: &Value,
    path: &str,
) -> ParseResult<Entry> {
    let fields = Fields::new(parser, value, path, FIELDS)?;
    let refused = UNSUPPORTED_FIELDS
        .iter()
        .find_map(|(key, reason)| fields.refusal(parser, key, reason));
    for key in ["auth_key", "prev_auth_key"] {
        if let Some(value) = fields.value(key).filter(|_| fields.is_set(key)) {
            let note = "has no effect: certificates are signed here, not through an API";
            parser.note(value.at, &fields.path(key), note)?;
        }
    }
    let profile = match refused {
        // A remote profile needs neither usages nor expiry, so skip the remaining fields.
        Some(_) => Profile::blank(name),
        None => profile(parser, name, &fields)?,
    };
    Ok(Entry { profile, refused })
}

fn profile(
    parser: &mut TemplateParser<'_>,
    name: &str,
    fields: &Fields<'_>,
) -> ParseResult<Profile> {
    let not_before = time(parser, fields, "not_before")?;
    let not_after = time(parser, fields, "not_after")?;
    if let (Some(start), Some(end), Some(value)) =
        (not_before, not_after, fields.value("not_after"))
        && end <= start
    {
        let expected = "a time after not_before";
        return Err(parser.invalid(value, &fields.path("not_after"), expected));
    }
    let Some(expiry) = fields.duration(parser, "expiry")? else {
        let expected = "write a lifetime such as \"8760h\"";
        return Err(parser.missing(fields.at, fields.path("expiry"), expected));
    };
    Ok(Profile {
        name: name.to_owned(),
        usages: usages(parser, fields)?,
        expiry,
        backdate: backdate(parser, fields)?,
        not_before,
        not_after,
        ca: ca_constraint(parser, fields)?,
        issuer_urls: issuer_urls(parser, fields)?,
        ocsp_url: fields.url(parser, "ocsp_url")?,
        crl_url: fields.url(parser, "crl_url")?,
        ocsp_no_check: fields.flag(parser, "ocsp_no_check")?,
        name_whitelist: whitelist(parser, fields)?,
        copy_extensions: fields.flag(parser, "copy_extensions")?,
        allowed_extensions: allowed_extensions(parser, fields)?,
        csr_whitelist: csr_whitelist(parser, fields)?,
    })
}

fn usages(parser: &TemplateParser<'_>, fields: &Fields<'_>) -> ParseResult<Usages> {
    let mut usages = Usages::default();
    for (value, text) in fields.texts(parser, "usages")? {
        usages.add(text).map_err(|error| {
            let (found, expected) = (value.to_string(), error.to_string());
            let expected = match error.nearest {
                Some(nearest) => format!("{nearest:?}"),
                None => expected.rsplit("expected ").next().unwrap_or("").to_owned(),
            };
            let field = fields.path("usages");
            parser.finding(
                value.at,
                TemplateProblem::Invalid {
                    field,
                    found,
                    expected,
                },
            )
        })?;
    }
    Ok(usages)
}

fn time(
    parser: &TemplateParser<'_>,
    fields: &Fields<'_>,
    key: &str,
) -> ParseResult<Option<Timestamp>> {
    let (Some(value), Some(text)) = (fields.value(key), fields.non_empty(parser, key)?) else {
        return Ok(None);
    };
    let expected = "a time such as 2030-01-31T00:00:00Z";
    let fail = |_| parser.invalid(value, &fields.path(key), expected);
    text.parse().map(Some).map_err(fail)
}

fn ca_constraint(
    parser: &mut TemplateParser<'_>,
    fields: &Fields<'_>,
) -> ParseResult<Option<CaConstraint>> {
    let Some(value) = fields.value("ca_constraint") else {
        return Ok(None);
    };
    let path = fields.path("ca_constraint");
    let known = ["is_ca", "max_path_len", "max_path_len_zero"];
    let fields = Fields::new(parser, value, &path, &known)?;
    if fields.flag(parser, "is_ca")? {
        let path_len = path_len(parser, &fields, "max_path_len", "max_path_len_zero")?;
        return Ok(Some(CaConstraint { path_len }));
    }
    for key in ["max_path_len", "max_path_len_zero"] {
        if let Some(value) = fields.value(key).filter(|_| fields.is_set(key)) {
            let note = "has no effect without \"is_ca\": true";
            parser.note(value.at, &fields.path(key), note)?;
        }
    }
    Ok(None)
}

fn issuer_urls(parser: &TemplateParser<'_>, fields: &Fields<'_>) -> ParseResult<Vec<String>> {
    let texts = fields.texts(parser, "issuer_urls")?.into_iter();
    texts
        .map(|(value, text)| check_url(parser, value, text, &fields.path("issuer_urls")))
        .collect()
}

fn whitelist(parser: &TemplateParser<'_>, fields: &Fields<'_>) -> ParseResult<Option<Regex>> {
    let key = "name_whitelist";
    let (Some(value), Some(text)) = (fields.value(key), fields.non_empty(parser, key)?) else {
        return Ok(None);
    };
    Regex::new(text).map(Some).map_err(|error| {
        let reason = error.to_string();
        let reason = reason.lines().last().unwrap_or_default();
        let expected = format!("a regular expression ({reason})");
        parser.invalid(value, &fields.path(key), expected)
    })
}

fn allowed_extensions(
    parser: &TemplateParser<'_>,
    fields: &Fields<'_>,
) -> ParseResult<Vec<Vec<u64>>> {
    let texts = fields.texts(parser, "allowed_extensions")?.into_iter();
    texts
        .map(|(value, text)| {
            let field = fields.path("allowed_extensions");
            let expected = "an object identifier such as 1.3.6.1.5.5.7.1.24";
            der::parse_dotted(text).map_err(|_| parser.invalid(value, &field, expected))
        })
        .collect()
}

fn csr_whitelist(
    parser: &mut TemplateParser<'_>,
    fields: &Fields<'_>,
) -> ParseResult<Option<CsrWhitelist>> {
    let Some(value) = fields.value("CSRWhitelist") else {
        return Ok(None);
    };
    let path = fields.path("CSRWhitelist");
    let known = [
        "Subject",
        "PublicKeyAlgorithm",
        "PublicKey",
        "SignatureAlgorithm",
        "DNSNames",
        "IPAddresses",
        "EmailAddresses",
        "URIs",
    ];
    let fields = Fields::new(parser, value, &path, &known)?;
    // Key and signature algorithms follow from the keys, so these fields are only type-checked.
    for key in ["PublicKeyAlgorithm", "SignatureAlgorithm"] {
        fields.flag(parser, key)?;
    }
    let whitelist = CsrWhitelist {
        subject: fields.flag(parser, "Subject")?,
        public_key: fields.flag(parser, "PublicKey")?,
        dns_names: fields.flag(parser, "DNSNames")?,
        ip_addresses: fields.flag(parser, "IPAddresses")?,
        email_addresses: fields.flag(parser, "EmailAddresses")?,
        uris: fields.flag(parser, "URIs")?,
    };
    if !whitelist.public_key {
        let expected = "set it to true: nothing can be issued without the public key";
        return Err(parser.missing(fields.at, fields.path("PublicKey"), expected));
    }
    Ok(Some(whitelist))
}
