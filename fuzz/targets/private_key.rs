//! Checks that a private key, in any accepted encoding, round-trips through PEM.

use etcdha_pki::PrivateKey;

pub(crate) fn run(file: &[u8]) {
    let Ok(key) = PrivateKey::from_pem(file, Some("secret")) else {
        return;
    };
    let again = PrivateKey::from_pem(key.to_pem().as_bytes(), None);
    assert_eq!(
        again.map(|key| key.public_key_der().to_vec()),
        Ok(key.public_key_der().to_vec())
    );
}
