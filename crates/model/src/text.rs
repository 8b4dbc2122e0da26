//! Decodes text files: UTF-8, or UTF-16 with a byte order mark, as Windows programs write it.

use std::borrow::Cow;

use encoding_rs::UTF_8;

use crate::yaml::{LineIndex, Position};

/// The bytes are not valid UTF-8 or UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {} is not UTF-8; save the file as UTF-8", at.line)]
pub struct InvalidText {
    /// Where the first invalid byte is.
    pub at: Position,
}

/// Decodes a file that must be valid throughout, and strips its byte order mark.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, InvalidText> {
    let (text, _, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        let offset = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        let at = LineIndex::new(&text).position(&text, offset);
        return Err(InvalidText { at });
    }
    Ok(text)
}

/// Decodes a file that may have a comment in another encoding, and strips its byte order mark.
/// Invalid bytes become U+FFFD, so a file that is written back needs [`crate::FileText`] instead.
pub fn file_text(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// Replaces an address or a path, unless it is a part of a longer one, as 10.0.0.1 is of 10.0.0.12,
/// or of a name such as `etcd-10.0.0.1`.
pub fn replace_word(text: &str, old: &str, new: &str) -> String {
    let continues =
        |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c) || c == ':' && old.contains(':');
    let (mut out, mut copied) = (String::new(), 0);
    for (at, _) in text.match_indices(old) {
        let end = at + old.len();
        if !text[..at].ends_with(continues) && !text[end..].starts_with(continues) {
            out.extend([&text[copied..at], new]);
            copied = end;
        }
    }
    out + &text[copied..]
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The text in UTF-8 without and with a byte order mark, and in both byte orders of UTF-16.
    pub(crate) fn in_every_encoding(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            marked.clone().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn only_whole_addresses_are_replaced() {
        let text = "10.0.0.1:80,10.0.0.12 e-10.0.0.1 110.0.0.1 [fd::1]:80 fd::1:2 afd::1";
        let text = replace_word(&replace_word(text, "10.0.0.1", "A"), "fd::1", "B");
        assert_eq!(
            text,
            "A:80,10.0.0.12 e-10.0.0.1 110.0.0.1 [B]:80 fd::1:2 afd::1"
        );
    }

    proptest! {
        #[test]
        fn every_encoding_round_trips(text in "[^\u{feff}]\\PC{0,20}") {
            for bytes in in_every_encoding(&text) {
                prop_assert_eq!(decode_text(&bytes).unwrap(), text.as_str());
                prop_assert_eq!(file_text(&bytes), text.as_str());
            }
        }

        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let _ = decode_text(&bytes);
            let _ = decode_text(&[&[0xff, 0xfe], bytes.as_slice()].concat());
        }
    }

    #[test]
    fn invalid_text_is_reported_with_its_position() {
        for (bytes, line, column) in [
            (&b"\nname: \xff"[..], 2, 7),
            // Half a code unit, and an unpaired surrogate.
            (b"\xff\xfea\0b", 1, 2),
            (b"\xfe\xff\0a\xd8\x3d\0b", 1, 2),
        ] {
            let at = Position { line, column };
            assert_eq!(decode_text(bytes), Err(InvalidText { at }), "{bytes:x?}");
        }
    }
}
