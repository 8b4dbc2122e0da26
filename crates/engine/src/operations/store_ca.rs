//! Runs the step [`StoreCa`].

use std::path::{Path, PathBuf};

use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_host::{HostPath, program, stat, transfer};
use etcdha_model::SecretBytes;
use etcdha_pki::PrivateKey;
use etcdha_steps::certificate_file::{chains, pem};
use etcdha_steps::{Outcome, StoreCa, StorePart};
use zeroize::Zeroizing;

use super::Operation;
use super::backup::copy_exactly;
use super::issuing::{CERT_MODE, make_parents, missing_params, pki};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_keys::parse_key;

const KEY_MODE: u32 = 0o600;

impl Operation for StoreCa {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (file, text) = (context.path(on, &self.path)?, || {
            self.text.get().ok_or_else(missing_params)
        });
        match &self.part {
            StorePart::Begin => {
                make_parents(&[&file])?;
                files::write_new(&file, &text()?.0, KEY_MODE)?;
            }
            StorePart::Share { copies } => {
                for (node, path) in copies {
                    let copy = context.path(node, path)?;
                    make_parents(&[&copy])?;
                    replace_by(&copy, |new| transfer::copy(&file, new, KEY_MODE))?;
                }
            }
            StorePart::Install {
                cert,
                key,
                copies,
                protected,
            } => {
                let new = NewKey::read(&file, self.passphrase.get(), protected)?;
                let (cert, own) = (context.path(on, cert)?, context.path(on, key)?);
                if let Some(suffix) = new.keep_old_key(&own)? {
                    keep_old_certificate(&file, &kept_path(&cert, &suffix))?;
                }
                files::write_atomic(&own, new.pem_for(on, key)?.as_bytes(), KEY_MODE)?;
                if !stat::exists(&cert)? {
                    files::write_new(&cert, &text()?.0, CERT_MODE)?;
                }
                for (node, path) in copies {
                    let copy = context.path(node, path)?;
                    new.keep_old_key(&copy)?;
                    let pem = new.pem_for(node, path)?;
                    replace_by(&copy, |to| {
                        transfer::send(&file, pem.as_bytes(), to, KEY_MODE)
                    })?;
                }
            }
            StorePart::End => files::remove(&file)?,
        }
        Ok(Outcome::Plain)
    }
}

/// Replaces a file by the one that `deliver` writes. A key travels only to a path that does not exist.
fn replace_by(
    path: &HostPath,
    deliver: impl FnOnce(&HostPath) -> Result<(), FileError>,
) -> Result<(), FileError> {
    let name = Path::new(path.file_name().unwrap_or_default());
    let temporary = path.with_file_name(name.with_extension("etcdha-new"));
    files::remove(&temporary)?;
    deliver(&temporary)?;
    files::rename(&temporary, path)
}

/// The key in the file of the rotation.
struct NewKey<'a> {
    key: PrivateKey,
    passphrase: Option<&'a str>,
    protected: &'a [(String, PathBuf)],
}

impl<'a> NewKey<'a> {
    fn read(
        file: &HostPath,
        passphrase: Option<&'a SecretBytes>,
        protected: &'a [(String, PathBuf)],
    ) -> Result<Self, StepError> {
        let passphrase = passphrase.and_then(|bytes| str::from_utf8(&bytes.0).ok());
        Ok(Self {
            key: parse_key(&KeyFile::read(file)?, passphrase).map_err(pki)?,
            passphrase,
            protected,
        })
    }

    /// Returns the key as it is stored at a path of a node.
    fn pem_for(&self, node: &str, path: &Path) -> Result<Zeroizing<String>, StepError> {
        if !self
            .protected
            .iter()
            .any(|(on, at)| on == node && at == path)
        {
            return Ok(self.key.to_pem());
        }
        let passphrase = self.passphrase.ok_or_else(missing_params)?;
        self.key.to_encrypted_pem(passphrase).map_err(pki)
    }

    /// Copies the key that this one is about to replace, and returns the suffix of the copy's name.
    fn keep_old_key(&self, path: &HostPath) -> Result<Option<String>, StepError> {
        let suffix = kept_key_suffix(path, &self.key, self.passphrase)?;
        if let Some(suffix) = &suffix {
            copy_exactly(path, &kept_path(path, suffix))?;
        }
        Ok(suffix)
    }
}

