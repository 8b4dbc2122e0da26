//! Keeps secrets out of text that is printed or stored in a receipt.
//!
//! Receipts are copied to every host, so a file that may hold a secret is recorded by its digest.
//! A rollback needs no more: it takes the old file from the backup on that file's own host.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zeroize::Zeroizing;

use super::{FileText, Sha256, hex};

/// What a receipt holds in place of a text, followed by the text's SHA-256.
const WITHHELD: &str = "withheld by etcdha, sha256 ";

/// Words that often appear next to a credential in manifests, environment files and proxy settings.
const SECRET_WORDS: [&str; 9] = [
    "passw",
    "passphrase",
    "auth_pass",
    "secret",
    "_token",
    "api_key",
    "apikey",
    "access_key",
    "private key",
];

/// An age identity; a PEM key, whose line breaks may be escaped or lost; a PEM file in base64, as
/// kubeconfigs and Secrets hold it.
const PRIVATE_KEY: &str = concat!(
    r"AGE-SECRET-KEY-(?:PQ-)?1[A-Z0-9]+",
    r"|-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----(?:(?:\\+[nr]|[ \r\n])*[A-Za-z0-9+/=]{40,})+",
    r"(?:(?:\\+[nr]|[ \r\n]|[A-Za-z0-9+/=])*-----END [A-Z0-9 ]*PRIVATE KEY-----)?",
    r"|LS0tLS1CRUdJTiB(?:QUklW|SU0Eg|FQyBQ|FTkNS|PUEVO)[A-Za-z0-9+/=]+",
);

/// Replaces private keys in a message, such as a key that was given in place of its path.
pub fn without_private_keys(text: &str) -> Cow<'_, str> {
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(PRIVATE_KEY).unwrap_or_else(|_| unreachable!("the pattern is a constant"))
    });
    let markers = ["AGE-SECRET-KEY-", "PRIVATE KEY-----", "LS0tLS1CRUdJTiB"];
    if markers.iter().any(|marker| text.contains(marker)) {
        KEY.replace_all(text, "[a private key]")
    } else {
        Cow::Borrowed(text)
    }
}

/// Redacts likely credentials in another program's message: the user info of a URL, and the value
/// of a flag or variable whose name suggests a secret, unless that value is a path.
pub fn without_credentials(text: &str) -> String {
    static CREDENTIAL: LazyLock<Regex> = LazyLock::new(|| {
        let words = SECRET_WORDS.join("|");
        let pattern = format!(
            r#"(?i)(://)[^/\s]+(@)|((?:{words}|-token)[\w-]*=\\?["']?)[^/\s"'\\][^\s"'\\]*"#
        );
        Regex::new(&pattern).unwrap_or_else(|_| unreachable!("the pattern is a constant"))
    });
    let text = without_private_keys(text);
    CREDENTIAL.replace_all(&text, "${1}${3}…${2}").into_owned()
}

/// Returns what a plan or a receipt may show of a file: its text, or only its digest.
pub fn recorded_text(text: &str) -> Cow<'_, str> {
    if !is_withheld(text.as_bytes()) && may_hold_secret(text) {
        Cow::Owned(withheld(text.as_bytes()))
    } else {
        Cow::Borrowed(text)
    }
}

/// Cuts a note off before the value of a flag or a field if that may hold a secret.
pub fn without_secret(note: &str) -> String {
    match note.find(['=', '{']) {
        Some(at) if recorded_text(note) != note => format!("{}…", &note[..=at]),
        _ => note.to_owned(),
    }
}

/// Serializes a file's text as [`recorded_text`].
///
/// # Errors
/// Returns the serializer's error.
pub fn serialize_recorded<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&recorded_text(text))
}

/// Release 0.4.0 recorded a byte that is not UTF-8 as the private character U+10FF00 plus that byte.
fn byte_recorded_as(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(0x10_ff00)?).ok()?;
    (!byte.is_ascii()).then_some(byte)
}

/// A file is recorded as [`recorded_text`], or by its digest if a JSON string can't hold its bytes.
impl Serialize for FileText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self.as_bytes()) {
            Ok(text) if !text.contains(|it| byte_recorded_as(it).is_some()) => {
                serialize_recorded(text, serializer)
            }
            _ => serializer.serialize_str(&withheld(self.as_bytes())),
        }
    }
}

impl<'de> Deserialize<'de> for FileText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = Vec::new();
        for character in String::deserialize(deserializer)?.chars() {
            match byte_recorded_as(character) {
                Some(byte) => bytes.push(byte),
                None => bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        Ok(bytes.into())
    }
}

/// Returns whether a file has the contents that a step recorded, in full or as a digest.
pub fn is_recorded_as(found: &[u8], recorded: impl AsRef<[u8]>) -> bool {
    let recorded = recorded.as_ref();
    found == recorded || (is_withheld(recorded) && withheld(found).as_bytes() == recorded)
}

