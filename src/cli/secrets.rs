//! Secrets that come from the environment, never from arguments, which show in process lists.

use zeroize::Zeroizing;

/// The variables that may hold the passphrase of the CA's key; the second is cfssl's.
const CA_PASSPHRASE: [&str; 2] = ["ETCDHA_CA_PASSPHRASE", "CFSSL_CA_PK_PASSWORD"];

/// Returns the passphrase of the CA's private key, if one is set.
pub(super) fn ca_passphrase() -> Option<Zeroizing<String>> {
    CA_PASSPHRASE
        .iter()
        .find_map(|name| std::env::var(name).ok())
        .map(Zeroizing::new)
}
