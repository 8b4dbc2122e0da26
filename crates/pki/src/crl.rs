//! Creates and extends certificate revocation lists (CRLs).
//!
//! Invariant: a list belongs to the CA (issuer equal byte for byte, signature verified), its number
//! increases, and it keeps every entry of the previous list. etcd reads only DER
//! (`client-crl-file`) and checks nothing but serial numbers, so a wrong list would go unnoticed
//! until it matters.

use std::fmt;
use std::str::FromStr;

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, Issuer, KeyIdMethod, RevokedCertParams,
    SerialNumber,
};

use super::authority::CertificateAuthority;
use super::certificate::date;
use super::inspect::CrlFacts;
use super::key::KeyError;
use super::pem::{PemError, pem_blocks, pem_encode};
use super::serial::{Serial, SerialError};
use super::signed::{Draft, Signed};

/// Index of the issuer field in TBSCertList (RFC 5280 section 5.1).
const ISSUER_FIELD: usize = 2;

/// An error reading or creating a revocation list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CrlError {
    /// The file is not valid PEM.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// The PEM file contains no CRL.
    #[error("no revocation list in the file: found {found}; expected X509 CRL")]
    NoList {
        /// The labels of the blocks that were found.
        found: String,
    },
    /// The CRL can't be parsed.
    #[error("malformed revocation list: {reason}")]
    Malformed {
        /// The parser's error.
        reason: String,
    },
    /// The CRL was issued by another CA.
    #[error("the revocation list is {found}'s; expected one of {expected}")]
    OtherIssuer {
        /// The CRL's issuer.
        found: String,
        /// The subject of the given CA.
        expected: String,
    },
    /// The CRL's signature does not verify with the CA's key.
    #[error("the revocation list's signature is not {subject}'s: it was changed, or uses SHA-1")]
    Signature {
        /// The CA.
        subject: String,
    },
    /// The CRL has an extension that would be lost when it is extended.
    #[error("the revocation list carries extension {oid}, which would be lost; make a new list")]
    Extension {
        /// Its object identifier.
        oid: String,
    },
    /// The lifetime is not positive, or ends outside the range of dates.
    #[error("a next update after {lifetime} is impossible: expected one such as 8760h")]
    NextUpdate {
        /// The lifetime, as cfssl writes it.
        lifetime: String,
    },
    /// A serial number is invalid.
    #[error(transparent)]
    Serial(#[from] SerialError),
    /// The CA's key can't sign.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// rcgen refused to encode it.
    #[error("the revocation list can't be encoded: {reason}")]
    Encoding {
        /// rcgen's reason.
        reason: String,
    },
}

/// Why a certificate is revoked. Displayed and parsed with the names of RFC 5280 section 5.3.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RevocationReason {
    /// Its private key was exposed.
    KeyCompromise,
    /// The CA's private key was exposed.
    CaCompromise,
    /// Its subject changed.
    AffiliationChanged,
    /// Another certificate took its place.
    Superseded,
    /// It is not needed any more.
    CessationOfOperation,
    /// It is suspended.
    CertificateHold,
    /// A privilege in it was withdrawn.
    PrivilegeWithdrawn,
    /// The attribute authority's key was exposed.
    AaCompromise,
}

/// An error parsing a revocation reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{found:?} is not a valid reason for a revocation: expected one of {}",
    reasons()
)]
pub struct RevocationReasonError {
    /// The text that was given.
    pub found: String,
}

fn reasons() -> String {
    RevocationReason::ALL
        .map(|reason| reason.to_string())
        .join(", ")
}

impl RevocationReason {
    /// Every reason, in the order of their codes.
    pub const ALL: [Self; 8] = [
        Self::KeyCompromise,
        Self::CaCompromise,
        Self::AffiliationChanged,
        Self::Superseded,
        Self::CessationOfOperation,
        Self::CertificateHold,
        Self::PrivilegeWithdrawn,
        Self::AaCompromise,
    ];

