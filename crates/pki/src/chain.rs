//! The intermediate CAs that follow a leaf in its file.
//!
//! Invariant: whoever trusts only the root can verify a new leaf if they could verify the old one.
//! For that, a TLS peer must send every certificate below the root (RFC 8446 section 4.4.2).

use super::authority::CertificateAuthority;
use super::inspect::{Authorities, CertificateFacts, chain_to, read, signed_by};
use super::pem::pem_encode;

impl CertificateFacts {
    /// True if the certificate names itself as its issuer.
    pub fn is_root(&self) -> bool {
        self.subject.der == self.issuer.der
    }

    /// True if `bundle` has this CA, or a CA that has issued it directly or through `intermediates`.
    pub fn is_trusted_by(&self, bundle: &[Self], intermediates: &[Self]) -> bool {
        bundle.iter().any(|trusted| trusted.is_same_ca(self))
            || chain_to(self, intermediates, &Authorities::new(bundle)).is_ok()
    }
}

impl CertificateAuthority {
    /// Its own certificate and those of its known issuers, without the root. Empty for a root.
    pub fn intermediates(&self) -> &[CertificateFacts] {
        &self.intermediates
    }

    /// Adds those of `candidates` that lie between this CA and its root.
    pub fn add_issuers(&mut self, candidates: &[CertificateFacts]) {
        while let Some(last) = self.intermediates.last() {
            let issuer = candidates
                .iter()
                .filter(|ca| ca.is_ca() && !ca.is_root())
                .filter(|ca| !self.intermediates.iter().any(|known| known.is_same_ca(ca)))
                .filter(|ca| signed_by(last, ca).is_ok())
                .max_by_key(|ca| ca.not_after);
            let Some(issuer) = issuer else { return };
            self.intermediates.push(issuer.clone());
        }
    }

    /// Lets the leaves of a root carry its cross certificate, if that is among `candidates`.
    pub fn add_cross(&mut self, candidates: &[CertificateFacts]) {
        let own = CertificateFacts::from_der(self.certificate_der()).ok();
        let is_cross = |it: &&CertificateFacts| {
            !it.self_signed && own.as_ref().is_some_and(|own| own.is_same_ca(it))
        };
        if self.intermediates.is_empty() {
            self.intermediates
                .extend(candidates.iter().find(is_cross).cloned());
        }
    }

    /// True if a host that trusts `bundle` accepts the leaves of this CA, with their chain.
    pub fn is_trusted_by(&self, bundle: &[CertificateFacts]) -> bool {
        CertificateFacts::from_der(self.certificate_der())
            .is_ok_and(|own| own.is_trusted_by(bundle, &self.intermediates))
    }

    /// Returns the PEM text that follows a new leaf of this CA in its file. `replaced` is the old
    /// file, or empty. If that had a leaf of this CA, its chain is kept.
    pub fn chain_pem(&self, replaced: &[u8]) -> String {
        let mut chain = self.intermediates.clone();
        for old in self.own_chain_in(replaced) {
            let same = chain
                .iter_mut()
                .find(|ca| ca.is_same_ca(&old) && ca.issuer.der == old.issuer.der);
            match same {
                Some(known) if known.not_after < old.not_after => *known = old,
                Some(_) => {}
                None => chain.push(old),
            }
        }
        chain
            .iter()
            .map(|ca| String::clone(&pem_encode("CERTIFICATE", &ca.der)))
            .collect()
    }

    /// Returns the certificates after the first one of a file, if this CA has issued that one.
    fn own_chain_in(&self, file: &[u8]) -> Vec<CertificateFacts> {
        let contents = read(file);
        let mut certificates = contents.certificates();
        let Some(leaf) = certificates.next() else {
            return Vec::new();
        };
        let chain: Vec<_> = certificates.filter(|ca| ca.is_ca()).cloned().collect();
        let is_own = CertificateFacts::from_der(self.certificate_der())
            .is_ok_and(|own| signed_by(leaf, &own).is_ok());
        if is_own || chain.iter().any(|ca| self.is_subject_of(ca)) {
            chain
        } else {
            Vec::new()
        }
    }
}