/// Writes the old CA's certificate, which is the second one in the file of the rotation.
fn keep_old_certificate(rotation: &HostPath, copy: &HostPath) -> Result<(), StepError> {
    let all = chains(&KeyFile::read(rotation)?.pem).map_err(StepError::Message)?;
    let all = all.concat();
    let old = all
        .get(1..2)
        .ok_or_else(|| StepError::Message(format!("{rotation} lacks the old CA")))?;
    if !stat::exists(copy)? {
        files::write_new(copy, pem(old).as_bytes(), CERT_MODE)?;
    }
    Ok(())
}

/// Returns what is appended to the names of a replaced key's copy and of its certificate. Returns
/// `None` if there is no file at `path`, or if it holds the `new` key already, which
/// `passphrase` opens if it is encrypted.
///
/// # Errors
/// The file can't be read.
pub fn kept_key_suffix(
    path: &HostPath,
    new: &PrivateKey,
    passphrase: Option<&str>,
) -> Result<Option<String>, FileError> {
    let Some(file) = KeyFile::read_optional(path)? else {
        return Ok(None);
    };
    if parse_key(&file, passphrase).is_ok_and(|found| found.public_key() == new.public_key()) {
        return Ok(None);
    }
    // With the digest in its name, a copy never has to make room for another one.
    let digest = program::digest(path)?;
    Ok(digest.map(|digest| format!("{}{digest:.8}", StoreCa::KEPT_MARKER)))
}

/// Returns the path at which the file at `path` is kept.
pub fn kept_path(path: &HostPath, suffix: &str) -> HostPath {
    let name = Path::new(path.file_name().unwrap_or_default());
    path.with_file_name(format!("{}{suffix}", name.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use etcdha_host::Host;
    use etcdha_host::node::Node;
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::KeyError;
    use etcdha_steps::Transient;

    use super::*;
    use crate::remote_keys::tests::remote_host;

    const CA: &str = include_str!("../../../../tests/data/pki/cfssl-ca.pem");
    const PASSPHRASE: &str = "open sesame";

    fn secret(text: &str) -> Transient<SecretBytes> {
        Transient::new(SecretBytes(text.as_bytes().to_vec().into()))
    }

    /// Installs a key from a file that holds `stored` on m1 and m2, and checks that it has the
    /// passphrase only on the node `protected`.
    async fn check(holder: Host, new: &PrivateKey, stored: &str, protected: &str) {
        let dir = tempfile::tempdir().unwrap();
        let key_of = |node: &str| dir.path().join(format!("{node}.key"));
        let file = dir.path().join("ca-rotation.pem");
        files::write_new(&file, [CA, CA, stored].concat().as_bytes(), KEY_MODE).unwrap();
        let step = StoreCa {
            path: file,
            part: StorePart::Install {
                cert: dir.path().join("ca.crt"),
                key: key_of("m1"),
                copies: vec![("m2".to_owned(), key_of("m2"))],
                protected: vec![(protected.to_owned(), key_of(protected))],
            },
            text: secret(CA),
            passphrase: secret(PASSPHRASE),
        };
        let recorded = serde_json::to_string(&step).unwrap() + &format!("{step} {step:?}");
        assert!(!recorded.contains(PASSPHRASE), "{recorded}");
        let nodes = [("m1", holder), ("m2", remote_host())].map(|(name, host)| Node {
            name: name.parse().unwrap(),
            host,
        });
        let mut context = Context {
            nodes: nodes.into(),
            ..Context::default()
        };
        step.run(&mut context, "m1", &drop).await.unwrap();
        for node in ["m1", "m2"] {
            let found = fs::read(key_of(node)).unwrap();
            let expected = (node == protected).then_some(KeyError::PassphraseNeeded);
            assert_eq!(PrivateKey::from_pem(&found, None).err(), expected, "{node}");
            // A repeated run recognizes the new key, and so does not keep it as an old one.
            let path = context.path(node, &key_of(node)).unwrap();
            assert_eq!(kept_key_suffix(&path, new, Some(PASSPHRASE)).unwrap(), None);
        }
    }

    #[tokio::test]
    async fn each_copy_of_the_key_is_encrypted_only_if_the_plan_says_so() {
        let new = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        let encrypted = new.to_encrypted_pem(PASSPHRASE).unwrap();
        check(remote_host(), &new, &encrypted, "m1").await;
        // The file of a rotation that 0.2.0 has begun holds the key without a passphrase.
        check(Host::Local, &new, &new.to_pem(), "m2").await;
    }
}
