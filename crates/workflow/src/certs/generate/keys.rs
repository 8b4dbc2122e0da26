//! Decides whether an existing private key can be reused for a new certificate.
//!
//! Reusing the key makes renewal a single rename, so a running member never sees a mismatched pair.

use etcdha_host::client_key::KeyFile;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_model::KeyAlgorithm;
use etcdha_pki::{KeyKind, PairPaths};
use etcdha_plan::parse_key;

/// Mode bits that expose a key: any access except by the owner, or reading by the group. A service
/// user may need group read access.
pub(crate) const EXPOSED_MODE_BITS: u32 = 0o037;

/// The state of the key of a pair that gets a new certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// There is none.
    Missing,
    /// It can be reused.
    Usable {
        /// Its kind and size.
        kind: KeyKind,
        /// True if its group can read it, which a service user may need.
        group_reads: bool,
    },
    /// It can't be reused; holds the reason.
    Unusable(String),
}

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

/// Notes about keys that the operator should see before confirming.
#[derive(Debug, Default)]
pub(super) struct KeyNotes {
    unusable: Vec<String>,
    other_kind: Vec<String>,
    read_by_group: Vec<String>,
    some_are_new: bool,
}

impl KeyNotes {
    /// Decides whether the key of a replaced pair is reused, and records any note about it.
    /// `requested` is the algorithm that the operator asked for, if any.
    pub(super) fn can_reuse(
        &mut self,
        label: &str,
        key: &KeyState,
        requested: Option<KeyAlgorithm>,
        wants_new: bool,
    ) -> bool {
        let (kind, group_reads) = match key {
            _ if wants_new => {
                self.some_are_new = true;
                return false;
            }
            KeyState::Missing => return false,
            KeyState::Unusable(why) => {
                self.unusable.push(format!(
                    "{label} gets a new key, the old one can't be reused: {why}"
                ));
                self.some_are_new = true;
                return false;
            }
            KeyState::Usable { kind, group_reads } => (*kind, *group_reads),
        };
        if let Some(requested) = requested
            .map(KeyKind::from)
            .filter(|requested| *requested != kind)
        {
            self.other_kind.push(format!(
                "{label} keeps its key, {kind}; --new-key makes it {requested}"
            ));
        }
        if group_reads {
            self.read_by_group.push(label.to_owned());
        }
        true
    }

    /// The notes, most important first.
    pub(super) fn into_lines(self) -> Vec<String> {
        let mut lines = self.unusable;
        if self.some_are_new {
            lines.push(
                "a new key and its certificate take two renames: a connection that a running member \
                 makes or accepts in between fails"
                    .to_owned(),
            );
        }
        lines.extend(self.other_kind);
        if !self.read_by_group.is_empty() {
            let pairs = self.read_by_group.join(", ");
            lines.push(format!("keys that stay readable to their group: {pairs}"));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn replaced_or_mismatched_keys_are_reported() {
        let usable = |group_reads| KeyState::Usable {
            kind: KeyKind::Rsa(2048),
            group_reads,
        };
        let mut notes = KeyNotes::default();
        let p384 = Some(KeyAlgorithm::EcdsaP384);
        assert!(notes.can_reuse("m1 server", &usable(false), None, false));
        assert!(notes.can_reuse(
            "m1 server",
            &usable(false),
            Some(KeyAlgorithm::Rsa2048),
            false
        ));
        assert_eq!(std::mem::take(&mut notes).into_lines(), [""; 0]);

        assert!(notes.can_reuse("m1 peer", &usable(true), p384, false));
        assert!(!notes.can_reuse(
            "m2 peer",
            &KeyState::Unusable("it is torn".into()),
            None,
            false
        ));
        let lines = notes.into_lines();
        assert_eq!(
            lines[0],
            "m2 peer gets a new key, the old one can't be reused: it is torn"
        );
        assert!(lines[1].contains("two renames"), "{lines:?}");
        assert_eq!(
            lines[2..],
            [
                "m1 peer keeps its key, RSA 2048; --new-key makes it ECDSA P-384",
                "keys that stay readable to their group: m1 peer",
            ]
        );

        let mut notes = KeyNotes::default();
        assert!(!notes.can_reuse("m1 server", &usable(true), p384, true));
        assert_eq!(
            notes.into_lines().len(),
            1,
            "what was asked for needs one word only"
        );
    }
}
