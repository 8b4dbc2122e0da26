//! Extracts facts from a certificate revocation list (RFC 5280 section 5).
//!
//! Invariant: a partly readable list is an error, never a shorter list.

use std::fmt;

use etcdha_model::request::SetupRequest;
use etcdha_model::{EtcdVersion, shell_word};
use jiff::Timestamp;
use serde::Serialize;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::{CertificateRevocationList, RevokedCertificate};
use x509_parser::x509::ReasonCode;

use super::HexBytes;
use super::der::{self, DerFault};
use super::extensions::{ExtensionFacts, ExtensionFault};
use super::name::NameFacts;
use super::read::{Format, read};
use super::signature::SignatureFacts;
use crate::Serial;

/// A certificate revocation list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CrlFacts {
    /// Who signed it.
    pub issuer: NameFacts,
    /// Its number, which grows with every issue.
    pub number: Option<Serial>,
    /// When it was made.
    pub this_update: Timestamp,
    /// When the next one is due.
    pub next_update: Option<Timestamp>,
    /// How it was signed.
    pub signature: SignatureFacts,
    /// Authority key identifier.
    pub authority_key_id: Option<HexBytes>,
    /// The revoked certificates, in the list's order.
    pub revoked: Vec<Revocation>,
    /// True if it has no version field, as openssl writes it without a number or extensions.
    #[serde(skip)]
    pub is_version_1: bool,
    /// The OID of an extension, of the list or of an entry, that these facts leave out.
    #[serde(skip)]
    pub other_extension: Option<String>,
    /// The list, byte for byte.
    #[serde(skip)]
    pub der: Vec<u8>,
}

/// One revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Revocation {
    /// The certificate's serial number.
    pub serial: Serial,
    /// When it was revoked.
    pub revoked_at: Timestamp,
    /// The reason, if the list gives one.
    pub reason: Option<&'static str>,
    #[serde(skip)]
    pub reason_code: Option<u8>,
    /// Since when the certificate must not be trusted, if the list says that.
    #[serde(skip)]
    pub invalid_since: Option<Timestamp>,
}

impl CrlFacts {
    /// Parses a DER list, rejecting trailing bytes.
    pub fn from_der(bytes: &[u8]) -> Result<Self, DerFault> {
        der::check_length(bytes)?;
        let (_, parsed) =
            CertificateRevocationList::from_der(bytes).map_err(|e| der::unreadable(&e))?;
        let list = &parsed.tbs_cert_list;
        der::check_length(list.as_ref())?;
        let extensions = ExtensionFacts::read(parsed.extensions())?;
        let number = parsed.extensions().iter().find_map(|extension| {
            let ParsedExtension::CRLNumber(number) = extension.parsed_extension() else {
                return None;
            };
            Some(Serial::from_unsigned(&number.to_bytes_be()))
        });
        let revoked = parsed.iter_revoked_certificates().map(revocation);
        Ok(Self {
            issuer: NameFacts::read(parsed.issuer())?,
            number,
            this_update: der::timestamp(parsed.last_update()),
            next_update: parsed.next_update().map(der::timestamp),
            signature: SignatureFacts::new(
                &parsed.signature_algorithm,
                &parsed.signature_value.data,
                list.as_ref(),
            ),
            authority_key_id: extensions.authority_key_id,
            revoked: revoked.collect::<Result<_, _>>()?,
            is_version_1: list.version.is_none_or(|version| version.0 == 0),
            other_extension: other_extension(&parsed),
            der: bytes.to_vec(),
        })
    }

    /// The entry that revokes this serial number. etcd compares serial numbers only, not issuers.
    pub fn revocation_of(&self, serial: &Serial) -> Option<&Revocation> {
        self.revoked.iter().find(|entry| &entry.serial == serial)
    }

    /// True if the next update is overdue.
    pub fn is_stale(&self, now: Timestamp) -> bool {
        self.next_update.is_some_and(|next| next < now)
    }
}

/// A form of revocation list that some releases of etcd can't read. They start with it, and then
/// reject every connection that has a certificate.
///
/// `checkCRL` in etcd's `client/pkg/transport/listener_tls.go` calls Go's `ParseCRL` up to v3.5.33,
/// and `ParseRevocationList` from v3.6.0 on. Both read a single list of version 2 in DER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrlFlaw {
    /// It is of version 1, in either encoding.
    Version1,
    Pem,
    /// More bytes follow the list, such as a second one.
    TrailingBytes,
}

