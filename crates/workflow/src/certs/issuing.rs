//! Turns the cluster file and the templates into certificate requests.
//!
//! Everything is resolved here, so that issuing has nothing to decide.

use std::collections::BTreeMap;

use etcdha_engine::parse_key;
use etcdha_host::client_key::KeyFile;
use etcdha_host::{HostPath, Hosts, files};
use etcdha_model::{CaFiles, PkiSpec};
use etcdha_pki::{
    CertificateAuthority, Parsed, Strictness, TemplateDefaults, TemplateSet, parse_lifetime,
};

use crate::IssuingError;

/// Loads the templates. Files in the operator's directory override the built-in ones, which take
/// their defaults from the cluster file.
///
/// # Errors
/// If a directory or file can't be read, or a template or lifetime is invalid.
pub(crate) fn load_templates(
    pki: &PkiSpec,
    strictness: Strictness,
) -> Result<Parsed<TemplateSet>, IssuingError> {
    let directory = pki.templates.as_deref();
    let mut own = BTreeMap::new();
    if let Some(directory) = directory {
        // A named directory that does not exist is an error, not an empty set.
        files::require_dir(directory)?;
        for name in files::list(directory)? {
            if name.ends_with(".json") {
                own.insert(name.clone(), files::read(directory.join(&name))?);
            }
        }
    }
    let shown = directory
        .map(|directory| directory.display().to_string())
        .unwrap_or_default();
    let parsed = TemplateSet::parse_with_profile(&own, &shown, pki.profile.as_deref(), strictness)?;
    let defaults = TemplateDefaults {
        key_algorithm: pki.key_algorithm,
        leaf_validity: lifetime("pki.leafValidity", pki.leaf_validity.as_deref())?,
        ca_validity: lifetime("pki.caValidity", pki.ca_validity.as_deref())?,
    };
    Ok(Parsed {
        value: parsed.value.with_defaults(defaults),
        warnings: parsed.warnings,
    })
}

/// Loads the CA that signs. The text of an error says what is wrong with which file.
///
/// # Errors
/// If a file is missing or unreadable, the passphrase is missing or wrong, the key does not match
/// the certificate, or the certificate is not a CA.
pub(crate) fn load_authority(
    cert: &HostPath,
    key: &HostPath,
    passphrase: Option<&str>,
) -> Result<CertificateAuthority, String> {
    // The certificate's file may hold the key, too.
    let read = |path: &HostPath| match KeyFile::read_optional(path) {
        Ok(Some(file)) => Ok(file),
        Ok(None) => Err(format!("{path} does not exist")),
        Err(error) => Err(format!("{error}: {}", error.source)),
    };
    let (cert_file, key_file) = (read(cert)?, read(key)?);
    let parsed = parse_key(&key_file, passphrase).map_err(|error| format!("{key}: {error}"))?;
    CertificateAuthority::from_pem(&cert_file.pem, parsed)
        .map_err(|error| format!("{cert}: {error}"))
}

/// Like [`load_authority`], for paths as the cluster file has them.
pub(crate) fn load_declared_authority(
    hosts: &Hosts,
    files: &CaFiles,
    passphrase: Option<&str>,
) -> Result<CertificateAuthority, String> {
    let (cert, key) = (hosts.resolve(&files.cert), hosts.resolve(&files.key));
    load_authority(&cert, &key, passphrase)
}

pub(crate) fn lifetime(
    field: &'static str,
    text: Option<&str>,
) -> Result<Option<jiff::SignedDuration>, IssuingError> {
    let Some(text) = text else { return Ok(None) };
    if let Some(advice) = etcdha_model::minutes_meant_as_months(text) {
        let reason = format!("{text:?} is less than a day: {advice}");
        return Err(IssuingError::Lifetime { field, reason });
    }
    match parse_lifetime(text) {
        Ok(parsed) => Ok(Some(parsed.length)),
        Err(error) => Err(IssuingError::Lifetime {
            field,
            reason: error.to_string(),
        }),
    }
}
