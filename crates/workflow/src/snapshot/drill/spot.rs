//! Spot checks: keys that the operator expects in a backup.
//!
//! Invariant: only the digest of a value is compared, and neither is ever shown, because it may be
//! a Secret.

use std::fmt;
use std::str::FromStr;

use etcdha_clients::etcd::{Connection, KeyAt};
use etcdha_model::etcd::ClusterError;
use etcdha_model::{Revision, Sha256};

/// Separates a key from the digest of its value.
const DIGEST: &str = "=sha256:";

/// A key that must be present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpotKey {
    /// The etcd key, such as `/registry/namespaces/default`, or a key prefix.
    pub key: String,
    expectation: Expectation,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Expectation {
    /// The key exists.
    Present,
    /// The key exists, and its value has this SHA-256.
    Digest([u8; 32]),
    /// At least one key has this prefix.
    Prefix,
}

/// An error from parsing a `SpotKey`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}; expected KEY, KEY/ for any key below it, or KEY=sha256:HEX")]
pub struct SpotKeyError {
    reason: String,
}

/// The result of a spot check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpotCheck {
    pub key: String,
    /// What was compared.
    pub compared: &'static str,
    /// What was found: `1,203 bytes, revision 4711`, `12 keys`, `absent`.
    pub found: String,
    /// Whether the check passed.
    pub passed: bool,
}

impl FromStr for SpotKey {
    type Err = SpotKeyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let fail = |reason: String| SpotKeyError { reason };
        let (key, expectation) = match text.split_once('=') {
            None if text.ends_with('/') => (text, Expectation::Prefix),
            None => (text, Expectation::Present),
            Some((key, _)) => {
                let digest = text[key.len()..].strip_prefix(DIGEST);
                // A plain value would be visible in the process list.
                let digest = digest.ok_or_else(|| fail("a plain value is not accepted".into()))?;
                let digest = unhex(digest).ok_or_else(|| {
                    fail(format!(
                        "{digest:?} is not a valid SHA-256 of 64 hex digits"
                    ))
                })?;
                (key, Expectation::Digest(digest))
            }
        };
        if key.is_empty() {
            return Err(fail("the key is empty".into()));
        }
        Ok(Self {
            key: key.to_owned(),
            expectation,
        })
    }
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    for (byte, digits) in bytes.iter_mut().zip(text.as_bytes().chunks(2)) {
        *byte = u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
    }
    Some(bytes)
}

impl fmt::Display for SpotKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)
    }
}

impl SpotKey {
    /// Checks the key at `revision`.
    pub(super) async fn check(
        &self,
        connection: &Connection,
        revision: Revision,
    ) -> Result<SpotCheck, ClusterError> {
        let Expectation::Prefix = self.expectation else {
            let found = connection.read_key_at(&self.key, revision).await?;
            return Ok(self.evaluate(found.as_ref()));
        };
        let count = connection.count_at(&self.key, revision).await?;
        Ok(SpotCheck {
            key: self.key.clone(),
            compared: "keys below",
            found: match count {
                0 => "none".to_owned(),
                1 => "1 key".to_owned(),
                many => format!("{many} keys"),
            },
            passed: count > 0,
        })
    }

    fn evaluate(&self, found: Option<&KeyAt>) -> SpotCheck {
        let (compared, passed) = match &self.expectation {
            Expectation::Digest(digest) => {
                let passed = |found: &KeyAt| Sha256::digest(&*found.value).as_slice() == digest;
                ("SHA-256 of value", found.is_some_and(passed))
            }
            Expectation::Present | Expectation::Prefix => ("presence", found.is_some()),
        };
        let text = match found {
            None => "absent".to_owned(),
            Some(_) if !passed => "another value".to_owned(),
            Some(found) => format!(
                "{} bytes, revision {}",
                found.value.len(),
                found.mod_revision
            ),
        };
        SpotCheck {
            key: self.key.clone(),
            compared,
            found: text,
            passed,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Half a SHA-256.
    const HALF_DIGEST: &str = "4fa38d1c6cb2a07d6aee8e62f6b1e1d2";

    fn spot(text: &str) -> SpotKey {
        text.parse().unwrap()
    }

    fn at(value: &[u8]) -> KeyAt {
        KeyAt {
            value: value.to_vec().into(),
            mod_revision: 7,
        }
    }

    #[test]
    fn presence_and_digests_are_judged_without_a_value() {
        let here = spot("/registry/namespaces/default").evaluate(Some(&at(b"hush")));
        assert!(here.passed);
        assert_eq!(here.found, "4 bytes, revision 7");
        let absent = spot("/registry/namespaces/default").evaluate(None);
        assert_eq!((absent.passed, absent.found.as_str()), (false, "absent"));
        let digest: String = Sha256::digest(b"hush")
            .iter()
            .map(|byte| format!("{byte:02X}"))
            .collect();
        let digested = spot(&format!("/a=sha256:{digest}"));
        assert!(digested.evaluate(Some(&at(b"hush"))).passed);
        let other = digested.evaluate(Some(&at(b"loud")));
        assert_eq!(
            (other.passed, other.found.as_str()),
            (false, "another value")
        );
        assert!(!digested.evaluate(None).passed);
    }

    #[test]
    fn an_invalid_key_error_shows_the_expected_syntax() {
        for (text, reason) in [
            ("", "the key is empty"),
            ("=sha256:", "is not a valid SHA-256"),
            ("/a=hush", "a plain value is not accepted"),
            (
                &format!("/a=sha256:{HALF_DIGEST}"),
                "is not a valid SHA-256",
            ),
        ] {
            let error = text.parse::<SpotKey>().unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
            assert!(error.contains("KEY=sha256:HEX"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC*") {
            let _ = text.parse::<SpotKey>();
        }
    }
}
