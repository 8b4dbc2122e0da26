//! Parses a manifest. What the kubelet would read differently from the person who wrote it is an
//! error with its position.

use std::borrow::Cow;

use etcdha_model::yaml::{self, Tree, YamlError, YamlProblem};
use etcdha_model::{InvalidText, decode_text};

use crate::ManifestError;

/// Parses one document.
///
/// # Errors
/// The bytes are not text, not YAML, or not exactly one document.
pub(crate) fn parse(bytes: &[u8]) -> Result<Tree, ManifestError> {
    let tree = yaml::parse(&text(bytes)?).map_err(describe)?;
    match tree.first_tag() {
        Some((at, tag)) => Err(ManifestError::new(
            at,
            format!("the tag {tag}"),
            "no tags; quote a value to make it a string",
        )),
        None => Ok(tree),
    }
}

/// Converts the tree to a value, to compare what a file meant before and after an edit.
///
/// # Errors
/// Aliases make the document unreasonably large.
pub(crate) fn to_value(tree: &Tree) -> Result<serde_json::Value, ManifestError> {
    yaml::to_value(tree).map_err(describe)
}

fn describe(YamlError { at, problem }: YamlError) -> ManifestError {
    let expected = match problem {
        YamlProblem::Syntax(_) => "YAML or JSON",
        YamlProblem::Empty => "a Pod",
        YamlProblem::SecondDocument => "one: the kubelet reads the first document of a file only",
        YamlProblem::KeyNotScalar => "a field's name",
        YamlProblem::DuplicateKey { .. } => "each key once",
        YamlProblem::TooLarge { .. } => "at most that, as the kubelet does",
        YamlProblem::AliasesTooLarge { .. } => "fewer aliases",
        YamlProblem::TooManyValues => "a smaller document",
    };
    ManifestError::new(at, problem.to_string(), expected)
}

fn text(bytes: &[u8]) -> Result<Cow<'_, str>, ManifestError> {
    // Keep the byte order mark, so that offsets for edits count from the file's first byte.
    if let Ok(text) = std::str::from_utf8(bytes) {
        return Ok(Cow::Borrowed(text));
    }
    decode_text(bytes).map_err(|InvalidText { at }| {
        ManifestError::new(at, "a byte that is not UTF-8", "text in UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        parse(text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn errors_name_line_and_column() {
        assert_eq!(
            error("a: 1\nb: 2\na: 3\n"),
            "3:1: the key \"a\" a second time (first on line 1); expected each key once"
        );
        assert_eq!(
            error("a: 1\n---\nb: 2\n"),
            "3:1: a second YAML document; expected one: the kubelet reads the first document of a \
             file only"
        );
        assert_eq!(error(""), "1:1: an empty file; expected a Pod");
        assert_eq!(
            error("a: !custom b"),
            "1:12: the tag !custom; expected no tags; quote a value to make it a string"
        );
        assert_eq!(
            error("a:\n  - [1"),
            "2:5: unclosed bracket '['; expected YAML or JSON"
        );
        assert_eq!(
            parse(b"a: b\nc: \xff").unwrap_err().to_string(),
            "2:4: a byte that is not UTF-8; expected text in UTF-8"
        );
    }

    #[test]
    fn aliases_count_towards_the_limit() {
        let text = |count| {
            let (value, aliases) = ("x".repeat(10_000), "*b,".repeat(count));
            format!("a: &a {value}\nb: &b [*a, *a]\nc: [{aliases}]\n")
        };
        let level = |n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1);
        let exponential = "a0: &a0 x\n".to_owned() + &String::from_iter((1..80).map(level));
        assert!(error(&exponential).contains("aliases that expand"));
        parse(text(500).as_bytes()).unwrap();
        assert!(error(&text(600)).contains("aliases that expand to more than 10 MiB"));
    }

    #[test]
    fn utf_16_is_read_as_the_kubelet_reads_it() {
        let units = "\u{feff}a: [1, 2\n".encode_utf16();
        let saved: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        let error = parse(&saved).unwrap_err().to_string();
        assert_eq!(error, parse(b"a: [1, 2\n").unwrap_err().to_string());
        let units = "\u{feff}a: ä\r\n".encode_utf16();
        let saved: Vec<u8> = units.flat_map(u16::to_be_bytes).collect();
        assert_eq!(parse(&saved).unwrap().text(), "a: ä\r\n");
    }

    #[test]
    fn a_trailing_document_marker_is_harmless() {
        for text in [
            "---\na: 1\n",
            "a: 1\n---\n",
            "a: 1\n...\n",
            "---\na: 1\n---\n# end\n",
        ] {
            assert!(parse(text.as_bytes()).is_ok(), "{text:?}");
        }
    }

    #[test]
    fn an_alias_may_refer_to_what_contains_it_without_harm() {
        let tree = parse(b"a: &x [1, *x]\n");
        assert!(tree.map_or(true, |tree| tree.items(tree.root()).is_empty()));
    }
}
