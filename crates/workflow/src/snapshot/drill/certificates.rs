//! A throwaway CA for one drill, so that only this run can connect to the booted etcd.
//!
//! Invariant: the CA's key and the client's key are never written to disk. The server's key is
//! written into the scratch directory, with mode 0600.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use etcdha_clients::etcd::TlsMaterial;
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_model::KeyAlgorithm;
use etcdha_pki::{
    CaRequest, CaSection, CertificateAuthority, IssueError, LeafRequest, PrivateKey, Profile, San,
    Subject, issue_ca, issue_leaf,
};
use jiff::{SignedDuration, Timestamp};
use zeroize::Zeroizing;

/// The lifetime of all certificates; no drill takes longer.
const LIFETIME: SignedDuration = SignedDuration::from_hours(48);

/// The client's common name. With authentication enabled, etcd maps it to the user `root`, which
/// then always exists and may read everything.
const CLIENT: &str = "root";

/// The file name of the CA's certificate.
pub(super) const CA_FILE: &str = "ca.crt";
/// The file name of the server's certificate.
pub(super) const CERT_FILE: &str = "server.crt";
/// The file name of the server's key.
pub(super) const KEY_FILE: &str = "server.key";

/// An error from creating the certificates.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// They can't be issued.
    #[error("issue certificates for the drill")]
    Issue(#[from] IssueError),
    /// They can't be written.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Writes the server's files into `directory`, and returns what a client needs.
pub(super) fn make(directory: &Path, now: Timestamp) -> Result<TlsMaterial, CertificateError> {
    let (authority, ca) = authority(now)?;
    let ca = ca.into_bytes();
    let (cert, key) = leaf(&authority, "drill", now)?;
    files::write_new(directory.join(CA_FILE), &ca, 0o600)?;
    files::write_new(directory.join(CERT_FILE), &cert, 0o600)?;
    files::write_new(directory.join(KEY_FILE), &key, 0o600)?;
    let (cert, pem) = leaf(&authority, CLIENT, now)?;
    Ok(TlsMaterial {
        ca,
        identity: Some((cert, KeyFile { pem, holder: None })),
    })
}

fn authority(now: Timestamp) -> Result<(CertificateAuthority, String), IssueError> {
    let request = CaRequest {
        subject: Subject::common_name("etcdha-drill").to_name()?,
        sans: Vec::new(),
        ca: CaSection {
            expiry: LIFETIME,
            ..CaSection::default()
        },
        crl_url: None,
    };
    let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
    let (authority, issued) = issue_ca(&request, key, now)?;
    Ok((authority, issued.pem()))
}

/// A certificate and its key, both PEM. Servers use theirs as clients too, so all have both usages.
type Pair = (Vec<u8>, Zeroizing<Vec<u8>>);

fn leaf(authority: &CertificateAuthority, name: &str, now: Timestamp) -> Result<Pair, IssueError> {
    let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
    let request = LeafRequest {
        subject: Subject::common_name(name).to_name()?,
        sans: vec![San::Ip(IpAddr::V4(Ipv4Addr::LOCALHOST))],
        crl_url: None,
    };
    let profile = Profile {
        // As long as the CA's.
        expiry: LIFETIME,
        ..Profile::built_in()
    };
    let issued = issue_leaf(authority, &profile, &request, key.public_key(), now)?;
    let key = Zeroizing::new(key.to_pem().as_bytes().to_vec());
    Ok((issued.pem().into_bytes(), key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_files_are_private_and_no_other_key_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let tls = make(dir.path(), Timestamp::now()).unwrap();
        let names = files::list(dir.path()).unwrap();
        assert_eq!(names, [CA_FILE, CERT_FILE, KEY_FILE]);
        for name in names {
            use std::os::unix::fs::PermissionsExt;
            let meta = std::fs::metadata(dir.path().join(&name)).unwrap();
            assert_eq!(meta.permissions().mode() & 0o7777, 0o600, "{name}");
        }
        let written = files::read(dir.path().join(KEY_FILE)).unwrap();
        let (_, key) = tls.identity.unwrap();
        assert!(*key.pem != written);
    }
}
