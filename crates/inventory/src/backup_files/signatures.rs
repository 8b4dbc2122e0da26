//! Signs a backup's record with the keys of the cluster's CAs, and judges such signatures.
//!
//! The CAs sign, and not a client certificate, because applications have client certificates too.
//!
//! Invariant: a record carries its public keys only to name them. A key counts if it is known from
//! somewhere else than the store.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_formats::snapshot::{RecordedSignature, SnapshotRecord};
use etcdha_model::{Sha256, hex};
use etcdha_pki::{KeyError, PrivateKey, PublicKey, pem_blocks, pem_encode};
use serde::{Deserialize, Serialize};

/// What is known of the keys with which a cluster signs. Each key is a [`key_id`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KnownKeys {
    /// The keys of each CA, by its purpose. During a rotation it has two.
    pub current: BTreeMap<String, BTreeSet<String>>,
    /// The keys that have been replaced.
    pub former: BTreeSet<String>,
    /// True if every scheduled job was seen to sign its backups.
    pub jobs_sign: bool,
}

/// What the signatures of a record show, from the best to the worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signing {
    /// The cluster's CA of this purpose has signed it.
    ByCurrentKey(String),
    /// It has signatures, but nothing is known of the CAs that they name.
    NotComparable,
    /// The key has been replaced since, perhaps because it had leaked.
    ByFormerKey,
    Unsigned,
    /// The cluster's CA of this purpose has never had the key that has signed.
    ByForeignKey(String),
    /// A signature does not fit what it claims to sign.
    Invalid,
}

/// Identifies a public key, given as a SubjectPublicKeyInfo.
pub fn key_id(public_key: &[u8]) -> String {
    hex(&Sha256::digest(public_key))
}

/// Signs the statement of a record with the key of the CA whose purpose is `signer`.
///
/// # Errors
/// The key can't sign, as when its host has gone away.
pub fn sign(
    statement: &str,
    signer: &str,
    key: &PrivateKey,
) -> Result<RecordedSignature, KeyError> {
    let value = key.sign_message(statement.as_bytes())?;
    Ok(RecordedSignature {
        signer: signer.to_owned(),
        public_key: pem_encode("PUBLIC KEY", key.public_key_der()).to_string(),
        value: pem_encode("SIGNATURE", &value).to_string(),
    })
}

/// Returns the key that has made a signature, if that is valid.
fn verified_key(signature: &RecordedSignature, statement: &str) -> Option<String> {
    let decode = |text: &str| Some(pem_blocks(text.as_bytes()).ok()?.first()?.contents.to_vec());
    let key = PublicKey::from_der(&decode(&signature.public_key)?).ok()?;
    let scheme = key.kind().signature_scheme();
    key.verify(scheme, statement.as_bytes(), &decode(&signature.value)?)
        .then(|| key_id(key.spki_der()))
}

impl KnownKeys {
    /// Takes these keys for the current ones of their CAs. Those of other CAs stay.
    pub fn replace(&mut self, keys: BTreeMap<String, BTreeSet<String>>) {
        for (signer, keys) in keys {
            self.former
                .extend(self.current.insert(signer, keys).into_iter().flatten());
        }
        let current = &self.current;
        self.former
            .retain(|key| !current.values().any(|keys| keys.contains(key)));
    }

    /// Judges the signatures of a record. One known key is enough, unless any signature is invalid.
    pub fn judge(&self, record: &SnapshotRecord) -> Signing {
        let statement = record.statement();
        let mut verdicts = Vec::new();
        for signature in &record.signatures {
            let Some(key) = verified_key(signature, &statement) else {
                return Signing::Invalid;
            };
            let signer = signature.signer.clone();
            verdicts.push(match self.current.get(&signer) {
                Some(keys) if keys.contains(&key) => Signing::ByCurrentKey(signer),
                _ if self.former.contains(&key) => Signing::ByFormerKey,
                Some(_) => Signing::ByForeignKey(signer),
                None => Signing::NotComparable,
            });
        }
        // Anybody can add a signature of which nothing is known, so it must not outweigh a foreign one.
        let best = verdicts
            .into_iter()
            .min_by_key(|it| (*it == Signing::NotComparable, it.clone()));
        best.unwrap_or(Signing::Unsigned)
    }
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::example_record;
    use etcdha_formats::snapshot::saved_files::RecordedFiles;
    use etcdha_model::KeyAlgorithm;

    use super::*;

    const CA: &str = "etcd CA";

    fn key() -> PrivateKey {
        PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap()
    }

    fn signed(keys: &[(&str, &PrivateKey)]) -> SnapshotRecord {
        let mut record = example_record();
        for (signer, key) in keys {
            let signature = sign(&record.statement(), signer, key).unwrap();
            record.signatures.push(signature);
        }
        record
    }

    fn learn(known: &mut KnownKeys, key: &PrivateKey) {
        known.replace([(CA.to_owned(), [key_id(key.public_key_der())].into())].into());
    }

    #[test]
    fn only_a_key_that_is_known_proves_a_record() {
        let (old, new, forger) = (key(), key(), key());
        let mut known = KnownKeys::default();
        assert_eq!(known.judge(&signed(&[(CA, &old)])), Signing::NotComparable);
        learn(&mut known, &old);
        learn(&mut known, &new);
        let judge = |keys: &[(&str, &PrivateKey)]| known.judge(&signed(keys));
        assert_eq!(judge(&[(CA, &new)]), Signing::ByCurrentKey(CA.into()));
        assert_eq!(judge(&[(CA, &old)]), Signing::ByFormerKey);
        assert_eq!(judge(&[]), Signing::Unsigned);
        let foreign = Signing::ByForeignKey(CA.into());
        assert_eq!(judge(&[(CA, &forger)]), foreign);
        assert_eq!(judge(&[("other", &forger), (CA, &forger)]), foreign);

        // A rebuild from an older backup brings its key back.
        learn(&mut known, &old);
        assert_eq!(known.judge(&signed(&[(CA, &new)])), Signing::ByFormerKey);
        assert_eq!(known.former.len(), 1);
    }

    #[test]
    fn no_signed_field_can_be_changed() {
        let changes: [fn(&mut SnapshotRecord); 6] = [
            |it| it.sha256 = "22".repeat(32),
            |it| it.revision -= 1,
            |it| it.taken_at = jiff::Timestamp::MAX,
            |it| it.cluster.name = None,
            |it| it.cluster.id.push('0'),
            |it| {
                it.files = Some(RecordedFiles {
                    sha256: "22".repeat(32),
                    ..RecordedFiles::default()
                });
            },
        ];
        for change in changes {
            let mut record = signed(&[(CA, &key())]);
            change(&mut record);
            assert_eq!(KnownKeys::default().judge(&record), Signing::Invalid);
        }
    }

    #[test]
    fn a_signature_that_is_cut_anywhere_is_invalid() {
        let whole = signed(&[(CA, &key())]);
        let RecordedSignature {
            public_key, value, ..
        } = &whole.signatures[0];
        for at in 0..value.len().min(public_key.len()) - 1 {
            let mut records = [whole.clone(), whole.clone()];
            records[0].signatures[0].value.truncate(at);
            records[1].signatures[0].public_key.truncate(at);
            for record in &records {
                assert_eq!(KnownKeys::default().judge(record), Signing::Invalid, "{at}");
            }
        }
    }
}