    fn to_rcgen(self) -> rcgen::RevocationReason {
        use rcgen::RevocationReason as R;
        match self {
            Self::KeyCompromise => R::KeyCompromise,
            Self::CaCompromise => R::CaCompromise,
            Self::AffiliationChanged => R::AffiliationChanged,
            Self::Superseded => R::Superseded,
            Self::CessationOfOperation => R::CessationOfOperation,
            Self::CertificateHold => R::CertificateHold,
            Self::PrivilegeWithdrawn => R::PrivilegeWithdrawn,
            Self::AaCompromise => R::AaCompromise,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|reason| reason.to_rcgen() as u8 == code)
    }
}

impl fmt::Display for RevocationReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::KeyCompromise => "keyCompromise",
            Self::CaCompromise => "cACompromise",
            Self::AffiliationChanged => "affiliationChanged",
            Self::Superseded => "superseded",
            Self::CessationOfOperation => "cessationOfOperation",
            Self::CertificateHold => "certificateHold",
            Self::PrivilegeWithdrawn => "privilegeWithdrawn",
            Self::AaCompromise => "aACompromise",
        })
    }
}

impl FromStr for RevocationReason {
    type Err = RevocationReasonError;

    /// Parses a reason, ignoring case and hyphens.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let plain = text.replace('-', "");
        let found = Self::ALL
            .into_iter()
            .find(|reason| reason.to_string().eq_ignore_ascii_case(&plain));
        found.ok_or_else(|| RevocationReasonError {
            found: text.to_owned(),
        })
    }
}

/// A revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// Its serial number.
    pub serial: Serial,
    /// When it was revoked.
    pub date: Timestamp,
    /// Why, if that is known.
    pub reason: Option<RevocationReason>,
    /// Since when it must not be trusted, if that is known.
    pub invalid_since: Option<Timestamp>,
}

/// A revocation list that can be extended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationList {
    der: Vec<u8>,
    number: u128,
    this_update: Timestamp,
    next_update: Option<Timestamp>,
    entries: Vec<Revocation>,
}

impl RevocationList {
    /// Returns true if a file has a whole list, PEM or DER, whoever has signed it.
    pub fn is_whole(file: &[u8]) -> bool {
        let is_list = |der: &[u8]| CrlFacts::from_der(der).is_ok();
        is_list(file)
            || pem_blocks(file).is_ok_and(|blocks| blocks.iter().any(|it| is_list(&it.contents)))
    }

    /// Reads a list, PEM or DER, and verifies that `authority` issued it.
    pub fn from_bytes(file: &[u8], authority: &CertificateAuthority) -> Result<Self, CrlError> {
        Self::from_der(&der_in(file)?, authority)
    }

    /// Reads a list as etcd does, whoever has signed it. A member's list outlasts a rotation of its CA.
    pub fn unverified(file: &[u8]) -> Result<Self, CrlError> {
        Self::of(CrlFacts::from_der(&der_in(file)?).map_err(malformed)?)
    }

    fn from_der(bytes: &[u8], authority: &CertificateAuthority) -> Result<Self, CrlError> {
        let signed = Signed::from_der(bytes).map_err(malformed)?;
        let list = CrlFacts::from_der(bytes).map_err(malformed)?;
        if list.issuer.der != authority.subject().as_der() {
            return Err(CrlError::OtherIssuer {
                found: list.issuer.text,
                expected: authority.subject().to_string(),
            });
        }
        if !signed.is_signed_by(authority.key().public_key()) {
            return Err(CrlError::Signature {
                subject: authority.subject().to_string(),
            });
        }
        Self::of(list)
    }

    fn of(list: CrlFacts) -> Result<Self, CrlError> {
        if let Some(oid) = list.other_extension {
            return Err(CrlError::Extension { oid });
        }
        let number = list.number.map_or(Ok(0), |number| number.decimal().parse());
        let entries = list.revoked.into_iter().map(|entry| {
            Ok(Revocation {
                serial: entry.serial.writable()?,
                date: entry.revoked_at,
                reason: entry.reason_code.and_then(RevocationReason::from_code),
                invalid_since: entry.invalid_since,
            })
        });
        Ok(Self {
            der: list.der,
            number: number.map_err(|_| malformed("its number has more than 16 bytes"))?,
            this_update: list.this_update,
            next_update: list.next_update,
            entries: entries.collect::<Result<_, CrlError>>()?,
        })
    }

    /// The list, DER: the form that etcd reads.
    pub fn as_der(&self) -> &[u8] {
        &self.der
    }

