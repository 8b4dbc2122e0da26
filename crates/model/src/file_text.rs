//! A text file that is edited: its bytes, and the text that they decode to.
//!
//! Parsers and editors read the text. What is hashed, compared and written is the bytes.
//!
//! Invariant: an edit keeps the file's encoding and all bytes that it does not change, such as a
//! comment in Windows-1252.

use std::fmt;
use std::ops::Deref;

use encoding_rs::{Encoding, UTF_8, UTF_16BE};
use similar::{Algorithm, DiffOp, capture_diff_slices};
use zeroize::Zeroize;

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The contents of a text file. It dereferences to its text.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FileText {
    bytes: Vec<u8>,
    /// Has U+FFFD for invalid bytes. It keeps the byte order mark, because systemd takes that for a
    /// part of the first variable's name.
    text: String,
}

impl FileText {
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The file's own bytes, which are not those of its text unless it is valid UTF-8.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The file's own bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub fn is_utf16(&self) -> bool {
        encoding_of(&self.bytes) != UTF_8
    }

    /// Returns the file after an edit has turned its text into `new`.
    #[must_use]
    pub fn edited(&self, new: &str) -> Self {
        // UTF-16 can't be recognized without its mark.
        let new = match self.text.strip_prefix(BYTE_ORDER_MARK) {
            Some(_) if !new.starts_with(BYTE_ORDER_MARK) => [BYTE_ORDER_MARK, new].concat(),
            _ => new.to_owned(),
        };
        // encoding_rs decodes UTF-16, but does not encode it.
        Self::from(if encoding_of(&self.bytes) == UTF_16BE {
            new.encode_utf16().flat_map(u16::to_be_bytes).collect()
        } else if self.is_utf16() {
            new.encode_utf16().flat_map(u16::to_le_bytes).collect()
        } else if new.contains(char::REPLACEMENT_CHARACTER) {
            self.with_changes(&new)
        } else {
            new.into_bytes()
        })
    }

    /// Applies the differences between the text and `new` to the bytes, which are not all UTF-8.
    fn with_changes(&self, new: &str) -> Vec<u8> {
        // The bytes behind each character of the text.
        let mut sources = Vec::new();
        for chunk in self.bytes.utf8_chunks() {
            sources.extend(chunk.valid().split_inclusive(|_| true).map(str::as_bytes));
            sources.extend(Some(chunk.invalid()).filter(|bytes| !bytes.is_empty()));
        }
        let [old, new] = [&self.text, new].map(|text| Vec::from_iter(text.chars()));
        let mut bytes = Vec::new();
        for part in capture_diff_slices(Algorithm::Myers, &old, &new) {
            match part {
                DiffOp::Equal { .. } => bytes.extend(sources[part.old_range()].concat()),
                _ => bytes.extend(String::from_iter(&new[part.new_range()]).bytes()),
            }
        }
        bytes
    }
}

fn encoding_of(bytes: &[u8]) -> &'static Encoding {
    Encoding::for_bom(bytes).map_or(UTF_8, |(encoding, _)| encoding)
}

impl From<Vec<u8>> for FileText {
    fn from(bytes: Vec<u8>) -> Self {
        let (text, _) = encoding_of(&bytes).decode_without_bom_handling(&bytes);
        let text = text.into_owned();
        Self { bytes, text }
    }
}

/// A new file. For the new text of an existing one, use [`FileText::edited`].
impl From<String> for FileText {
    fn from(text: String) -> Self {
        let bytes = text.clone().into_bytes();
        Self { bytes, text }
    }
}

impl From<&str> for FileText {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Zeroize for FileText {
    fn zeroize(&mut self) {
        self.bytes.zeroize();
        self.text.zeroize();
    }
}

impl Deref for FileText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl AsRef<str> for FileText {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

impl AsRef<[u8]> for FileText {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl PartialEq<&str> for FileText {
    fn eq(&self, text: &&str) -> bool {
        self.text == *text
    }
}

impl PartialEq<String> for FileText {
    fn eq(&self, text: &String) -> bool {
        self.text == *text
    }
}

impl fmt::Display for FileText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.text, f)
    }
}

impl fmt::Debug for FileText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::text::tests::in_every_encoding;

    #[test]
    fn comments_in_windows_1252_survive_changes_around_and_beside_them() {
        let file = FileText::from(
            b"# B\xfcro\na: 1 # K\xf6ln\nb: 2 # \x80\nc: \xc3\xa9 # B\xe4r".to_vec(),
        );
        let new = file.replace("a: 1", "z: 0\na: 10");
        let new = new.replace("b: 2 # \u{fffd}\n", "");
        assert_eq!(
            file.edited(&new).as_bytes(),
            b"# B\xfcro\nz: 0\na: 10 # K\xf6ln\nc: \xc3\xa9 # B\xe4r"
        );
    }

    #[test]
    fn an_edit_keeps_the_encoding_and_its_mark() {
        let after = in_every_encoding("a: é😀\r\n");
        for (before, after) in in_every_encoding("a: 1\r\n").into_iter().zip(after) {
            let file = FileText::from(before);
            assert_eq!(file.edited(&file.replace('1', "é😀")).as_bytes(), after);
            assert_eq!(file.edited("a: é😀\r\n").as_bytes(), after);
        }
    }

    proptest! {
        #[test]
        fn an_edit_keeps_all_other_bytes(
            parts in proptest::collection::vec(prop_oneof![
                any::<u8>().prop_map(|byte| vec![byte]),
                "[\u{10ff00}-\u{10ffff}é\u{fffd}]".prop_map(String::into_bytes),
            ], 0..20)
        ) {
            let bytes = [b"#", parts.concat().as_slice()].concat();
            let file = FileText::from(bytes.clone());
            let edited = file.edited(&format!("a\n{file}ü\n"));
            prop_assert_eq!(edited.into_bytes(), [b"a\n", &*bytes, "ü\n".as_bytes()].concat());
        }
    }
}
