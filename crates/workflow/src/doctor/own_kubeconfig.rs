//! Checks the kubeconfig that the operator uses with `kubectl`.
//!
//! kubeadm tells everybody to copy `admin.conf`, and no renewal knows about that copy.

use std::path::Path;

use etcdha_host::files;
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_plan::certificate_file::chains;
use jiff::Timestamp;
use zeroize::Zeroizing;

use crate::apiserver::credentials::ADMIN_CONF;
use crate::cluster::status::WARN_DAYS;
use crate::findings::{Finding, FindingId};

/// The client certificates that are embedded in a kubeconfig.
pub(super) struct OwnKubeconfig<'a> {
    path: &'a Path,
    clients: Vec<CertificateFacts>,
}

impl<'a> OwnKubeconfig<'a> {
    /// A file that can't be read has no certificates. That is no finding, because the operator may
    /// not use it. If it was named with `--kubeconfig`, the checks that need it report the error.
    pub(super) fn read(path: &'a Path) -> Self {
        let bytes = files::read_optional(path)
            .ok()
            .flatten()
            .map(Zeroizing::new);
        let chains = bytes.and_then(|bytes| chains(&bytes).ok());
        let first_of_each = chains
            .into_iter()
            .flatten()
            .filter_map(|chain| chain.into_iter().next());
        let clients = first_of_each.filter(|certificate| !certificate.is_ca());
        Self {
            path,
            clients: clients.collect(),
        }
    }

    /// Judges the certificates that one of `authorities` has signed. The file may also have
    /// contexts for other clusters, and older ones for this cluster.
    pub(super) fn finding(
        &self,
        authorities: &[&CertificateFacts],
        now: Timestamp,
    ) -> Option<Finding> {
        let is_for_cluster =
            |client: &&CertificateFacts| authorities.iter().any(|ca| signed_by(client, ca).is_ok());
        let own = self.clients.iter().filter(is_for_cluster);
        let last = own.max_by_key(|client| client.not_after)?;
        (last.days_left(now) < WARN_DAYS).then(|| self.expiry(last.not_after, now))
    }

    /// The finding for a file whose certificates have all expired.
    pub(super) fn finding_if_expired(&self, now: Timestamp) -> Option<Finding> {
        let end = self.clients.iter().map(|client| client.not_after).max()?;
        (end < now).then(|| self.expiry(end, now))
    }

    fn expiry(&self, end: Timestamp, now: Timestamp) -> Finding {
        let path = self.path.display();
        let verb = if end < now { "expired" } else { "expires" };
        let message = format!("the client certificate in {path} {verb} at {end}");
        let fix = format!(
            "copy {ADMIN_CONF} from a master to {path} again, or write one with etcdha kubeconfig"
        );
        Finding::new(FindingId::OwnKubeconfigExpires, message).with_fix(fix)
    }
}

#[cfg(test)]
mod tests {
    use etcdha_pki::inspect::first_certificate;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Returns a CA, and client certificates that end when these years begin. As with kubeadm, all
    /// CAs have the same name.
    fn cluster(years: &[i32]) -> (CertificateFacts, Vec<CertificateFacts>) {
        let facts = |pem: String| first_certificate(pem.as_bytes()).unwrap();
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = facts(params.self_signed(&key).unwrap().pem());
        let issuer = Issuer::new(params, key);
        let client = |year: &i32| {
            let mut params = CertificateParams::default();
            params.not_after = date_time_ymd(*year, 1, 1);
            let key = KeyPair::generate().unwrap();
            facts(params.signed_by(&key, &issuer).unwrap().pem())
        };
        (ca, years.iter().map(client).collect())
    }

    #[test]
    fn only_the_newest_certificate_for_this_cluster_counts() {
        let (ca, own) = cluster(&[2020, 2030]);
        let (unused_ca, _) = cluster(&[]);
        let (_, others) = cluster(&[2040]);
        let kubeconfig = OwnKubeconfig {
            path: Path::new("config"),
            clients: [own, others].concat(),
        };
        let message = |ca, day: &str| {
            let now = format!("{day}T00:00:00Z").parse().unwrap();
            Some(kubeconfig.finding(&[ca], now)?.message)
        };
        assert_eq!(message(&ca, "2029-06-01"), None);
        assert!(
            message(&ca, "2029-12-20")
                .unwrap()
                .contains("expires at 2030")
        );
        assert!(
            message(&ca, "2031-01-01")
                .unwrap()
                .contains("expired at 2030")
        );
        assert_eq!(message(&unused_ca, "2050-01-01"), None);
    }
}
