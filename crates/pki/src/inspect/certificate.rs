//! Extracts facts from an X.509 certificate (RFC 5280).
//!
//! Invariant: the facts keep the certificate's raw bytes, so that comparisons and re-encoding work
//! on exactly what was signed.

use etcdha_model::Sha256;
use jiff::Timestamp;
use serde::Serialize;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::HexBytes;
use super::der::{self, DerFault};
use super::extensions::ExtensionFacts;
use super::name::NameFacts;
use super::public_key::PublicKeyFacts;
use super::signature::{SignatureFacts, SignatureFault};
use crate::Serial;

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateFacts {
    pub subject: NameFacts,
    pub issuer: NameFacts,
    /// The serial number.
    pub serial: Serial,
    /// Version, 1 to 3. Only version 3 has extensions.
    pub version: u32,
    /// First instant at which it is valid.
    pub not_before: Timestamp,
    /// Last instant at which it is valid. "Never" (year 9999) becomes the maximum timestamp.
    pub not_after: Timestamp,
    /// The certified key.
    pub public_key: PublicKeyFacts,
    /// How it was signed.
    pub signature: SignatureFacts,
    #[serde(flatten)]
    pub extensions: ExtensionFacts,
    /// SHA-256 of the whole certificate.
    #[serde(rename = "sha256")]
    pub fingerprint: HexBytes,
    /// True if it is signed with its own key.
    pub self_signed: bool,
    /// The certificate, byte for byte.
    #[serde(skip)]
    pub der: Vec<u8>,
}

/// A certificate's validity at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidityStatus {
    /// The validity period has not begun.
    NotYetValid,
    /// The certificate is valid.
    Valid {
        /// Whole days until it ends.
        days_left: i64,
    },
    /// The certificate has expired.
    Expired {
        /// Whole days since it ended.
        days_ago: i64,
    },
}

impl CertificateFacts {
    /// True for two certificates of one CA, such as those from before and after its renewal.
    pub fn is_same_ca(&self, other: &Self) -> bool {
        self.der == other.der
            || self.subject.der == other.subject.der && self.public_key.same_key(&other.public_key)
    }

    /// True if a bundle has this CA, in a certificate that lasts at least as long.
    pub fn is_covered_by(&self, bundle: &[Self]) -> bool {
        bundle
            .iter()
            .any(|it| it.is_same_ca(self) && it.not_after >= self.not_after)
    }

    /// Parses a DER certificate, rejecting trailing bytes.
    pub fn from_der(bytes: &[u8]) -> Result<Self, DerFault> {
        der::check_length(bytes)?;
        let (_, parsed) = X509Certificate::from_der(bytes).map_err(|e| der::unreadable(&e))?;
        let tbs = parsed.tbs_certificate.as_ref();
        der::check_length(tbs)?;
        let subject = NameFacts::read(parsed.subject())?;
        let issuer = NameFacts::read(parsed.issuer())?;
        let public_key = PublicKeyFacts::read(parsed.public_key());
        let signature = SignatureFacts::new(
            &parsed.signature_algorithm,
            &parsed.signature_value.data,
            tbs,
        );
        let own_key = || !matches!(signature.verify(&public_key), Err(SignatureFault::Invalid));
        Ok(Self {
            self_signed: subject.der == issuer.der && own_key(),
            serial: Serial::new(parsed.raw_serial()),
            version: parsed.version().0.saturating_add(1),
            not_before: der::timestamp(parsed.validity().not_before),
            not_after: der::timestamp(parsed.validity().not_after),
            extensions: ExtensionFacts::read(parsed.extensions())?,
            fingerprint: HexBytes(Sha256::digest(bytes).to_vec()),
            der: bytes.to_vec(),
            subject,
            issuer,
            public_key,
            signature,
        })
    }

    /// True if the basic constraints mark it as a CA.
    pub fn is_ca(&self) -> bool {
        self.extensions.basic_constraints.is_some_and(|it| it.ca)
    }

    /// The maximum number of intermediate CAs below it, or `None` for no limit.
    pub fn path_len(&self) -> Option<u32> {
        self.extensions.basic_constraints.and_then(|it| it.path_len)
    }

    /// Whole days from `now` to the end; negative once it has ended.
    pub fn days_left(&self, now: Timestamp) -> i64 {
        const DAY: i64 = 24 * 60 * 60;
        (self.not_after.as_second() - now.as_second()).div_euclid(DAY)
    }

    /// Returns the validity at `now`. Both bounds are inclusive (RFC 5280 section 4.1.2.5).
    pub fn validity_at(&self, now: Timestamp) -> ValidityStatus {
        let days_left = self.days_left(now);
        if now.as_second() < self.not_before.as_second() {
            ValidityStatus::NotYetValid
        } else if now.as_second() > self.not_after.as_second() {
            ValidityStatus::Expired {
                days_ago: -days_left - 1,
            }
        } else {
            ValidityStatus::Valid { days_left }
        }
    }
}
