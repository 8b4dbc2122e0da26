//! Decrypts the values that an apiserver has encrypted at rest.
//!
//! Format: `pkg/storage/value/encrypt` in k8s.io/apiserver. After `k8s:enc:PROVIDER:v1:NAME:` comes a
//! random prefix, and then the ciphertext.

use std::fmt;

use aws_lc_rs::{aead, cipher, constant_time};
use poly1305::Poly1305;
use poly1305::universal_hash::KeyInit;
use salsa20::XSalsa20;
use salsa20::cipher::{KeyIvInit, StreamCipher};
use zeroize::Zeroizing;

use super::StoredObject;
use crate::snapshot::encrypted_values::{ENCRYPTED, encryption_key_of};

type Secret = Zeroizing<Vec<u8>>;

/// The keys of some encryption configurations. Two of them may have the same name.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StorageKeys(Vec<(String, Secret)>);

impl fmt::Debug for StorageKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageKeys").finish_non_exhaustive()
    }
}

/// Why a value gives no object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Unreadable {
    #[error("only the plugin of a KMS can decrypt their values ({0})")]
    Kms(String),
    #[error("neither a master nor the backup has the key {0} that they were encrypted with")]
    NoKey(String),
    #[error("their values are neither Kubernetes' protobuf nor JSON")]
    Format,
}

impl StorageKeys {
    /// Adds a key with the name that values have for it, such as `aescbc:v1:key1`.
    pub fn add(&mut self, name: String, secret: Secret) {
        let key = (name, secret);
        if !self.0.contains(&key) {
            self.0.push(key);
        }
    }

    /// Reads the object that is stored under an etcd key.
    ///
    /// # Errors
    /// It can't be decrypted, or is no object.
    pub fn open(&self, key: &[u8], value: &[u8]) -> Result<StoredObject, Unreadable> {
        let Some(name) = encryption_key_of(value) else {
            return StoredObject::parse(value, false).ok_or(Unreadable::Format);
        };
        if name.starts_with("kms:") {
            return Err(Unreadable::Kms(name));
        }
        let sealed = &value[ENCRYPTED.len() + name.len() + 1..];
        let mut candidates = self.0.iter().filter(|(own, _)| *own == name);
        let object = candidates.find_map(|(_, secret)| {
            let plain = match name.split_once(':')?.0 {
                "aescbc" => aes_cbc(secret, sealed),
                "aesgcm" => aes_gcm(secret, sealed, key),
                _ => secretbox(secret, sealed),
            };
            // AES-CBC does not notice every wrong key.
            StoredObject::parse(&plain?, true)
        });
        object.ok_or(Unreadable::NoKey(name))
    }
}

fn aes_cbc(secret: &[u8], sealed: &[u8]) -> Option<Secret> {
    let algorithm = match secret.len() {
        16 => &cipher::AES_128,
        24 => &cipher::AES_192,
        _ => &cipher::AES_256,
    };
    let key = cipher::UnboundCipherKey::new(algorithm, secret).ok()?;
    let key = cipher::PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?;
    let (iv, text) = sealed.split_first_chunk::<16>()?;
    let mut text = Zeroizing::new(text.to_vec());
    let context = cipher::DecryptionContext::Iv128(iv.into());
    let length = key.decrypt(&mut text, context).ok()?.len();
    text.truncate(length);
    Some(text)
}

/// The etcd key is the associated data.
fn aes_gcm(secret: &[u8], sealed: &[u8], etcd_key: &[u8]) -> Option<Secret> {
    let algorithm = match secret.len() {
        16 => &aead::AES_128_GCM,
        24 => &aead::AES_192_GCM,
        _ => &aead::AES_256_GCM,
    };
    let key = aead::LessSafeKey::new(aead::UnboundKey::new(algorithm, secret).ok()?);
    let (nonce, text) = sealed.split_first_chunk::<12>()?;
    let (nonce, mut text) = (aead::Nonce::from(nonce), Zeroizing::new(text.to_vec()));
    let opened = key.open_in_place(nonce, aead::Aad::from(etcd_key), &mut text);
    let length = opened.ok()?.len();
    text.truncate(length);
    Some(text)
}

/// This is NaCl's secretbox: the first 32 bytes of the key stream are the key of the tag.
fn secretbox(secret: &[u8], sealed: &[u8]) -> Option<Secret> {
    let (nonce, rest) = sealed.split_at_checked(24)?;
    let (tag, text) = rest.split_at_checked(16)?;
    let mut stream = XSalsa20::new_from_slices(secret, nonce).ok()?;
    let mut tag_key = Zeroizing::new([0; 32]);
    stream.apply_keystream(&mut *tag_key);
    let expected = Poly1305::new_from_slice(&*tag_key)
        .ok()?
        .compute_unpadded(text);
    constant_time::verify_slices_are_equal(&expected, tag).ok()?;
    let mut text = Zeroizing::new(text.to_vec());
    stream.apply_keystream(&mut text);
    Some(text)
}
