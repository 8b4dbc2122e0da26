//! Compares a host's copy of a CA file with the cluster's.
//!
//! A CA is its name and its key. The copies on two hosts can therefore differ in their bytes, as
//! after a renewal that one host has missed, and still belong to the same cluster.

use etcdha_pki::inspect::{self, CertificateFacts};

/// How a host's CA file relates to the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaCopy {
    /// It has every CA of the cluster, in a certificate that lasts at least as long.
    Current,
    /// It has every CA of the cluster, but it has missed a renewal.
    Outdated,
    /// It belongs to the cluster, but it lacks one of the cluster's several CAs.
    Incomplete,
    /// It belongs to another cluster, or it holds no certificate.
    Foreign,
}

impl CaCopy {
    pub fn of(held: &[CertificateFacts], cluster: &[CertificateFacts]) -> Self {
        let contains = |bundle: &[CertificateFacts], wanted: &CertificateFacts| {
            bundle.iter().any(|ca| ca.is_same_ca(wanted))
        };
        // The first certificate of a file is the CA that signs. The others may be its chain, and
        // two clusters can have the same root.
        let Some(own_signer) = held.first() else {
            return Self::Foreign;
        };
        let has_signer = cluster.first().is_some_and(|signer| contains(held, signer));
        if cluster.iter().all(|ca| ca.is_covered_by(held)) {
            Self::Current
        } else if cluster.iter().all(|ca| contains(held, ca)) {
            Self::Outdated
        } else if has_signer || contains(cluster, own_signer) {
            Self::Incomplete
        } else {
            Self::Foreign
        }
    }

    /// Compares two files. If the cluster's has no certificate, only an equal file matches it.
    pub fn of_files(held: &[u8], cluster: &[u8]) -> Self {
        if held.trim_ascii() == cluster.trim_ascii() {
            return Self::Current;
        }
        let certificates =
            |file: &[u8]| -> Vec<_> { inspect::read(file).certificates().cloned().collect() };
        let cluster = certificates(cluster);
        if cluster.is_empty() {
            return Self::Foreign;
        }
        Self::of(&certificates(held), &cluster)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};

    use super::*;

    fn ca(name: &str, key: &KeyPair, last_year: i32) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        params.self_signed(key).unwrap().pem()
    }

    fn compare(held: &str, cluster: &str) -> CaCopy {
        CaCopy::of_files(held.as_bytes(), cluster.as_bytes())
    }

    #[test]
    fn a_copy_that_has_missed_a_renewal_belongs_to_the_cluster() {
        let key = KeyPair::generate().unwrap();
        let old = ca("kubernetes", &key, 2036);
        let renewed = ca("kubernetes", &key, 2046);
        assert_eq!(compare(&old, &renewed), CaCopy::Outdated);
        assert_eq!(compare(&renewed, &old), CaCopy::Current);
        assert_eq!(compare(&old.replace('\n', "\r\n"), &old), CaCopy::Current);
    }

    #[test]
    fn the_same_name_or_the_same_root_does_not_make_the_same_cluster() {
        let [root, ours, theirs] = ["root", "kubernetes", "kubernetes"]
            .map(|name| ca(name, &KeyPair::generate().unwrap(), 2036));
        assert_eq!(compare(&theirs, &ours), CaCopy::Foreign);
        let with_root = |signer: &str| format!("{signer}{root}");
        assert_eq!(
            compare(&with_root(&theirs), &with_root(&ours)),
            CaCopy::Foreign
        );
        assert_eq!(compare(&ours, &with_root(&ours)), CaCopy::Incomplete);
    }

    #[test]
    fn a_file_without_certificates_matches_only_itself() {
        let real = ca("kubernetes", &KeyPair::generate().unwrap(), 2036);
        assert_eq!(compare("text\n", "text"), CaCopy::Current);
        assert_eq!(compare("text", &real), CaCopy::Foreign);
        assert_eq!(compare(&real, "text"), CaCopy::Foreign);
    }
}
