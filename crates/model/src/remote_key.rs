//! Placeholders for private keys that stay on a remote host. Other machines see a special PEM block
//! instead of the key's own.
//!
//! Invariant: a placeholder reveals nothing about the private part of the key.

use std::borrow::Cow;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// The start of every PEM block.
const BEGIN: &[u8] = b"-----BEGIN ";

/// The same prefix in base64, which is how kubeconfigs store keys.
const BEGIN_IN_BASE64: &[u8] = b"LS0tLS1CRUdJ";

/// Whitespace allowed inside multi-line base64.
const WHITESPACE: &[u8] = b"\r\n ";

/// A handle to a private key on a remote host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteKey {
    /// SHA-256 of the encoded key, used as its identifier.
    pub id: String,
    /// The key's path on its host, or `None` if it has not been written to a file.
    pub path: Option<PathBuf>,
    /// The key's PEM label on its host, prefixed with `DER` if the file is not PEM.
    pub label: String,
    /// True if the key is encrypted with a passphrase.
    pub is_encrypted: bool,
    /// The public key as SubjectPublicKeyInfo, or `None` if it can't be determined.
    pub public: Option<Vec<u8>>,
    /// The supported TLS signature schemes, in order of preference.
    pub schemes: Vec<u16>,
    /// SHA-256 of the key's file, if the file contains nothing else.
    pub file: Option<String>,
}

impl RemoteKey {
    /// The PEM label of a placeholder.
    pub const LABEL: &str = "ETCDHA REMOTE PRIVATE KEY";

    /// Encodes the placeholder as a PEM block, without a trailing newline.
    pub fn to_block(&self) -> String {
        let contents = STANDARD.encode(serde_json::to_vec(self).unwrap_or_default());
        let mut block = format!("-----BEGIN {}-----\n", Self::LABEL);
        for line in contents.as_bytes().chunks(64) {
            block.push_str(&String::from_utf8_lossy(line));
            block.push('\n');
        }
        block + &format!("-----END {}-----", Self::LABEL)
    }

    /// Parses the decoded contents of a placeholder block.
    pub fn from_contents(contents: &[u8]) -> Option<Self> {
        serde_json::from_slice(contents).ok()
    }

    fn from_block(block: &[u8]) -> Option<Self> {
        let lines = block.split(|byte| *byte == b'\n');
        let contents: Vec<u8> = lines
            .filter(|line| !line.starts_with(b"-----"))
            .flat_map(<[u8]>::trim_ascii)
            .copied()
            .collect();
        Self::from_contents(&STANDARD.decode(contents).ok()?)
    }

    /// Returns all placeholders in `text`.
    pub fn all_in(text: &[u8]) -> Vec<Self> {
        let mut found = Vec::new();
        let Ok(_) = replace_private_keys(text, &mut |label, block| {
            found.extend(
                (label == Self::LABEL)
                    .then(|| Self::from_block(block))
                    .flatten(),
            );
            Ok::<_, std::convert::Infallible>(None)
        });
        found
    }

    /// If `text` consists of a single placeholder, returns the SHA-256 of the file it represents.
    pub fn digest_of_file(text: &[u8]) -> Option<String> {
        let text = text.trim_ascii();
        let (first, last) = (
            format!("-----BEGIN {}-----", Self::LABEL),
            format!("-----END {}-----", Self::LABEL),
        );
        let is_alone = text.starts_with(first.as_bytes()) && text.ends_with(last.as_bytes());
        let found = is_alone.then(|| Self::all_in(text))?;
        <[Self; 1]>::try_from(found).ok()?.into_iter().next()?.file
    }
}

fn find(text: &[u8], needle: &[u8]) -> Option<usize> {
    memchr::memmem::find(text, needle)
}

/// Replaces every private key PEM block in `text`, including base64-encoded ones. `replace` gets
/// the label and the block, and returns `None` to leave the block unchanged.
///
/// # Errors
/// Returns the first error of `replace`.
pub fn replace_private_keys<'t, E>(
    text: &'t [u8],
    replace: &mut Replace<'_, E>,
) -> Result<Cow<'t, [u8]>, E> {
    let mut changed: Vec<u8> = Vec::new();
    // Everything before `copied` is already in `changed`.
    let (mut copied, mut at) = (0, 0);
    while let Some((begin, end, new)) = next_key(text, at, replace)? {
        if let Some(new) = new {
            changed.extend_from_slice(&text[copied..begin]);
            changed.extend_from_slice(&new);
            copied = end;
        }
        at = end;
    }
    if copied == 0 {
        return Ok(Cow::Borrowed(text));
    }
    changed.extend_from_slice(&text[copied..]);
    Ok(Cow::Owned(changed))
}

/// Maps a key's label and block to its replacement, or to `None` to keep it.
type Replace<'r, E> = dyn FnMut(&str, &[u8]) -> Result<Option<Vec<u8>>, E> + 'r;

type Replaced = (usize, usize, Option<Vec<u8>>);

