//! Signs an existing certificate again, for another period or by another CA (RFC 5280 section 4.1).
//!
//! Invariant: subject and extensions stay byte for byte, so whatever the certificate allowed, the new
//! one allows. Only the identifiers of keys follow their keys.

use std::ops::RangeInclusive;

use jiff::Timestamp;

use super::authority::CertificateAuthority;
use super::der::{self, DerError, Tlv};
use super::issue::IssueError;
use super::key::KeyError;
use super::public_key::PublicKey;
use super::serial::Serial;
use super::signed::{Signed, sign};

const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const KEY_IDENTIFIER: u8 = 0x80;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SUBJECT_KEY_ID: [u64; 4] = [2, 5, 29, 14];
const AUTHORITY_KEY_ID: [u64; 4] = [2, 5, 29, 35];

/// Returns the DER of `certificate` as signed by `authority`. A CA that signs its own certificate
/// keeps its serial number, to which OpenSSL's leaves refer.
///
/// # Errors
/// The certificate is malformed, or the key can't sign.
pub fn reissue(
    certificate: &[u8],
    authority: &CertificateAuthority,
    validity: RangeInclusive<Timestamp>,
) -> Result<Vec<u8>, IssueError> {
    reissue_with_serial(certificate, &Serial::random()?, authority, validity)
}

/// Like [`reissue`], but the new certificate is for another key.
///
/// # Errors
/// The certificate is malformed, or the CA's key can't sign.
pub fn reissue_for_key(
    certificate: &[u8],
    key: &PublicKey,
    authority: &CertificateAuthority,
    validity: RangeInclusive<Timestamp>,
) -> Result<Vec<u8>, IssueError> {
    sign_again(
        certificate,
        Some(key),
        &Serial::random()?,
        authority,
        validity,
    )
}

/// Like [`reissue`], with this serial number. etcd revokes by nothing else, so the result can stand in
/// for a revoked certificate whose key is elsewhere.
///
/// # Errors
/// The certificate is malformed, or the CA's key can't sign.
pub fn reissue_with_serial(
    certificate: &[u8],
    serial: &Serial,
    authority: &CertificateAuthority,
    validity: RangeInclusive<Timestamp>,
) -> Result<Vec<u8>, IssueError> {
    sign_again(certificate, None, serial, authority, validity)
}

fn sign_again(
    certificate: &[u8],
    new_key: Option<&PublicKey>,
    serial: &Serial,
    authority: &CertificateAuthority,
    validity: RangeInclusive<Timestamp>,
) -> Result<Vec<u8>, IssueError> {
    let fields =
        fields(certificate, new_key, authority, serial, validity).map_err(KeyError::from)?;
    Ok(sign(authority.key(), &der::tlv(der::SEQUENCE, &fields))?)
}

fn fields(
    certificate: &[u8],
    new_key: Option<&PublicKey>,
    authority: &CertificateAuthority,
    serial: &Serial,
    validity: RangeInclusive<Timestamp>,
) -> Result<Vec<u8>, DerError> {
    let mut old = Signed::from_der(certificate)?.to_be_signed.inner();
    let version = old.optional(VERSION)?.map(|it| it.raw).unwrap_or_default();
    let old_serial = old.expect(der::INTEGER)?;
    let (_algorithm, _issuer, _validity) = (old.any()?, old.any()?, old.any()?);
    let (subject, key) = (old.any()?, old.any()?);
    let key = new_key.map_or(key.raw, PublicKey::spki_der);
    let is_own = key == authority.key().public_key_der();
    let sign: &[u8] = if serial.as_bytes().first() >= Some(&0x80) {
        &[0]
    } else {
        &[]
    };
    let serial = der::tlv(der::INTEGER, &[sign, serial.as_bytes()].concat());
    let (start, end) = validity.into_inner();
    let mut new = [
        version,
        if is_own { old_serial.raw } else { &serial },
        &authority.key().signature_scheme().to_der()?,
        authority.subject().as_der(),
        &der::sequence(&[&time(start), &time(end)]),
        subject.raw,
        key,
    ]
    .concat();
    while old.peek().is_some() {
        match old.any()? {
            field if field.tag == EXTENSIONS && !is_own => {
                new.extend(extensions(&field, new_key, authority)?);
            }
            field => new.extend(field.raw),
        }
    }
    Ok(new)
}

