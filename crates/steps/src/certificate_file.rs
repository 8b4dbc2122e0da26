//! Finds and replaces the certificates in a PEM file or a kubeconfig.
//!
//! Invariant: an edit keeps everything else, such as a private key, and is read back.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcdha_manifest::kubeadm::embedded_certificates;
use etcdha_pki::inspect::{CertificateFacts, first_certificate, read, signed_by};
use etcdha_pki::pem_encode;
use zeroize::Zeroizing;

/// A leaf with its intermediates, or a bundle of CAs.
pub type Chain = Vec<CertificateFacts>;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// Returns the one chain of a PEM file, or those that a kubeconfig embeds.
///
/// # Errors
/// Why they can't be read.
pub fn chains(file: &[u8]) -> Result<Vec<Chain>, String> {
    let Ok(values) = embedded_certificates(file) else {
        return Ok(vec![parse(file)?]);
    };
    let decode = |it: &String| {
        STANDARD
            .decode(it)
            .map_err(|_| "a certificate is not base64 on one line")
    };
    values.iter().map(|it| parse(&decode(it)?)).collect()
}

/// A kubelet's file also has its key.
fn parse(pem: &[u8]) -> Result<Chain, String> {
    first_certificate(pem).map_err(|it| it.to_string())?;
    let contents = read(pem);
    match contents.items.iter().find_map(|it| it.as_ref().err()) {
        Some(error) => Err(error.to_string()),
        None => Ok(contents.certificates().cloned().collect()),
    }
}

/// Returns the file with `new` in place of its [`chains`].
pub fn with_chains(file: &[u8], new: &[Chain]) -> Option<Zeroizing<String>> {
    let mut text = Zeroizing::new(str::from_utf8(file).ok()?.to_owned());
    if let Ok(values) = embedded_certificates(file) {
        for (value, chain) in values.iter().zip(new) {
            text = text.replace(value, &STANDARD.encode(pem(chain))).into();
        }
    } else {
        let first = text.find(BEGIN)?;
        while let Some(start) = text.find(BEGIN) {
            let rest = text[start..]
                .split_once(END)?
                .1
                .trim_start_matches(['\r', '\n']);
            text = [&text[..start], rest].concat().into();
        }
        text = [text.get(..first)?, &pem(new.first()?), text.get(first..)?]
            .concat()
            .into();
    }
    (chains(text.as_bytes()).ok()? == new).then_some(text)
}

/// Puts the CA `new` in the place of `old` in a bundle of CAs. Other CAs stay, and so does a leaf's chain.
pub fn replace_ca(bundle: &mut Chain, old: &CertificateFacts, new: &CertificateFacts) {
    if bundle.iter().all(CertificateFacts::is_ca) && bundle.iter().any(|ca| ca.is_same_ca(old)) {
        bundle.retain(|ca| !ca.is_same_ca(old) && !ca.is_same_ca(new));
        bundle.insert(0, new.clone());
    }
}

/// Appends the `cross` certificates that a chain lacks, if the first of them has signed its leaf.
pub fn append_cross(chain: &mut Chain, cross: &[CertificateFacts]) {
    let pair = chain.first().zip(cross.first());
    if pair.is_some_and(|(leaf, ca)| !leaf.is_ca() && signed_by(leaf, ca).is_ok()) {
        let lacking = Vec::from_iter(cross.iter().filter(|ca| !chain.contains(ca)).cloned());
        chain.extend(lacking);
    }
}

/// The certificates as a PEM file.
pub fn pem(chain: &[CertificateFacts]) -> String {
    chain
        .iter()
        .map(|it| String::clone(&pem_encode("CERTIFICATE", &it.der)))
        .collect()
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::PrivateKey;

    use super::*;

    const OLD: &str = include_str!("../../../tests/data/pki/cfssl-ca.pem");
    const NEW: &str = include_str!("../../../tests/data/pki/p521-ca.crt");

    #[test]
    fn a_key_in_the_same_file_is_kept() {
        let key = PrivateKey::generate(KeyAlgorithm::default())
            .unwrap()
            .to_pem();
        let new = chains(NEW.as_bytes()).unwrap();
        for file in [
            [OLD, &key].concat(),
            [&key, OLD].concat(),
            [OLD, &key, OLD].concat(),
        ] {
            let edited = with_chains(file.as_bytes(), &new).unwrap();
            assert!(edited.contains(&*key) && edited.matches(BEGIN).count() == 1);
        }
        assert!(chains(key.as_bytes()).is_err());
    }

    #[test]
    fn a_truncated_bundle_is_not_taken_for_a_shorter_one() {
        let bundle = [OLD, NEW.trim_end()].concat();
        for length in bundle.rfind(BEGIN).unwrap() + BEGIN.len()..bundle.rfind(END).unwrap() {
            assert!(chains(&bundle.as_bytes()[..length]).is_err(), "{length}");
        }
    }
}
