//! Tokenizes lines as haproxy, keepalived and nginx do, and parses durations.

/// A program's lexical rules.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grammar {
    /// Characters that start a comment.
    comments: &'static [char],
    /// True if a comment may start in the middle of a word.
    mid_word_comments: bool,
    /// Characters that are tokens of their own wherever they appear.
    punctuation: &'static [char],
}

/// haproxy's configuration manual, chapter 2.2.
pub(super) const HAPROXY: Grammar = Grammar {
    comments: &['#'],
    mid_word_comments: true,
    punctuation: &[],
};
/// keepalived.conf(5).
pub(super) const KEEPALIVED: Grammar = Grammar {
    comments: &['#', '!'],
    mid_word_comments: true,
    punctuation: &['{', '}'],
};
/// `ngx_conf_read_token` in nginx's `src/core/ngx_conf_file.c`.
pub(super) const NGINX: Grammar = Grammar {
    comments: &['#'],
    mid_word_comments: false,
    punctuation: &['{', '}', ';'],
};

/// A token of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A word, without its quotes.
    Word(String),
    /// An unquoted brace or semicolon.
    Punct(char),
}

/// Splits a line at whitespace, honouring quotes and backslashes, and stops at a comment.
pub(super) fn tokens(line: &str, grammar: Grammar) -> Vec<Token> {
    let (mut tokens, mut word) = (Vec::new(), None::<String>);
    let mut quote = None;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        let is_comment =
            grammar.comments.contains(&c) && (grammar.mid_word_comments || word.is_none());
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (Some('"') | None, '\\') => {
                let escaped = chars.next().map(unescaped);
                word.get_or_insert_default().extend(escaped);
            }
            (Some(_), c) => word.get_or_insert_default().push(c),
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, c) if c.is_whitespace() => tokens.extend(word.take().map(Token::Word)),
            (None, _) if is_comment => break,
            // `${name}` is part of a word, even if braces are otherwise punctuation.
            (None, '$') if chars.peek() == Some(&'{') => {
                let word = word.get_or_insert_default();
                word.push(c);
                for c in chars.by_ref() {
                    word.push(c);
                    if c == '}' {
                        break;
                    }
                }
            }
            (None, c) if grammar.punctuation.contains(&c) => {
                tokens.extend(word.take().map(Token::Word));
                tokens.push(Token::Punct(c));
            }
            (None, c) => word.get_or_insert_default().push(c),
        }
    }
    tokens.extend(word.map(Token::Word));
    tokens
}

fn unescaped(c: char) -> char {
    match c {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        other => other,
    }
}

/// The words of a line whose grammar has no punctuation.
pub(super) fn words(line: &str, grammar: Grammar) -> Vec<String> {
    let words = tokens(line, grammar).into_iter().map(|token| match token {
        Token::Word(word) => word,
        Token::Punct(mark) => mark.to_string(),
    });
    words.collect()
}

/// Parses a duration such as `1h`, `500ms` or `1h30m` into seconds. A bare number is multiplied by
/// `unit`.
pub(super) fn seconds(text: &str, unit: f64) -> Option<f64> {
    let (mut total, mut rest) = (0.0, text.trim());
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        let end = rest.find(|c: char| !(c.is_ascii_digit() || c == '.'));
        let (number, tail) = rest.split_at(end.unwrap_or(rest.len()));
        let number: f64 = number.parse().ok()?;
        let end = tail.find(|c: char| !c.is_ascii_alphabetic());
        let (name, tail) = tail.split_at(end.unwrap_or(tail.len()));
        total += number
            * match name {
                "us" => 0.000_001,
                "ms" => 0.001,
                "s" => 1.0,
                "m" => 60.0,
                "h" => 3600.0,
                "d" => 86_400.0,
                "" => unit,
                _ => return None,
            };
        rest = tail.trim_start();
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_split_as_the_programs_do() {
        let line = "  server m1 \"a b\"'c' x\\ y # comment";
        assert_eq!(words(line, HAPROXY), ["server", "m1", "a bc", "x y"]);
        assert_eq!(words("a!b ! c", KEEPALIVED), ["a"]);
        assert_eq!(words("\"open", HAPROXY), ["open"]);
        assert_eq!(words("a\\r\\nb", HAPROXY), ["a\r\nb"]);
    }

    #[test]
    fn braces_are_punctuation_unless_quoted_or_part_of_a_variable() {
        let word = |text: &str| Token::Word(text.to_owned());
        assert_eq!(
            tokens("track{a '{b}' ${C}d }", KEEPALIVED),
            [
                word("track"),
                Token::Punct('{'),
                word("a"),
                word("{b}"),
                word("${C}d"),
                Token::Punct('}')
            ]
        );
        assert_eq!(
            tokens("return a#b;#c", NGINX),
            [word("return"), word("a#b"), Token::Punct(';')]
        );
    }

    #[test]
    fn times_have_units() {
        for (text, unit, expected) in [
            ("1h", 1.0, Some(3600.0)),
            ("500ms", 1.0, Some(0.5)),
            ("50000", 0.001, Some(50.0)),
            ("1h 30m", 1.0, Some(5400.0)),
            ("soon", 1.0, None),
            ("", 1.0, None),
        ] {
            assert_eq!(seconds(text, unit), expected, "{text}");
        }
    }
}
