//! Shell quoting for commands that the user copies and pastes.

use std::path::Path;

/// Quotes `text` as one POSIX shell word: unchanged if it has no special characters, otherwise in
/// single quotes (POSIX 2.2.2).
///
/// Every command that etcdha suggests uses this, because a path may contain spaces or be untrusted.
pub fn shell_word(text: impl AsRef<Path>) -> String {
    let text = text.as_ref().to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    // A first word with an equals sign would set a variable; these words are never the first.
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.into_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_with_special_characters_are_quoted() {
        for plain in ["/var/lib/etcd", "m1=https://10.0.0.1:2380", "s3://b/k_1%2f"] {
            assert_eq!(shell_word(plain), plain);
        }
        assert_eq!(
            shell_word("keys $(touch PWN)/ca.key"),
            "'keys $(touch PWN)/ca.key'"
        );
        assert_eq!(shell_word("it's"), r"'it'\''s'");
        assert_eq!(shell_word("~/x"), "'~/x'");
        assert_eq!(shell_word(""), "''");
    }
}
