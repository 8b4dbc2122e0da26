//! Helpers shared by all DER structures: length checks, times and error descriptions.
//!
//! Invariant: a structure is only accepted if it spans its input exactly. x509-parser silently
//! stops at what it does not understand; here, leftover bytes are an error.

use jiff::Timestamp;
use x509_parser::asn1_rs::{FromBer, Header};
use x509_parser::error::X509Error;
use x509_parser::nom;
use x509_parser::time::ASN1Time;

use super::extensions::ExtensionFault;

/// An error parsing a DER structure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DerFault {
    /// The input does not start with a DER sequence.
    #[error("found no DER sequence in its {length} bytes")]
    NoSequence {
        /// Number of bytes.
        length: usize,
    },
    /// The input is truncated.
    #[error("it is cut off: {found} bytes are there, its header says {expected}")]
    CutOff {
        /// Number of bytes.
        found: usize,
        /// Number of bytes that the header declares.
        expected: usize,
    },
    /// There are trailing bytes.
    #[error("{extra} bytes follow after byte {length}, where it ends")]
    Trailing {
        /// Number of bytes too many.
        extra: usize,
        /// Number of bytes that the header declares.
        length: usize,
    },
    /// A field is broken.
    #[error("its fields cannot be read: {reason}")]
    Fields {
        /// The field and why.
        reason: String,
    },
    /// An extension is broken.
    #[error(transparent)]
    Extension(#[from] ExtensionFault),
}

/// Returns the total length declared in a sequence's header, or `None` if the input does not start
/// with a definite-length sequence.
fn declared_length(bytes: &[u8]) -> Option<usize> {
    let (rest, header) = Header::from_ber(bytes)
        .ok()
        .filter(|_| bytes.first() == Some(&0x30))?;
    header
        .length()
        .definite()
        .ok()?
        .checked_add(bytes.len() - rest.len())
}

/// Checks that one DER sequence fills the bytes exactly.
pub(super) fn check_length(bytes: &[u8]) -> Result<(), DerFault> {
    let found = bytes.len();
    match declared_length(bytes) {
        None => Err(DerFault::NoSequence { length: found }),
        Some(expected) if expected > found => Err(DerFault::CutOff { found, expected }),
        Some(length) if length < found => Err(DerFault::Trailing {
            extra: found - length,
            length,
        }),
        Some(_) => Ok(()),
    }
}

/// Converts an x509-parser error.
pub(super) fn unreadable(error: &nom::Err<X509Error>) -> DerFault {
    let reason = match error {
        nom::Err::Incomplete(_) => "a field is cut off".to_owned(),
        nom::Err::Error(error) | nom::Err::Failure(error) => error.to_string(),
    };
    DerFault::Fields { reason }
}

/// Converts a time, clamping it to the range of `Timestamp`. RFC 5280 encodes "never" as the end of
/// year 9999, which is some hours past that range.
pub(crate) fn timestamp(time: ASN1Time) -> Timestamp {
    let range = Timestamp::MIN.as_second()..=Timestamp::MAX.as_second();
    let seconds = time.timestamp().clamp(*range.start(), *range.end());
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_compared_with_the_bytes() {
        assert_eq!(check_length(&[0x30, 1, 5]), Ok(()));
        assert_eq!(check_length(&[0x30, 0x81, 1, 5]), Ok(()));
        for (bytes, fault) in [
            (&b"hello"[..], DerFault::NoSequence { length: 5 }),
            (&[], DerFault::NoSequence { length: 0 }),
            (&[0x30, 0x80, 0, 0], DerFault::NoSequence { length: 4 }),
            (&[0x30, 0x82, 1], DerFault::NoSequence { length: 3 }),
            (
                &[0x30, 2, 5],
                DerFault::CutOff {
                    found: 3,
                    expected: 4,
                },
            ),
            (
                &[0x30, 0, 5],
                DerFault::Trailing {
                    extra: 1,
                    length: 2,
                },
            ),
        ] {
            assert_eq!(check_length(bytes).unwrap_err(), fault);
        }
    }
}
