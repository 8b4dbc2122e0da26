//! Parses a file that has several documents.
//!
//! Invariant: the documents have a limit together, in addition to the limits of each.

use super::lines::Position;
use super::parse::{YamlError, YamlProblem, parse};
use super::tree::Tree;

/// The most bytes of all documents, with and without their aliases. An add-on that brings many
/// custom resource definitions has several MiB.
const MAX_BYTES: usize = 32 << 20;

/// Parses the documents that are not empty one at a time, and yields each with the line that it
/// starts on. The positions of errors count from the start of `text`. Stop at the first error.
pub fn documents(text: &str) -> impl Iterator<Item = Result<(usize, Tree), YamlError>> {
    let mut expanded_size = 0;
    parts(text).filter_map(move |(line, part)| {
        let at = Position { line, column: 1 };
        if text.len() > MAX_BYTES {
            let problem = YamlProblem::TooLarge { limit: MAX_BYTES };
            return Some(Err(YamlError { at, problem }));
        }
        let tree = match parse(part) {
            Ok(tree) if tree.is_null(tree.root()) => return None,
            Ok(tree) => tree,
            Err(error) if error.problem == YamlProblem::Empty => return None,
            Err(mut error) => {
                error.at.line += line - 1;
                return Some(Err(error));
            }
        };
        expanded_size += tree.expanded_size();
        if expanded_size > MAX_BYTES {
            let problem = YamlProblem::AliasesTooLarge { limit: MAX_BYTES };
            return Some(Err(YamlError { at, problem }));
        }
        Some(Ok((line, tree)))
    })
}

/// Yields the text of each document with the number of its first line.
fn parts(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let (mut lines, mut rest) = ((1..).zip(text.split_inclusive('\n')).peekable(), text);
    std::iter::from_fn(move || {
        let (number, first) = lines.next()?;
        let mut length = first.len();
        while let Some((_, line)) = lines.next_if(|(_, line)| !starts_document(line)) {
            length += line.len();
        }
        let (part, after) = rest.split_at(length);
        rest = after;
        Some((number, part))
    })
}

/// In YAML, such a line ends a document wherever it is.
fn starts_document(line: &str) -> bool {
    let rest = line.strip_prefix("---");
    rest.is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_lines(text: &str) -> Result<Vec<usize>, YamlError> {
        documents(text).map(|found| Ok(found?.0)).collect()
    }

    #[test]
    fn lines_count_from_the_start_of_the_file() {
        let text = "# a\n---\na: 1\n---\n--- # b\nb: 2\n";
        assert_eq!(first_lines(text), Ok(vec![2, 5]));
        let error = first_lines(&format!("{text}b: 3\n")).unwrap_err();
        assert_eq!(error.at.line, 7);
    }

    #[test]
    fn the_documents_have_a_limit_together() {
        let one = format!("---\n- &a {}\n{}", "x".repeat(30_000), "- *a\n".repeat(300));
        first_lines(&one.repeat(3)).unwrap();
        let problem = |text: &str| first_lines(text).unwrap_err().problem.to_string();
        assert_eq!(
            problem(&one.repeat(4)),
            "aliases that expand to more than 32 MiB"
        );
        assert_eq!(
            problem(&"#".repeat(MAX_BYTES + 1)),
            "more than 32 MiB of YAML"
        );
    }
}
