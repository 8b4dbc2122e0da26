//! Parses a file of unknown contents into certificates, keys, signing requests and CRLs.
//!
//! Invariant: every byte of the input is accounted for. An unreadable block stays in the list as an
//! error, and text around the blocks is reported, so that the caller decides what to tolerate.

use etcdha_model::{RemoteKey, decode_text};
use serde::Serialize;
use zeroize::Zeroizing;

use super::certificate::CertificateFacts;
use super::crl::CrlFacts;
use super::der::{self, DerFault};
use super::private_key::{KeyEncoding, PrivateKeyFacts};
use super::public_key::PublicKeyFacts;
use super::request::RequestFacts;
use super::shape::{self, Shape};
use crate::encrypted_pem::is_traditional;
use crate::pem::{BlockLocation, DamagedBlock, PemBlock, StrayText, split};

/// The encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Format {
    /// Empty, or only whitespace.
    Empty,
    /// Text with at least one PEM block, readable or not.
    Pem,
    /// One binary structure.
    Der,
    /// Neither.
    Unrecognised,
}

/// What one block holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Material {
    /// An X.509 certificate.
    Certificate(Box<CertificateFacts>),
    PrivateKey(PrivateKeyFacts),
    PublicKey(PublicKeyFacts),
    /// A certificate signing request.
    Request(Box<RequestFacts>),
    /// A certificate revocation list.
    Crl(Box<CrlFacts>),
    /// Parameters such as `EC PARAMETERS`, which openssl writes before a key. They mean nothing
    /// by themselves.
    Parameters,
}

impl Material {
    /// The kind with its article: `a certificate`.
    pub fn noun(&self) -> &'static str {
        match self {
            Self::Certificate(_) => "a certificate",
            Self::PrivateKey(_) => "a private key",
            Self::PublicKey(_) => "a public key",
            Self::Request(_) => "a certificate signing request",
            Self::Crl(_) => "a certificate revocation list",
            Self::Parameters => "key parameters",
        }
    }
}

/// A parsed block and its location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Item {
    /// The block's location in the file.
    pub place: BlockLocation,
    /// The PEM label, or `None` in a DER file.
    pub label: Option<String>,
    /// What it holds.
    #[serde(flatten)]
    pub material: Material,
}

/// A file's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The file's encoding.
    pub format: Format,
    /// Its blocks in order, readable or not.
    pub items: Vec<Result<Item, InspectError>>,
    /// Text around the blocks.
    pub stray: Vec<StrayText>,
}

/// An error in a file or in one of its blocks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InspectError {
    /// The file is empty.
    #[error("the file is empty: expected a PEM block, such as -----BEGIN CERTIFICATE-----")]
    Empty,
    /// It is neither PEM nor DER.
    #[error("byte 0: found {found}, expected PEM text or DER bytes")]
    Unrecognised {
        /// What it looks like.
        found: String,
    },
    /// A PEM block cannot be decoded.
    #[error(transparent)]
    Damaged(#[from] DamagedBlock),
    /// A block's contents are not what its label says.
    #[error("{place}: the label says {label:?}, but the contents are {found}")]
    Mislabelled {
        /// The block's location.
        place: BlockLocation,
        /// The PEM label.
        label: String,
        /// What it holds instead.
        found: String,
    },
    /// A block is of a kind that is not read here.
    #[error("{place}: found {found}, expected a certificate, key, signing request or CRL")]
    Unsupported {
        /// The block's location.
        place: BlockLocation,
        /// What it is.
        found: String,
    },
    /// A structure is broken.
    #[error("{place}: {noun} cannot be read: {fault}")]
    Malformed {
        /// The block's location.
        place: BlockLocation,
        /// The kind with its article.
        noun: String,
        /// What is wrong with it.
        fault: DerFault,
    },
    /// A private key is malformed. Details are withheld.
    #[error("{place}: {noun} cannot be read: its fields are broken or contradict each other")]
    BrokenKey {
        /// The block's location.
        place: BlockLocation,
        /// The kind with its article.
        noun: String,
    },
    /// The file is valid but does not contain what was asked for.
    #[error("found {found}, expected {expected}")]
    WrongKind {
        /// What is there.
        found: String,
        /// What was asked for.
        expected: &'static str,
    },
}

