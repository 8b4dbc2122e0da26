//! Splits a value into words (systemd.syntax(7), QUOTING).

use std::str::Chars;

use super::is_space;

/// Splits the value of a variable as `$NAME` on a command line does. A backslash takes the next
/// character as it is.
pub fn split_words(text: &str) -> Vec<String> {
    split(text, |chars, word| word.extend(chars.next()))
}

/// Splits the value of a setting, in which a backslash starts an escape as in C.
pub(super) fn split_setting(text: &str) -> Vec<String> {
    split(text, |chars, word| {
        let mut ahead = chars.clone();
        match unescape(&mut ahead) {
            Some(character) => {
                word.push(character);
                *chars = ahead;
            }
            None => word.extend(std::iter::once('\\').chain(chars.next())),
        }
    })
}

fn split(text: &str, escape: impl Fn(&mut Chars<'_>, &mut String)) -> Vec<String> {
    let (mut chars, mut words) = (text.chars(), Vec::new());
    let (mut word, mut quote) = (None::<String>, None);
    while let Some(c) = chars.next() {
        if quote.is_none() && is_space(c) {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match (c, quote) {
            ('\\', _) => escape(&mut chars, word),
            ('"' | '\'', None) => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => word.push(c),
        }
    }
    words.extend(word);
    words
}

fn unescape(chars: &mut Chars<'_>) -> Option<char> {
    let number = |chars: &mut Chars<'_>, first, digits, radix| {
        let add = |sum, _| Some(sum * radix + chars.next()?.to_digit(radix)?);
        char::from_u32((0..digits).try_fold(first, add)?)
    };
    match chars.next()? {
        c @ ('\\' | '"' | '\'') => Some(c),
        'x' => number(chars, 0, 2, 16),
        'u' => number(chars, 0, 4, 16),
        'U' => number(chars, 0, 8, 16),
        c @ '0'..='3' => number(chars, c.to_digit(8)?, 2, 8),
        'a' => Some('\x07'),
        'b' => Some('\x08'),
        'f' => Some('\x0c'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'v' => Some('\x0b'),
        's' => Some(' '),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_join_words_and_escapes_differ_between_settings_and_variables() {
        let text = r#" a  --b="c d"e '' 'f"g' h\x41\101\s\d "#;
        let words = |last| ["a", "--b=c de", "", "f\"g", last];
        assert_eq!(split_setting(text), words("hAA \\d"));
        assert_eq!(split_words(text), words("hx41101sd"));
    }

    #[test]
    fn each_letter_escape_stands_for_its_character() {
        let words = split_setting(r"\a\b\f\n\r\t\v\s");
        assert_eq!(words, ["\x07\x08\x0c\n\r\t\x0b "]);
    }
}