fn extensions(
    old: &Tlv<'_>,
    new_key: Option<&PublicKey>,
    authority: &CertificateAuthority,
) -> Result<Vec<u8>, DerError> {
    let (oid, mut new) = (der::oid(&AUTHORITY_KEY_ID)?, Vec::new());
    let own_oid = der::oid(&SUBJECT_KEY_ID)?;
    let mut old = der::single(old.contents, der::SEQUENCE)?.inner();
    while old.peek().is_some() {
        let extension = old.any()?;
        if let Some(key) = new_key.filter(|_| extension.contents.starts_with(&own_oid)) {
            let id = der::tlv(der::OCTET_STRING, &key.key_id());
            new.extend(der::sequence(&[
                &own_oid,
                &der::tlv(der::OCTET_STRING, &id),
            ]));
        } else if !extension.contents.starts_with(&oid) {
            new.extend(extension.raw);
        }
    }
    let id = der::sequence(&[&der::tlv(KEY_IDENTIFIER, authority.key_id())]);
    new.extend(der::sequence(&[&oid, &der::tlv(der::OCTET_STRING, &id)]));
    Ok(der::tlv(EXTENSIONS, &der::sequence(&[&new])))
}

fn time(at: Timestamp) -> Vec<u8> {
    let text = at.strftime("%Y%m%d%H%M%SZ").to_string();
    if ("1950".."2050").contains(&text.as_str()) {
        der::tlv(UTC_TIME, &text.as_bytes()[2..])
    } else {
        der::tlv(GENERALIZED_TIME, text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

    use super::*;
    use crate::PrivateKey;
    use crate::inspect::{CertificateFacts, other_key_id, signed_by};

    fn authority(name: &str) -> CertificateAuthority {
        let (key, mut params) = (
            KeyPair::generate().unwrap(),
            CertificateParams::new([name.to_owned()]).unwrap(),
        );
        params.distinguished_name.push(DnType::CommonName, name);
        (params.is_ca, params.use_authority_key_identifier_extension) =
            (IsCa::Ca(BasicConstraints::Unconstrained), true);
        let certificate = params.self_signed(&key).unwrap();
        CertificateAuthority::from_der(
            certificate.der(),
            PrivateKey::from_der(key.serialized_der()).unwrap(),
        )
        .unwrap()
    }

    #[test]
    fn only_the_issuer_and_the_period_change() {
        let [start, end] =
            ["2049-12-31T23:59:59Z", "2050-01-01T00:00:00Z"].map(|it| it.parse().unwrap());
        let (own, other, facts) = (authority("a"), authority("b"), |der: &[u8]| {
            CertificateFacts::from_der(der).unwrap()
        });
        let old = facts(own.certificate_der());
        for (signer, keeps_serial) in [(&own, true), (&other, false)] {
            let (new, ca) = (
                facts(&reissue(&old.der, signer, start..=end).unwrap()),
                facts(signer.certificate_der()),
            );
            assert!(
                signed_by(&new, &ca).is_ok() && other_key_id(&new, &ca).is_none() && new.is_ca()
            );
            assert_eq!(
                (new.not_before, new.not_after, new.serial == old.serial),
                (start, end, keeps_serial)
            );
            assert_eq!(
                (&new.subject, &new.public_key, &new.extensions.names),
                (&old.subject, &old.public_key, &old.extensions.names)
            );
        }
    }

    #[test]
    fn a_certificate_for_another_key_keeps_its_names_and_identifies_that_key() {
        let (old, issuer, holder) = (authority("a"), authority("b"), authority("c"));
        let (key, validity) = (
            holder.key().public_key(),
            Timestamp::UNIX_EPOCH..=Timestamp::MAX,
        );
        let der = reissue_for_key(old.certificate_der(), key, &issuer, validity).unwrap();
        let [old, new] =
            [old.certificate_der(), &der].map(|der| CertificateFacts::from_der(der).unwrap());
        assert_eq!(new.public_key.spki_der.as_deref(), Some(key.spki_der()));
        assert_eq!(
            (&new.subject, &new.extensions.names),
            (&old.subject, &old.extensions.names)
        );
        assert!(der.windows(20).any(|bytes| bytes == key.key_id()));
    }

    proptest! {
        #[test]
        fn a_damaged_certificate_causes_no_panic(at: prop::sample::Index, byte: u8) {
            let mut der = authority("a").certificate_der().to_vec();
            *at.get_mut(&mut der) = byte;
            if let Ok(new) = reissue(&der, &authority("b"), Timestamp::UNIX_EPOCH..=Timestamp::MAX) {
                prop_assert!(Signed::from_der(&new).is_ok());
            }
        }
    }
}