/// Reads a file's bytes. Any bytes are accepted; what is wrong with them is in the result.
pub fn read(bytes: &[u8]) -> Contents {
    let text = split(bytes);
    if !text.blocks.is_empty() {
        let read = |block: Result<PemBlock, _>| pem_item(&block?);
        let mut items: Vec<_> = text.blocks.into_iter().map(read).collect();
        // A placeholder for a DER key file on a remote host.
        if let [Ok(item)] = items.as_mut_slice()
            && item
                .label
                .as_deref()
                .is_some_and(|label| label.starts_with("DER "))
        {
            item.label = None;
            return Contents {
                format: Format::Der,
                items,
                stray: Vec::new(),
            };
        }
        return Contents {
            format: Format::Pem,
            items,
            stray: text.stray,
        };
    }
    if bytes.trim_ascii().is_empty() {
        return Contents::broken(Format::Empty, InspectError::Empty);
    }
    let place = BlockLocation {
        block: 1,
        line: None,
        byte: 0,
    };
    match shape::recognise(bytes) {
        Some(shape) => Contents {
            format: Format::Der,
            items: vec![material(shape, bytes, place).map(|material| Item {
                place,
                label: None,
                material,
            })],
            stray: Vec::new(),
        },
        None => Contents::broken(
            Format::Unrecognised,
            InspectError::Unrecognised {
                found: looks_like(bytes),
            },
        ),
    }
}

impl Contents {
    fn broken(format: Format, error: InspectError) -> Self {
        Self {
            format,
            items: vec![Err(error)],
            stray: Vec::new(),
        }
    }

    /// The blocks that could be read.
    pub fn readable(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter_map(|item| item.as_ref().ok())
    }

    /// The certificates among them, in order.
    pub fn certificates(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.readable().filter_map(|item| match &item.material {
            Material::Certificate(facts) => Some(&**facts),
            _ => None,
        })
    }

    /// The private keys among them, in order.
    pub fn private_keys(&self) -> impl Iterator<Item = &PrivateKeyFacts> {
        self.readable().filter_map(|item| match &item.material {
            Material::PrivateKey(facts) => Some(facts),
            _ => None,
        })
    }

    /// The revocation lists among them, in order.
    pub fn crls(&self) -> impl Iterator<Item = &CrlFacts> {
        self.readable().filter_map(|item| match &item.material {
            Material::Crl(facts) => Some(&**facts),
            _ => None,
        })
    }

    /// What the file holds, in words: `a private key and a certificate`.
    pub fn nouns(&self) -> String {
        let nouns: Vec<&str> = self.readable().map(|item| item.material.noun()).collect();
        match nouns.as_slice() {
            [] => "nothing readable".to_owned(),
            [nouns @ .., last] if !nouns.is_empty() => format!("{} and {last}", nouns.join(", ")),
            _ => nouns.concat(),
        }
    }
}

/// Reads a file that must hold nothing but certificates, at least one: a trust bundle or a chain.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateFacts>, InspectError> {
    let contents = read(bytes);
    if let Some(Err(error)) = contents.items.iter().find(|item| item.is_err()) {
        return Err(error.clone());
    }
    let found: Vec<_> = contents.certificates().cloned().collect();
    if found.is_empty() || found.len() != contents.items.len() {
        return Err(InspectError::WrongKind {
            found: contents.nouns(),
            expected: "certificates and nothing else",
        });
    }
    Ok(found)
}

/// Reads the first certificate of a file, which is the one that a TLS server or client presents.
pub fn first_certificate(bytes: &[u8]) -> Result<CertificateFacts, InspectError> {
    let contents = read(bytes);
    if let Some(found) = contents.certificates().next() {
        return Ok(found.clone());
    }
    let found = contents.nouns();
    let broken = contents.items.into_iter().find_map(Result::err);
    Err(broken.unwrap_or(InspectError::WrongKind {
        found,
        expected: "a certificate",
    }))
}

fn pem_item(block: &PemBlock) -> Result<Item, InspectError> {
    let place = block.place;
    let item = |material| Item {
        place,
        label: Some(block.label.clone()),
        material,
    };
    let label = block.label.as_str();
    if label.ends_with("PARAMETERS") {
        return Ok(item(Material::Parameters));
    }
    if label == RemoteKey::LABEL {
        return remote(block);
    }
    let is_key = label.ends_with("PRIVATE KEY");
    if is_key && is_traditional(block) {
        let facts = PrivateKeyFacts::opaque(KeyEncoding::EncryptedPem);
        return Ok(item(Material::PrivateKey(facts)));
    }
    if label == "OPENSSH PRIVATE KEY" {
        let facts = PrivateKeyFacts::opaque(KeyEncoding::Other);
        return Ok(item(Material::PrivateKey(facts)));
    }
    let recognised = shape::recognise(&block.contents);
    let matches_label = |shape: Shape| match label {
        "CERTIFICATE" | "X509 CERTIFICATE" => shape == Shape::Certificate,
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => shape == Shape::Request,
        "X509 CRL" => shape == Shape::Crl,
        "PUBLIC KEY" => shape == Shape::PublicKey,
        "RSA PUBLIC KEY" => shape == Shape::RsaPublicKey,
        _ => is_key && shape.is_private_key(),
    };
    match recognised {
        Some(shape) if matches_label(shape) => material(shape, &block.contents, place).map(item),
        Some(shape) => Err(InspectError::Mislabelled {
            place,
            label: label.to_owned(),
            found: shape.to_string(),
        }),
        None => Err(unrecognised_block(block, is_key)),
    }
}