/// Finds the next block that may be a key. Returns its range and its replacement, if any.
fn next_key<E>(
    text: &[u8],
    from: usize,
    replace: &mut Replace<'_, E>,
) -> Result<Option<Replaced>, E> {
    let after = |needle| find(&text[from..], needle).map(|at| from + at);
    let (plain, encoded) = (after(BEGIN), after(BEGIN_IN_BASE64));
    match (plain, encoded) {
        (Some(plain), encoded) if encoded.is_none_or(|encoded| plain < encoded) => {
            let label = label_at(&text[plain + BEGIN.len()..]);
            let Some(label) = label.filter(|label| label.ends_with("PRIVATE KEY")) else {
                return Ok(Some((plain, plain + BEGIN.len(), None)));
            };
            let last = format!("-----END {label}-----");
            // A truncated block extends to the end of the text.
            let end = find(&text[plain..], last.as_bytes());
            let end = end.map_or(text.len(), |at| plain + at + last.len());
            Ok(Some((plain, end, replace(label, &text[plain..end])?)))
        }
        (_, Some(encoded)) => {
            let end = end_of_base64(text, encoded);
            let base64_chars: Vec<u8> = text[encoded..end]
                .iter()
                .copied()
                .filter(|byte| !WHITESPACE.contains(byte))
                .collect();
            let new = match STANDARD.decode(base64_chars) {
                Ok(inner) => match replace_private_keys(&inner, replace)? {
                    Cow::Owned(new) => Some(STANDARD.encode(new).into_bytes()),
                    Cow::Borrowed(_) => None,
                },
                Err(_) => None,
            };
            Ok(Some((encoded, end, new)))
        }
        _ => Ok(None),
    }
}

fn label_at(text: &[u8]) -> Option<&str> {
    const MAX_LABEL_LEN: usize = 64;
    let line = &text[..text.len().min(MAX_LABEL_LEN)];
    std::str::from_utf8(&line[..find(line, b"-----")?]).ok()
}

/// Finds the end of a base64 value, including following lines that contain only base64.
fn end_of_base64(text: &[u8], begin: usize) -> usize {
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    let count_base64 = |from: usize| {
        text[from..]
            .iter()
            .take_while(|byte| is_base64(byte))
            .count()
    };
    let mut end = begin + count_base64(begin);
    loop {
        let whitespace = text[end..]
            .iter()
            .take_while(|byte| WHITESPACE.contains(byte));
        let next = end + whitespace.count();
        let length = count_base64(next);
        let following = text.get(next + length);
        let is_whole_line = following.is_none_or(|byte| b"\r\n".contains(byte));
        if next == end || length == 0 || !is_whole_line {
            return end;
        }
        end = next + length;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key() -> RemoteKey {
        RemoteKey {
            id: "1f".to_owned(),
            path: Some("/etc/kubernetes/pki/ca.key".into()),
            label: "RSA PRIVATE KEY".to_owned(),
            is_encrypted: false,
            public: Some(vec![0x30, 0]),
            schemes: vec![0x0804],
            file: Some("2e".to_owned()),
        }
    }

    fn without_keys(text: &str) -> String {
        let replaced = replace_private_keys(text.as_bytes(), &mut |label, block| {
            assert!(block.starts_with(BEGIN) && label.ends_with("PRIVATE KEY"));
            Ok::<_, ()>(Some(format!("[{label}]").into_bytes()))
        });
        String::from_utf8(replaced.unwrap().into_owned()).unwrap()
    }

    #[test]
    fn plain_and_base64_keys_are_found() {
        let certificate = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
        let key = "-----BEGIN EC PRIVATE KEY-----\nAA==\n-----END EC PRIVATE KEY-----";
        for (text, expected) in [
            (certificate.to_owned(), certificate.to_owned()),
            (
                format!("{certificate}{key}\n{key}"),
                format!("{certificate}[EC PRIVATE KEY]\n[EC PRIVATE KEY]"),
            ),
            // Truncated.
            (
                format!("{certificate}{}", &key[..40]),
                format!("{certificate}[EC PRIVATE KEY]"),
            ),
        ] {
            assert_eq!(without_keys(&text), expected);
        }
        let encoded = STANDARD.encode(key);
        let hidden = STANDARD.encode("[EC PRIVATE KEY]");
        let certificate = STANDARD.encode(certificate);
        let (first, second) = encoded.split_at(60);
        for key in [
            encoded.clone(),
            format!(">-\n      {first}\n      {second}"),
        ] {
            let text = format!(
                "user:\n  client-certificate-data: {certificate}\n  client-key-data: {key}\n  token: x\n"
            );
            let found = without_keys(&text);
            assert!(
                found.contains(&hidden) && found.contains(&certificate),
                "{found}"
            );
            assert!(found.ends_with("\n  token: x\n"), "{found}");
        }
    }

    #[test]
    fn a_remote_key_round_trips() {
        let block = key().to_block();
        let text = format!("x: {}\n{block}\n", STANDARD.encode(&block));
        assert_eq!(RemoteKey::all_in(text.as_bytes()), [key(), key()]);
        assert_eq!(RemoteKey::digest_of_file(text.as_bytes()), None);
        assert_eq!(
            RemoteKey::digest_of_file(format!("{block}\n").as_bytes()),
            Some("2e".to_owned())
        );
        assert_eq!(
            RemoteKey::digest_of_file(format!("{block}\n{block}").as_bytes()),
            None
        );
    }

    proptest! {
        #[test]
        fn text_is_unchanged_without_replacements(parts in prop::collection::vec(prop::sample::select(vec![
            "-----BEGIN ", "PRIVATE KEY", "-----", "-----END ", "LS0tLS1CRUdJ", "\n", " ", "é", "QUJD", ":",
        ]), 0..12)) {
            let text = parts.concat();
            let kept = replace_private_keys(text.as_bytes(), &mut |_, _| Ok::<_, ()>(None)).unwrap();
            prop_assert_eq!(kept.as_ref(), text.as_bytes());
            let _ = RemoteKey::all_in(text.as_bytes());
        }
    }
}
