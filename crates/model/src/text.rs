//! Decodes text files that users edit: UTF-8, or UTF-16 as written by Windows programs.
//!
//! YAML allows both and distinguishes them by the byte order mark (YAML 1.2.2, section 5.2).
//! Without one, UTF-8 is assumed, as in the kubelet and kubectl.

use std::borrow::Cow;

/// The bytes are not valid UTF-8 or UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid text at byte {offset}")]
pub struct InvalidText {
    /// The offset of the first invalid byte.
    pub offset: usize,
}

/// Decodes text and strips its byte order mark.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, InvalidText> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        _ => {
            let text = std::str::from_utf8(bytes).map_err(|error| InvalidText {
                offset: error.valid_up_to(),
            })?;
            Ok(Cow::Borrowed(text.strip_prefix('\u{feff}').unwrap_or(text)))
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, InvalidText> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len() / 2);
    let mut offset = 2;
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = character.map_err(|_| InvalidText { offset })?;
        offset += 2 * character.len_utf16();
        text.push(character);
    }
    if odd.is_empty() {
        Ok(text)
    } else {
        Err(InvalidText { offset })
    }
}

/// The characters from here on, which are for private use, stand for the bytes from 0x80.
const ESCAPED_BYTES: u32 = 0x10_ff00;

fn escaped_byte(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(ESCAPED_BYTES)?).ok()?;
    (!byte.is_ascii()).then_some(byte)
}

/// Reads a file that is to be edited and has no fixed encoding, such as `/etc/hosts` with a comment
/// in Latin-1. A byte that is not UTF-8 becomes a character that [`file_bytes`] turns back.
pub fn file_text(bytes: &[u8]) -> String {
    let escape = |byte: &u8| char::from_u32(ESCAPED_BYTES + u32::from(*byte));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if escaped_byte(character).is_some() {
                text.extend(character.to_string().as_bytes().iter().filter_map(escape));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().filter_map(escape));
    }
    text
}

/// Returns the bytes to write for a text: the inverse of [`file_text`].
pub fn file_bytes(text: &str) -> Cow<'_, [u8]> {
    if text.chars().all(|it| escaped_byte(it).is_none()) {
        return Cow::Borrowed(text.as_bytes());
    }
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Cow::Owned(bytes)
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
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn utf16_bytes(text: &str, mark: [u8; 2], bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = text.encode_utf16().flat_map(bytes);
        mark.into_iter().chain(units).collect()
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
            for bytes in [
                text.clone().into_bytes(),
                format!("\u{feff}{text}").into_bytes(),
                utf16_bytes(&text, [0xff, 0xfe], u16::to_le_bytes),
                utf16_bytes(&text, [0xfe, 0xff], u16::to_be_bytes),
            ] {
                prop_assert_eq!(decode_text(&bytes).unwrap(), text.as_str());
            }
        }

        #[test]
        fn an_edit_keeps_all_other_bytes(
            parts in proptest::collection::vec(prop_oneof![
                any::<u8>().prop_map(|byte| vec![byte]),
                "[\u{10ff00}-\u{10ffff}é]".prop_map(String::into_bytes),
            ], 0..20)
        ) {
            let bytes = parts.concat();
            let edited = file_text(&bytes) + "é\n";
            prop_assert_eq!(file_bytes(&edited), [&bytes, "é\n".as_bytes()].concat());
        }

        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let _ = decode_text(&bytes);
            let _ = decode_text(&[&[0xff, 0xfe], bytes.as_slice()].concat());
        }
    }

    #[test]
    fn invalid_text_is_reported_with_its_offset() {
        for (bytes, offset) in [
            (&b"name: \xff"[..], 6),
            // Half a code unit, and an unpaired surrogate.
            (b"\xff\xfea\0b", 4),
            (b"\xfe\xff\0a\xd8\x3d\0b", 4),
        ] {
            assert_eq!(
                decode_text(bytes),
                Err(InvalidText { offset }),
                "{bytes:x?}"
            );
        }
    }
}