/// Describes a remote key's placeholder as if it were the key itself.
fn remote(block: &PemBlock) -> Result<Item, InspectError> {
    let key = RemoteKey::from_contents(&block.contents);
    let label = key.as_ref().map_or("private key", |key| &key.label);
    let facts = key.as_ref().and_then(PrivateKeyFacts::of_remote);
    let facts = facts.ok_or_else(|| InspectError::BrokenKey {
        place: block.place,
        noun: format!("the {label}"),
    })?;
    Ok(Item {
        place: block.place,
        label: Some(label.to_owned()),
        material: Material::PrivateKey(facts),
    })
}

/// Returns the error for a block that matches no known structure: it is damaged or unsupported.
fn unrecognised_block(block: &PemBlock, is_key: bool) -> InspectError {
    let place = block.place;
    let noun = match block.label.as_str() {
        "CERTIFICATE" | "X509 CERTIFICATE" => Shape::Certificate.to_string(),
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => Shape::Request.to_string(),
        "X509 CRL" => Shape::Crl.to_string(),
        label if is_key => {
            let noun = format!("the {label}");
            return InspectError::BrokenKey { place, noun };
        }
        label => {
            let found = format!("a block labelled {label:?}");
            return InspectError::Unsupported { place, found };
        }
    };
    let fault = der::check_length(&block.contents).err();
    let fault = fault.unwrap_or_else(|| DerFault::Fields {
        reason: "it has the layout of another structure".to_owned(),
    });
    InspectError::Malformed { place, noun, fault }
}

/// Parses a structure of a recognised shape.
fn material(shape: Shape, bytes: &[u8], place: BlockLocation) -> Result<Material, InspectError> {
    let noun = shape.to_string();
    let malformed = |fault| InspectError::Malformed {
        place,
        noun: noun.clone(),
        fault,
    };
    match shape {
        Shape::Certificate => CertificateFacts::from_der(bytes)
            .map(|facts| Material::Certificate(Box::new(facts)))
            .map_err(malformed),
        Shape::Request => RequestFacts::from_der(bytes)
            .map(|facts| Material::Request(Box::new(facts)))
            .map_err(malformed),
        Shape::Crl => CrlFacts::from_der(bytes)
            .map(|facts| Material::Crl(Box::new(facts)))
            .map_err(malformed),
        Shape::PublicKey | Shape::RsaPublicKey => PublicKeyFacts::from_der(shape, bytes)
            .map(Material::PublicKey)
            .map_err(malformed),
        Shape::Pkcs12 => Err(InspectError::Unsupported { place, found: noun }),
        _ => {
            der::check_length(bytes).map_err(malformed)?;
            PrivateKeyFacts::read(shape, bytes)
                .map(Material::PrivateKey)
                .ok_or(InspectError::BrokenKey { place, noun })
        }
    }
}

/// Names what a file seems to be, without showing any of it: it may be a secret.
fn looks_like(bytes: &[u8]) -> String {
    let size = format!("{} bytes", bytes.len());
    let Ok(text) = std::str::from_utf8(bytes) else {
        let decoded = decode_text(bytes).map(|text| Zeroizing::new(text.into_owned()));
        if decoded.is_ok_and(|text| text.contains("-----BEGIN ")) {
            return format!("PEM in UTF-16 ({size}), which etcd can't read: save it as UTF-8");
        }
        let kind = match der::check_length(bytes) {
            Err(DerFault::CutOff { expected, .. }) => {
                return format!("DER that is cut off: {size} of {expected}");
            }
            Err(DerFault::Trailing { .. }) | Ok(()) => "a DER structure of an unknown kind",
            Err(_) => "binary data",
        };
        return format!("{kind} ({size})");
    };
    let text = text.trim();
    let is_base64 =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '=' | '\n' | '\r');
    if text.starts_with('{') && text.contains("\"cert\"") {
        format!("the JSON of cfssl ({size}): cfssljson -bare NAME makes PEM files of it")
    } else if text.starts_with("MII") && text.chars().all(is_base64) {
        format!("base64 without its BEGIN and END lines ({size})")
    } else {
        format!("text without a PEM block ({size})")
    }
}
