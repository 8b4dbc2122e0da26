//! Decides whether an existing private key can be reused for a new certificate.
//!
//! Reusing the key makes renewal a single rename, so a running member never sees a mismatched pair.

use etcdha_engine::parse_key;
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::issuance::KeyState;
use etcdha_pki::PairPaths;

/// Mode bits that expose a key: any access except by the owner, or reading by the group. A service
/// user may need group read access.
pub(crate) const EXPOSED_MODE_BITS: u32 = 0o037;

/// Inspects the key of a pair. `paths` are paths on the node.
///
/// # Errors
/// A file that can't be read.
pub(super) fn inspect_key(node: &Node, paths: &PairPaths) -> Result<KeyState, FileError> {
    let Some(file) = KeyFile::read_optional(node.path(&paths.key))? else {
        return Ok(KeyState::Missing);
    };
    let mode = stat::require(node.path(&paths.key))?.mode;
    // etcd can't prompt for a passphrase, so an encrypted key is unusable.
    Ok(match parse_key(&file, None) {
        Ok(_) if mode & EXPOSED_MODE_BITS != 0 => {
            KeyState::Unusable(format!("it has mode {mode:04o}: others may have read it"))
        }
        Ok(key) => KeyState::Usable {
            kind: key.kind(),
            group_reads: mode & 0o040 != 0,
        },
        Err(error) => KeyState::Unusable(error.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::KeyKind;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    use etcdha_pki::PrivateKey;

    use super::*;

    /// Inspects a key file with these contents and this mode.
    fn found(contents: Option<&str>, mode: u32) -> KeyState {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(&root),
        };
        let paths = PairPaths {
            cert: "/server.crt".into(),
            key: "/server.key".into(),
        };
        if let Some(contents) = contents {
            let file = node.path(Path::new("/server.key"));
            etcdha_host::files::write_atomic(&file, contents.as_bytes(), mode).unwrap();
            std::fs::set_permissions(file.local().unwrap(), Permissions::from_mode(mode)).unwrap();
        }
        inspect_key(&node, &paths).unwrap()
    }

    fn pem(algorithm: KeyAlgorithm) -> String {
        PrivateKey::generate(algorithm)
            .unwrap()
            .to_pem()
            .to_string()
    }

    #[test]
    fn a_key_stays_where_etcd_can_use_it_and_nobody_else_may_have_it() {
        let key = pem(KeyAlgorithm::EcdsaP256);
        for (mode, group_reads) in [(0o600, false), (0o400, false), (0o640, true)] {
            let usable = KeyState::Usable {
                kind: KeyKind::EcdsaP256,
                group_reads,
            };
            assert_eq!(found(Some(&key), mode), usable, "{mode:o}");
        }
        assert_eq!(found(None, 0), KeyState::Missing);
        let encrypted = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: \
                         AES-128-CBC,00\n\nAAAA\n-----END EC PRIVATE KEY-----\n";
        for (contents, mode, why) in [
            (key.as_str(), 0o644, "mode 0644"),
            (key.as_str(), 0o660, "mode 0660"),
            (encrypted, 0o600, "encrypted"),
            ("", 0o600, ""),
            (&key[..60], 0o600, ""),
            (&format!("{key}{key}"), 0o600, "2 private keys"),
        ] {
            let KeyState::Unusable(found) = found(Some(contents), mode) else {
                panic!("{contents:?} {mode:o} passes for usable");
            };
            assert!(found.contains(why), "{found}");
        }
    }
}
