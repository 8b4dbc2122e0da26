//! age recipients (public keys) and identities (secret keys), as age-keygen writes them: 32 bytes
//! (X25519) in Bech32, one per line, with `#` comments.

use std::fmt;
use std::str::FromStr;

use age::secrecy::ExposeSecret;
use age::x25519;
use aws_lc_rs::agreement::{self, PrivateKey, UnparsedPublicKey, X25519};
use bech32::{Bech32, Hrp};
use zeroize::Zeroizing;

/// The Bech32 prefix of a recipient, before the `1`.
const RECIPIENT: &str = "age";
/// The Bech32 prefix of an identity, before the `1`.
const IDENTITY: &str = "age-secret-key-";

/// A public key that a snapshot is encrypted to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Recipient([u8; 32]);

/// Secret keys. `Debug` shows only their public keys.
pub struct Identities(pub(super) Vec<x25519::Identity>);

/// An invalid recipient.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}{why}")]
pub struct RecipientError {
    /// `line 3: `, or empty.
    place: String,
    why: &'static str,
}

/// An invalid identity file. Never includes the input, which may be a mistyped key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// A line is not an identity.
    #[error("line {0}: not an identity, expected AGE-SECRET-KEY-1…, as age-keygen writes it")]
    Line(usize),
    /// The file has no identity.
    #[error("no identity in it, expected AGE-SECRET-KEY-1…, as age-keygen writes it")]
    Empty,
}

impl Recipient {
    /// Returns `None` also for a point of low order, on which the age crate would panic.
    fn decode(text: &str) -> Option<Self> {
        text.parse::<x25519::Recipient>().ok()?;
        let key: [u8; 32] = bech32::decode(text).ok()?.1.try_into().ok()?;
        let any = PrivateKey::from_private_key(&X25519, &[1; 32]).ok()?;
        let public = UnparsedPublicKey::new(&X25519, key);
        agreement::agree(&any, public, (), |_| Ok(Self(key))).ok()
    }
}

impl FromStr for Recipient {
    type Err = RecipientError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let failed = |why| RecipientError {
            place: String::new(),
            why,
        };
        // Don't echo any part of a secret key.
        if text.to_ascii_lowercase().starts_with(IDENTITY) {
            let why = "a secret key; expected the public one, age1…, which age-keygen -y prints";
            return Err(failed(why));
        }
        let why = "not a recipient; expected age1…, the public key that age-keygen prints";
        Self::decode(text).ok_or_else(|| failed(why))
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = bech32::encode::<Bech32>(Hrp::parse_unchecked(RECIPIENT), &self.0);
        f.write_str(&text.map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads a file of recipients.
///
/// # Errors
/// A line is not a recipient, or there are no recipients.
pub fn recipients(text: &str) -> Result<Vec<Recipient>, RecipientError> {
    let mut found = Vec::new();
    for (number, line) in lines(text) {
        let recipient = line
            .parse()
            .map_err(|error: RecipientError| RecipientError {
                place: format!("line {number}: "),
                ..error
            });
        found.push(recipient?);
    }
    if found.is_empty() {
        return Err(RecipientError {
            place: String::new(),
            why: "no recipient in it, expected age1… on a line",
        });
    }
    Ok(found)
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.recipients()).finish()
    }
}

impl Identities {
    /// Reads a file of identities.
    ///
    /// # Errors
    /// A line is not an identity, or there are no identities.
    pub fn parse(text: &str) -> Result<Self, IdentityError> {
        let found: Result<Vec<x25519::Identity>, _> = lines(text)
            .map(|(number, line)| line.parse().map_err(|_| IdentityError::Line(number)))
            .collect();
        match found? {
            found if found.is_empty() => Err(IdentityError::Empty),
            found => Ok(Self(found)),
        }
    }

    /// Generates an identity, and returns the text of its file in the format of age-keygen.
    pub fn generate() -> Zeroizing<String> {
        let key = x25519::Identity::generate();
        let (public, secret) = (key.to_public(), key.to_string());
        Zeroizing::new(format!(
            "# public key: {public}\n{}\n",
            secret.expose_secret()
        ))
    }

    /// Returns the corresponding public keys.
    pub fn recipients(&self) -> Vec<Recipient> {
        let public = self.0.iter().map(|key| key.to_public().to_string());
        public.filter_map(|text| Recipient::decode(&text)).collect()
    }
}

/// The lines that are neither blank nor comments, with their line numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let numbered = text.lines().enumerate();
    let numbered = numbered.map(|(index, line)| (index + 1, line.trim()));
    numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}
