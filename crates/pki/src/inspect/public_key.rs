//! Determines the kind and size of a public key, and compares keys.
//!
//! Invariant: two keys are equal exactly if algorithm, curve and key bits are. Optional parameters,
//! which encoders write differently, are ignored.

use std::fmt;

use serde::Serialize;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::{PublicKey, RSAPublicKey};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::der::{self, DerFault};
use super::shape::Shape;
use crate::der::oid_arcs;
use crate::public_key::{
    EC_PUBLIC_KEY, ED25519, P256, P384, P521, RSA, algorithm_name, integer_bits,
};

/// The family of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum KeyFamily {
    #[serde(rename = "RSA")]
    Rsa,
    /// ECDSA on a curve.
    #[serde(rename = "ECDSA")]
    Ecdsa(Curve),
    /// Ed25519.
    Ed25519,
    /// Any other algorithm, by name or OID. etcd can't use it.
    #[serde(untagged)]
    Other(String),
}

/// A named curve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Curve {
    /// NIST P-256.
    #[serde(rename = "P-256")]
    P256,
    /// NIST P-384.
    #[serde(rename = "P-384")]
    P384,
    /// NIST P-521.
    #[serde(rename = "P-521")]
    P521,
    /// Any other, by name or OID.
    #[serde(untagged)]
    Other(String),
}

impl Curve {
    pub(super) fn from_oid(oid: &[u64]) -> Self {
        match oid {
            P256 => Self::P256,
            P384 => Self::P384,
            P521 => Self::P521,
            other => Self::Other(
                algorithm_name(other)
                    .trim_start_matches("ECDSA ")
                    .to_owned(),
            ),
        }
    }

    fn bits(&self) -> Option<usize> {
        match self {
            Self::P256 => Some(256),
            Self::P384 => Some(384),
            Self::P521 => Some(521),
            Self::Other(_) => None,
        }
    }
}

impl fmt::Display for Curve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::P256 => f.write_str("P-256"),
            Self::P384 => f.write_str("P-384"),
            Self::P521 => f.write_str("P-521"),
            Self::Other(name) => f.write_str(name),
        }
    }
}

impl KeyFamily {
    /// Names the algorithm of an OID, as in SubjectPublicKeyInfo and PKCS#8.
    pub(super) fn from_oids(algorithm: &[u64], curve: Option<&[u64]>) -> Self {
        match (algorithm, curve) {
            (RSA, _) => Self::Rsa,
            (EC_PUBLIC_KEY, Some(curve)) => Self::Ecdsa(Curve::from_oid(curve)),
            (EC_PUBLIC_KEY, None) => Self::Ecdsa(Curve::Other("no named curve".to_owned())),
            (ED25519, _) => Self::Ed25519,
            (other, _) => Self::Other(algorithm_name(other)),
        }
    }

    /// Returns the key size if the family alone determines it.
    pub(super) fn fixed_bits(&self) -> Option<usize> {
        match self {
            Self::Ecdsa(curve) => curve.bits(),
            Self::Ed25519 => Some(256),
            Self::Rsa | Self::Other(_) => None,
        }
    }
}

impl fmt::Display for KeyFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rsa => f.write_str("RSA"),
            Self::Ecdsa(curve) => write!(f, "ECDSA {curve}"),
            Self::Ed25519 => f.write_str("Ed25519"),
            Self::Other(name) => f.write_str(name),
        }
    }
}

/// A public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PublicKeyFacts {
    /// Algorithm and curve, as text: `RSA`, `ECDSA P-256`, `Ed25519`.
    #[serde(serialize_with = "as_text")]
    pub algorithm: KeyFamily,
    /// Size in bits, if known.
    pub bits: Option<usize>,
    /// The key itself: an RSAPublicKey, an EC point, or 32 bytes of Ed25519.
    #[serde(skip)]
    pub key: Vec<u8>,
    /// The encoded SubjectPublicKeyInfo; absent where the key was taken from a private one.
    #[serde(skip)]
    pub spki_der: Option<Vec<u8>>,
}

pub(super) fn as_text<T: fmt::Display, S: serde::Serializer>(
    value: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

impl PublicKeyFacts {
    /// Describes a parsed SubjectPublicKeyInfo.
    pub(super) fn read(spki: &SubjectPublicKeyInfo<'_>) -> Self {
        let curve = spki
            .algorithm
            .parameters()
            .and_then(|any| any.as_oid().ok());
        let algorithm = KeyFamily::from_oids(
            &oid_arcs(spki.algorithm.algorithm.as_bytes()).unwrap_or_default(),
            curve
                .and_then(|oid| oid_arcs(oid.as_bytes()).ok())
                .as_deref(),
        );
        let bits = match (&algorithm, spki.parsed()) {
            (KeyFamily::Rsa, Ok(PublicKey::RSA(rsa))) => Some(integer_bits(rsa.modulus)),
            _ => algorithm.fixed_bits(),
        };
        Self {
            algorithm,
            bits,
            key: spki.subject_public_key.data.to_vec(),
            spki_der: Some(spki.raw.to_vec()),
        }
    }

    /// Describes a public key file, SubjectPublicKeyInfo or PKCS#1.
    pub(super) fn from_der(shape: Shape, bytes: &[u8]) -> Result<Self, DerFault> {
        der::check_length(bytes)?;
        if shape == Shape::PublicKey {
            let (_, spki) =
                SubjectPublicKeyInfo::from_der(bytes).map_err(|e| der::unreadable(&e))?;
            return Ok(Self::read(&spki));
        }
        let (_, rsa) = RSAPublicKey::from_der(bytes).map_err(|e| der::unreadable(&e))?;
        Ok(Self {
            algorithm: KeyFamily::Rsa,
            bits: Some(integer_bits(rsa.modulus)),
            key: bytes.to_vec(),
            spki_der: None,
        })
    }

    /// True if both are the same key. A key whose bytes are unknown matches no key.
    pub fn same_key(&self, other: &Self) -> bool {
        self.algorithm == other.algorithm && self.key == other.key && !self.key.is_empty()
    }
}

impl fmt::Display for PublicKeyFacts {
    /// Writes `RSA 2048`, `ECDSA P-256`, `Ed25519`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.algorithm, self.bits) {
            (KeyFamily::Rsa, Some(bits)) => write!(f, "RSA {bits}"),
            (family, _) => family.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_an_integer_ignores_leading_zeros() {
        for (bytes, bits) in [
            (&[][..], 0),
            (&[0, 0], 0),
            (&[0, 0x80, 0], 16),
            (&[1, 0], 9),
        ] {
            assert_eq!(integer_bits(bytes), bits);
        }
    }
}