    /// The list, PEM.
    pub fn pem(&self) -> String {
        String::clone(&pem_encode("X509 CRL", &self.der))
    }

    /// Its number, which grows from list to list.
    pub fn number(&self) -> u128 {
        self.number
    }

    /// When it was made.
    pub fn this_update(&self) -> Timestamp {
        self.this_update
    }

    /// When the next one is due; etcd does not look at it.
    pub fn next_update(&self) -> Option<Timestamp> {
        self.next_update
    }

    /// The revoked certificates, in the order they were revoked.
    pub fn entries(&self) -> &[Revocation] {
        &self.entries
    }

    /// Whether a certificate is on the list.
    pub fn contains(&self, serial: &Serial) -> bool {
        self.entries.iter().any(|entry| &entry.serial == serial)
    }
}

fn malformed(reason: impl fmt::Display) -> CrlError {
    CrlError::Malformed {
        reason: reason.to_string(),
    }
}

/// Returns the first list of a file, which may be PEM.
fn der_in(file: &[u8]) -> Result<Vec<u8>, CrlError> {
    if file.starts_with(&[super::der::SEQUENCE]) {
        return Ok(file.to_vec());
    }
    let blocks = pem_blocks(file)?;
    let Some(list) = blocks.iter().find(|block| block.label == "X509 CRL") else {
        let labels: Vec<&str> = blocks.iter().map(|block| block.label.as_str()).collect();
        let found = labels.join(", ");
        return Err(CrlError::NoList { found });
    };
    Ok(list.contents.to_vec())
}

/// Creates the next CRL: all entries of `before`, followed by the new ones in `revoked`. It is
/// signed even if the CA's key usage lacks cRLSign ([`CertificateAuthority::signs_crls`]): etcd
/// accepts such a list, but verifiers that check the usage don't.
///
/// # Errors
/// Fails if `lifetime` is out of range, or if the key can't sign.
pub fn revoke(
    authority: &CertificateAuthority,
    before: Option<&RevocationList>,
    revoked: &[Revocation],
    now: Timestamp,
    lifetime: SignedDuration,
) -> Result<RevocationList, CrlError> {
    let next_update = now.checked_add(lifetime).ok();
    let next_update = next_update.filter(|_| lifetime.as_secs() > 0);
    let next_update = next_update.ok_or_else(|| CrlError::NextUpdate {
        lifetime: super::format_lifetime(lifetime),
    })?;
    let mut entries: Vec<Revocation> = Vec::new();
    let earlier = before.map_or(&[][..], RevocationList::entries);
    for entry in earlier.iter().chain(revoked) {
        if !entries.iter().any(|other| other.serial == entry.serial) {
            entries.push(entry.clone());
        }
    }
    let number = before.map_or(0, RevocationList::number).saturating_add(1);
    let encoding = |error: rcgen::Error| CrlError::Encoding {
        reason: error.to_string(),
    };
    let params = CertificateRevocationListParams {
        this_update: date(now).map_err(encoding)?,
        next_update: date(next_update).map_err(encoding)?,
        crl_number: SerialNumber::from_slice(&number.to_be_bytes()),
        issuing_distribution_point: None,
        revoked_certs: entries
            .iter()
            .map(params_of)
            .collect::<Result<_, _>>()
            .map_err(encoding)?,
        key_identifier_method: KeyIdMethod::PreSpecified(authority.key_id().to_owned()),
    };
    let draft = Draft::new(authority.key());
    let issuer = CertificateParams::default();
    params
        .signed_by(&Issuer::from_params(&issuer, &draft))
        .map_err(encoding)?;
    let der = draft.sign(&[(ISSUER_FIELD, authority.subject().as_der())])?;
    RevocationList::from_der(&der, authority)
}

