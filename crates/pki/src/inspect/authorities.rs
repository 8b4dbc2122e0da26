//! An index of CAs, to find those that may have signed a certificate.
//!
//! A tree may contain the certificates of thousands of clusters whose CAs all have the same name.
//! Invariant: only the CAs that a certificate's issuer name and key identifier point to are tried,
//! so the time does not grow with certificates times CAs.

use std::collections::{HashMap, HashSet};

use super::HexBytes;
use super::certificate::CertificateFacts;
use super::relation::{IssuerMismatch, signed_by};

/// Maximum number of CAs with the right name but another key identifier to try, and of CAs to name
/// in an error. Such a chain is an error by the issuer, but Go accepts it.
const MAX_FALLBACK_CAS: usize = 8;

/// A set of CAs, indexed by subject and key identifier.
#[derive(Debug, Default)]
pub struct Authorities<'a> {
    all: Vec<&'a CertificateFacts>,
    ders: HashSet<&'a [u8]>,
    by_name: HashMap<&'a [u8], SameSubject<'a>>,
    /// The first CA for each subject in text form.
    by_text: HashMap<&'a str, &'a CertificateFacts>,
}

/// CAs with the same subject.
#[derive(Debug, Default)]
struct SameSubject<'a> {
    all: Vec<&'a CertificateFacts>,
    by_key_id: HashMap<&'a [u8], Vec<&'a CertificateFacts>>,
    without_key_id: Vec<&'a CertificateFacts>,
}

impl<'a> Authorities<'a> {
    /// Indexes `cas`, ignoring duplicates.
    pub fn new(cas: impl IntoIterator<Item = &'a CertificateFacts>) -> Self {
        let mut found = Self::default();
        for ca in cas {
            if !found.ders.insert(&ca.der) {
                continue;
            }
            found.all.push(ca);
            found.by_text.entry(&ca.subject.text).or_insert(ca);
            let named = found.by_name.entry(&ca.subject.der).or_default();
            named.all.push(ca);
            match &ca.extensions.subject_key_id {
                Some(HexBytes(id)) => named.by_key_id.entry(id).or_default().push(ca),
                None => named.without_key_id.push(ca),
            }
        }
        found
    }

    /// Returns the number of CAs.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// True if there are no CAs.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// True if `ca` is in the set.
    pub fn contains(&self, ca: &CertificateFacts) -> bool {
        self.ders.contains(&*ca.der)
    }

    /// True if one of the CAs signed `leaf`, or if that can't be verified.
    pub fn may_have_signed(&self, leaf: &CertificateFacts) -> bool {
        self.candidates(leaf).any(|ca| {
            let signed = signed_by(leaf, ca);
            matches!(
                signed,
                Ok(())
                    | Err(IssuerMismatch::OtherKeyId { .. } | IssuerMismatch::Unverifiable { .. })
            )
        })
    }

    /// Returns the CAs with the issuer's name, likely ones first. Some may appear twice.
    pub(super) fn candidates(
        &self,
        leaf: &CertificateFacts,
    ) -> impl Iterator<Item = &'a CertificateFacts> {
        let named = self.by_name.get(leaf.issuer.der.as_slice());
        let id = leaf.extensions.authority_key_id.as_ref();
        let matching_id = named.and_then(|named| named.by_key_id.get(id?.0.as_slice()));
        let without_id = named.map(|named| &named.without_key_id);
        let others = match id {
            Some(_) => MAX_FALLBACK_CAS,
            // Without a key identifier, only the signature can distinguish them.
            None => usize::MAX,
        };
        let all = named.into_iter().flat_map(|named| &named.all);
        let likely = matching_id.into_iter().chain(without_id).flatten();
        likely.chain(all.take(others)).copied()
    }

    /// Explains why no CA signed `leaf`: the errors for CAs with the issuer's name, or else name
    /// mismatches for a few others.
    pub(super) fn reasons(&self, leaf: &CertificateFacts) -> Vec<IssuerMismatch> {
        let why = |ca: &CertificateFacts| signed_by(leaf, ca).err();
        let named = self.candidates(leaf).take(MAX_FALLBACK_CAS).filter_map(why);
        let named: Vec<_> = named.collect();
        if !named.is_empty() {
            return named;
        }
        match self.by_text.get(leaf.issuer.text.as_str()) {
            Some(ca) => why(ca).into_iter().collect(),
            None => self
                .all
                .iter()
                .copied()
                .take(MAX_FALLBACK_CAS)
                .filter_map(why)
                .collect(),
        }
    }
}