impl CrlFlaw {
    /// Returns the flaw of a file. One that no release reads, such as an empty one, has none.
    pub fn of_file(bytes: &[u8]) -> Option<Self> {
        if let Err(DerFault::Trailing { .. }) = der::check_length(bytes) {
            return Some(Self::TrailingBytes);
        }
        let contents = read(bytes);
        Self::of(contents.crls().next()?, contents.format)
    }

    /// Returns the flaw of a list that was read from a file of this format.
    pub(crate) fn of(list: &CrlFacts, format: Format) -> Option<Self> {
        if list.is_version_1 {
            return Some(Self::Version1);
        }
        (format == Format::Pem).then_some(Self::Pem)
    }

    /// Returns true if this release can't read such a list.
    pub fn affects(self, release: &EtcdVersion) -> bool {
        match self {
            Self::Version1 | Self::Pem => release.at_least(3, 6, 0),
            Self::TrailingBytes => !release.at_least(3, 6, 0),
        }
    }

    /// Returns the command that rewrites the file in the form that all releases read.
    pub fn fix(self, file: &str) -> String {
        let path = shell_word(file);
        match self {
            // A list of another version needs a new signature.
            Self::Version1 => SetupRequest::RefreshRevocations(Some(file.into())).to_string(),
            Self::Pem => format!("openssl crl -in {path} -outform der -out {path}"),
            Self::TrailingBytes => {
                format!("openssl crl -inform der -in {path} -outform der -out {path}")
            }
        }
    }
}

impl fmt::Display for CrlFlaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Version1 => "is of version 1",
            Self::Pem => "is PEM",
            Self::TrailingBytes => "has more bytes after its end",
        })
    }
}

fn other_extension(list: &CertificateRevocationList<'_>) -> Option<String> {
    use ParsedExtension::{AuthorityKeyIdentifier, CRLNumber, InvalidityDate, ReasonCode};
    let of_list = list.extensions().iter().find(|it| {
        !matches!(
            it.parsed_extension(),
            CRLNumber(_) | AuthorityKeyIdentifier(_)
        )
    });
    let mut of_entries = list
        .iter_revoked_certificates()
        .flat_map(RevokedCertificate::extensions);
    let of_entry =
        of_entries.find(|it| !matches!(it.parsed_extension(), ReasonCode(_) | InvalidityDate(_)));
    Some(of_list.or(of_entry)?.oid.to_id_string())
}

fn revocation(entry: &RevokedCertificate<'_>) -> Result<Revocation, ExtensionFault> {
    let broken = |extension: &&_| {
        let extension: &x509_parser::extensions::X509Extension<'_> = extension;
        extension.parsed_extension().error().is_some()
    };
    if let Some(extension) = entry.extensions().iter().find(broken) {
        let oid = extension.oid.to_id_string();
        return Err(ExtensionFault::Unreadable { oid });
    }
    Ok(Revocation {
        serial: Serial::new(entry.raw_serial()),
        revoked_at: der::timestamp(entry.revocation_date),
        reason: entry.reason_code().map(|(_, code)| reason(code)),
        reason_code: entry.reason_code().map(|(_, code)| code.0),
        invalid_since: entry
            .invalidity_date()
            .map(|(_, time)| der::timestamp(time)),
    })
}

/// Returns the name of a reason code (RFC 5280 section 5.3.1).
fn reason(code: ReasonCode) -> &'static str {
    match code.0 {
        0 => "unspecified",
        1 => "key compromise",
        2 => "CA compromise",
        3 => "affiliation changed",
        4 => "superseded",
        5 => "cessation of operation",
        6 => "certificate hold",
        8 => "removed from CRL",
        9 => "privilege withdrawn",
        10 => "AA compromise",
        _ => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEM: &[u8] = include_bytes!("../../../../tests/data/pki/p521-ca.crl");
    const VERSION_1: &[u8] = include_bytes!("../../../../tests/data/pki/version-1.crl");

    fn as_der(pem: &[u8]) -> Vec<u8> {
        read(pem).crls().next().unwrap().der.clone()
    }

    #[test]
    fn only_one_list_of_version_2_in_der_suits_every_release() {
        let der = as_der(PEM);
        for (file, flaw) in [
            (PEM, Some(CrlFlaw::Pem)),
            (VERSION_1, Some(CrlFlaw::Version1)),
            (&as_der(VERSION_1), Some(CrlFlaw::Version1)),
            (&der.repeat(2), Some(CrlFlaw::TrailingBytes)),
            (&der, None),
        ] {
            assert_eq!(CrlFlaw::of_file(file), flaw);
        }
    }
}