fn params_of(entry: &Revocation) -> Result<RevokedCertParams, rcgen::Error> {
    Ok(RevokedCertParams {
        serial_number: SerialNumber::from_slice(entry.serial.as_bytes()),
        revocation_time: date(entry.date)?,
        reason_code: entry.reason.map(RevocationReason::to_rcgen),
        invalidity_date: entry.invalid_since.map(date).transpose()?,
    })
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeyAlgorithm;
    use proptest::prelude::*;

    use super::*;
    use crate::issue::tests::{authority_of, now};

    const YEAR: SignedDuration = SignedDuration::from_hours(8760);

    fn revocation(serial: &str, reason: Option<RevocationReason>) -> Revocation {
        Revocation {
            serial: serial.parse().unwrap(),
            date: now(),
            reason,
            invalid_since: None,
        }
    }

    #[test]
    fn a_list_is_extended_without_losing_an_entry() {
        for algorithm in KeyAlgorithm::ALL {
            let authority = authority_of(algorithm);
            let mut one = revocation("0abc", Some(RevocationReason::KeyCompromise));
            one.invalid_since = Some("2026-01-01T00:00:00Z".parse().unwrap());
            let two = revocation("ff00", None);
            let list = revoke(&authority, None, &[one.clone()], now(), YEAR).unwrap();
            assert_eq!((list.number(), list.this_update()), (1, now()));
            let list = RevocationList::from_bytes(list.pem().as_bytes(), &authority).unwrap();
            let again = [two.clone(), revocation("0abc", None)];
            let next = revoke(&authority, Some(&list), &again, now(), YEAR).unwrap();
            assert_eq!((next.number(), next.entries()), (2, &[one, two][..]));
            assert!(next.contains(&"0abc".parse().unwrap()));
            let read = RevocationList::from_bytes(next.as_der(), &authority).unwrap();
            assert_eq!(read, next);
        }
    }

    #[test]
    fn an_empty_list_is_valid() {
        let authority = authority_of(KeyAlgorithm::Ed25519);
        let list = revoke(&authority, None, &[], now(), YEAR).unwrap();
        assert_eq!(list.entries(), []);
        assert_eq!(
            list.next_update().unwrap().to_string(),
            "2027-11-21T12:00:00Z"
        );
        let error = revoke(&authority, None, &[], now(), SignedDuration::ZERO).unwrap_err();
        assert!(matches!(error, CrlError::NextUpdate { .. }), "{error}");
    }

    #[test]
    fn foreign_and_tampered_lists_are_refused() {
        let (authority, other) = (
            authority_of(KeyAlgorithm::EcdsaP256),
            authority_of(KeyAlgorithm::EcdsaP256),
        );
        let entry = revocation("0123456789abcdef", None);
        let list = revoke(&authority, None, &[entry], now(), YEAR).unwrap();
        // Both CAs have the same name and differ only in their key.
        let error = RevocationList::from_bytes(list.as_der(), &other).unwrap_err();
        assert!(matches!(error, CrlError::Signature { .. }), "{error}");
        let mut bytes = list.as_der().to_vec();
        let at = bytes
            .windows(2)
            .position(|pair| pair == [0x89, 0xab])
            .unwrap();
        bytes[at] = 0x88;
        let error = RevocationList::from_bytes(&bytes, &authority).unwrap_err();
        assert!(matches!(error, CrlError::Signature { .. }), "{error}");
        let pem = authority.certificate_pem();
        let error = RevocationList::from_bytes(pem.as_bytes(), &authority).unwrap_err();
        assert!(error.to_string().contains("found CERTIFICATE"), "{error}");
    }

    #[test]
    fn reasons_are_read_in_any_spelling() {
        for reason in RevocationReason::ALL {
            assert_eq!(reason.to_string().parse(), Ok(reason));
        }
        assert_eq!(
            "key-compromise".parse(),
            Ok(RevocationReason::KeyCompromise)
        );
        assert_eq!("CACOMPROMISE".parse(), Ok(RevocationReason::CaCompromise));
        let error = "lost".parse::<RevocationReason>().unwrap_err();
        assert!(error.to_string().contains("superseded"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>, at in 0_usize..400, flip: u8) {
            let authority = authority_of(KeyAlgorithm::Ed25519);
            let _ = RevocationList::from_bytes(&bytes, &authority);
            let entry = revocation("0abc", Some(RevocationReason::Superseded));
            let list = revoke(&authority, None, &[entry], now(), YEAR).unwrap();
            let mut changed = list.as_der().to_vec();
            let length = changed.len();
            changed[at % length] ^= flip;
            let read = RevocationList::from_bytes(&changed, &authority);
            prop_assert_eq!(read.is_ok(), flip == 0);
        }
    }
}