/// Returns the SHA-256 of a text that a step has recorded, in full or as a digest.
pub fn recorded_sha256(recorded: impl AsRef<[u8]>) -> String {
    let recorded = recorded.as_ref();
    match recorded.strip_prefix(WITHHELD.as_bytes()) {
        Some(digest) => String::from_utf8_lossy(digest).into_owned(),
        None => hex(&Sha256::digest(recorded)),
    }
}

/// Returns whether `contents` is a digest that was recorded in place of a text.
pub fn is_withheld(contents: &[u8]) -> bool {
    contents.starts_with(WITHHELD.as_bytes())
}

/// Returns the digest that is recorded in place of a text.
pub fn withheld(contents: &[u8]) -> String {
    format!("{WITHHELD}{}", hex(&Sha256::digest(contents)))
}

fn may_hold_secret(text: &str) -> bool {
    // etcd's cluster token only distinguishes clusters; it is not a secret.
    let text = text.to_ascii_lowercase().replace("cluster_token", "");
    let has_login = |rest: &str| {
        let authority = rest.split(['/', ' ', '\n']).next().unwrap_or_default();
        authority.contains('@')
    };
    // Each file system has its own mount options for credentials, so no fstab is shown.
    let is_fstab_swap = |line: &str| line.split_whitespace().skip(2).any(|word| word == "swap");
    SECRET_WORDS.iter().any(|word| text.contains(word))
        || text.split("://").skip(1).any(has_login)
        || text.lines().any(is_fstab_swap)
}

/// Bytes that are wiped when dropped and never printed.
pub struct SecretBytes(pub Zeroizing<Vec<u8>>);

impl std::fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretBytes(..)")
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_key_is_removed_however_it_was_pasted() {
        let pem = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let pem = pem.trim_end();
        for pasted in [
            pem.to_owned(),
            pem.replace('\n', " "),
            pem.replace('\n', "\\n"),
            pem.replace('\n', "\r\n"),
            pem.lines().take(2).collect::<Vec<_>>().join("\n"),
            base64::engine::general_purpose::STANDARD.encode(pem),
            "AGE-SECRET-KEY-1NOTAREALKEY".to_owned(),
        ] {
            let message = format!("read {pasted}: not found");
            let shown = without_private_keys(&message);
            assert_eq!(shown, "read [a private key]: not found");
        }
        let advice = "expected -----BEGIN PRIVATE KEY----- or AGE-SECRET-KEY-1…";
        assert_eq!(without_private_keys(advice), advice);
    }

    #[test]
    fn a_file_with_credentials_is_recorded_by_its_digest() {
        for text in [
            "//nas/b /b cifs user=etcd%hush 0 0\n# off: /swap.img none swap sw 0 0\n",
            "- name: HTTPS_PROXY\n  value: http://ada:hush@proxy:3128\n",
            "VAULT_TOKEN=hush\n",
            "auth_pass hush\n",
        ] {
            let recorded = recorded_text(text);
            assert!(!recorded.contains("hush"), "{text}");
            assert!(!is_recorded_as(b"another text", &*recorded));
        }
        for text in [
            include_str!("../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml"),
            include_str!("../../../tests/data/manifests/etcd-kubeadm-1.34.yaml"),
            "ETCD_INITIAL_CLUSTER_TOKEN=prod\n",
        ] {
            assert_eq!(recorded_text(text), text);
        }
    }

    #[test]
    fn credentials_are_hidden_in_a_quoted_message() {
        for (message, shown) in [
            (
                "dial http://ada:hu@sh@proxy:3128/x",
                "dial http://…@proxy:3128/x",
            ),
            (
                "bad --db-password=hush, exiting",
                "bad --db-password=… exiting",
            ),
            (
                r#"err="VAULT_TOKEN=\"hush\" ends""#,
                r#"err="VAULT_TOKEN=\"…\" ends""#,
            ),
        ] {
            assert_eq!(without_credentials(message), shown);
        }
        let harmless = "open --secret-file=/etc/s, from https://10.0.0.1:2379/a@b: no password";
        assert_eq!(without_credentials(harmless), harmless);
    }

    #[test]
    fn a_file_in_latin_1_is_recognized_in_a_receipt_of_0_4_0() {
        let recorded: FileText = serde_json::from_str("\"# B\u{10fffc}ro\"").unwrap();
        assert!(is_recorded_as(b"# B\xfcro", &recorded));
    }

    proptest! {
        #[test]
        fn a_record_identifies_its_text_and_survives_being_stored_again(
            file in proptest::string::bytes_regex(r".*(password)?\x{10ff80}?(?-u:.)*").unwrap(),
        ) {
            let stored = serde_json::to_value(FileText::from(file.clone())).unwrap();
            let recorded: FileText = serde_json::from_value(stored.clone()).unwrap();
            prop_assert!(is_recorded_as(&file, &recorded));
            prop_assert_eq!(serde_json::to_value(&recorded).unwrap(), stored);
            prop_assert_eq!(recorded_sha256(&recorded), hex(&Sha256::digest(&file)));
        }
    }
}
