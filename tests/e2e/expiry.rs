//! Makes certificates on test hosts expire.

use std::fs;
use std::path::Path;

use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{CertificateAuthority, PrivateKey, pem_encode, reissue};
use etcdha_testbed::Host;
use jiff::{SignedDuration, Timestamp};

/// Lets the first certificate of a file end, signed by the CA at `ca` plus `.crt` and `.key`.
pub(crate) fn expire(host: &Host, file: &str, ca: &Path) {
    let [ca, key] = ["crt", "key"].map(|it| fs::read_to_string(ca.with_extension(it)).unwrap());
    let authority = CertificateAuthority::from_pem(
        ca.as_bytes(),
        PrivateKey::from_pem(key.as_bytes(), None).unwrap(),
    )
    .unwrap();
    let file = host.check(&["realpath", file]).unwrap().stdout;
    let text = fs::read_to_string(host.path(file.trim())).unwrap();
    let old = first_certificate(text.as_bytes()).unwrap();
    let new = reissue(
        &old.der,
        &authority,
        old.not_before..=Timestamp::now() - SignedDuration::from_secs(1),
    )
    .unwrap();
    let [old, new] = [old.der, new].map(|it| pem_encode("CERTIFICATE", &it));
    assert!(text.contains(&*old));
    fs::write(host.path(file.trim()), text.replace(&*old, &new)).unwrap();
}
