//! The cluster file's view of the YAML tree, and its syntax errors.
//!
//! Invariant: a scalar keeps its source text, so that `3.5` and `0x10` are not converted to numbers
//! before the expected type is known.

use std::collections::BTreeSet;

use super::diagnostic::Diagnostic;
use crate::yaml::{self, NodeId, NodeKind, Position, Tree, YamlError, YamlProblem};

/// The most values that a file may have once its aliases are expanded.
const MAX_VALUES: usize = 250_000;

/// Characters of a line that an excerpt shows.
const EXCERPT_WIDTH: usize = 90;

/// A span of the source text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SourceSpan {
    /// Line and column of its start.
    pub(super) position: Position,
    /// Length in characters.
    length: usize,
}

/// A value in the tree.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item<'t> {
    tree: &'t Tree,
    id: NodeId,
}

/// What a value is, with aliases and merge keys resolved.
pub(super) enum Node<'t> {
    /// Nothing, `~` or `null`.
    Null,
    /// A scalar's text, without its quotes.
    Scalar(&'t str),
    List(Vec<Item<'t>>),
    Map(Vec<Entry<'t>>),
}

/// A key with its value.
#[derive(Clone, Copy)]
pub(super) struct Entry<'t> {
    pub(super) key: &'t str,
    pub(super) key_span: SourceSpan,
    pub(super) value: Item<'t>,
}

impl<'t> Item<'t> {
    pub(super) fn root(tree: &'t Tree) -> Self {
        Self {
            tree,
            id: tree.root(),
        }
    }

    fn at(self, id: NodeId) -> Self {
        Self { id, ..self }
    }

    pub(super) fn span(self) -> SourceSpan {
        let text = self.tree.text().get(self.tree.node(self.id).span.clone());
        SourceSpan {
            position: self.tree.position(self.id),
            length: text.map_or(1, |text| text.chars().count()),
        }
    }

    pub(super) fn node(self) -> Node<'t> {
        match &self.tree.node(self.tree.follow(self.id)).kind {
            NodeKind::Scalar { text, .. } if !self.tree.is_null(self.id) => Node::Scalar(text),
            NodeKind::Scalar { .. } | NodeKind::Alias(_) => Node::Null,
            NodeKind::Sequence { items, .. } => {
                Node::List(items.iter().map(|id| self.at(*id)).collect())
            }
            NodeKind::Mapping { .. } => Node::Map(self.entries()),
        }
    }

    /// Its own entries, then those that `<<` merges in. The first of each key counts.
    fn entries(self) -> Vec<Entry<'t>> {
        let (mut entries, mut keys, mut maps) = (Vec::new(), BTreeSet::new(), vec![self.id]);
        while let Some(map) = maps.pop() {
            for &(key_id, value) in self.tree.entries(map) {
                let key = self.tree.key(key_id);
                let merged = [&[value], self.tree.items(value)].concat();
                if key == "<<" && merged.iter().any(|id| !self.tree.entries(*id).is_empty()) {
                    maps.extend(merged.into_iter().rev());
                } else if keys.insert(key) {
                    entries.push(Entry {
                        key,
                        key_span: self.at(key_id).span(),
                        value: self.at(value),
                    });
                }
            }
        }
        entries
    }
}

/// Parses the whole file into a tree.
///
/// # Errors
/// Returns the first YAML error: bad syntax, a duplicate key, or aliases that expand without end.
pub(super) fn parse(source: &str) -> Result<Tree, Box<Diagnostic>> {
    let parsed = yaml::parse(source).or_else(|error| match error.problem {
        // The reader then names the keys that are missing.
        YamlProblem::Empty => yaml::parse("~"),
        _ => Err(error),
    });
    let tree = parsed.map_err(|error| Box::new(syntax_diagnostic(source, error)))?;
    let (mut open, mut count) = (vec![tree.root()], 0);
    while let Some(id) = open.pop() {
        if let Some(diagnostic) = undecodable(source, Item::root(&tree).at(id)) {
            return Err(Box::new(diagnostic));
        }
        let before = open.len();
        open.extend(tree.items(id));
        open.extend(tree.entries(id).iter().map(|(_, value)| value));
        count += open.len() - before;
        if count > MAX_VALUES {
            let problem = YamlProblem::Syntax(format!(
                "more than {MAX_VALUES} values, counting those of aliases"
            ));
            let at = tree.position(id);
            return Err(Box::new(syntax_diagnostic(
                source,
                YamlError { at, problem },
            )));
        }
    }
    Ok(tree)
}

/// A comment may be in any encoding, but in a value a lost character would name something else.
fn undecodable(source: &str, item: Item<'_>) -> Option<Diagnostic> {
    let NodeKind::Scalar { text, .. } = &item.tree.node(item.id).kind else {
        return None;
    };
    text.contains(char::REPLACEMENT_CHARACTER).then(|| {
        let diagnostic = Diagnostic::error("", "a value has a character that is not UTF-8");
        let mut diagnostic = diagnostic.fix("save the file as UTF-8");
        diagnostic.position = Some(item.span().position);
        diagnostic.excerpt = excerpt(source, &[item.span()]);
        diagnostic
    })
}

fn syntax_diagnostic(source: &str, YamlError { at, problem }: YamlError) -> Diagnostic {
    let length = match &problem {
        YamlProblem::DuplicateKey { key, .. } => key.chars().count(),
        _ => 1,
    };
    let is_read = !matches!(problem, YamlProblem::TooLarge { .. });
    let mut diagnostic = match problem {
        YamlProblem::DuplicateKey { key, first_line } => {
            let fix = format!("merge it with the one on line {first_line}, or remove one of them");
            Diagnostic::error("", format!("duplicate key {key:?}")).fix(fix)
        }
        YamlProblem::SecondDocument => {
            Diagnostic::error("", "a second document begins").fix("keep one cluster in one file")
        }
        other => Diagnostic::error("", format!("not readable as YAML: {other}")),
    };
    if !is_read {
        return diagnostic;
    }
    let mut span = SourceSpan {
        position: at,
        length,
    };
    if let Some((blank, what, fix)) = invalid_whitespace(source, at.line) {
        // The parser blames what comes before or after the whitespace, so replace its message.
        diagnostic = Diagnostic::error("", format!("not readable as YAML: {what}")).fix(fix);
        span = blank;
    }
    diagnostic.position = Some(span.position);
    diagnostic.excerpt = excerpt(source, &[span]);
    diagnostic
}

/// Finds whitespace that YAML does not accept (a tab in the indentation, a no-break space) in the
/// line where the parser failed or the next non-empty one.
fn invalid_whitespace(
    source: &str,
    line: usize,
) -> Option<(SourceSpan, &'static str, &'static str)> {
    let lines = source.lines().enumerate().skip(line.saturating_sub(1));
    let mut lines = lines.filter(|(_, text)| !text.trim().is_empty()).take(2);
    lines.find_map(|(index, text)| {
        let is_indent = |c: &char| c.is_whitespace();
        let tab = text.chars().take_while(is_indent).position(|c| c == '\t');
        let tab = tab.map(|at| (at, "a tab in the indentation", "indent with spaces"));
        let no_break = text.chars().position(|c| c == '\u{a0}');
        let no_break = no_break.map(|at| (at, "a no-break space", "write an ordinary space"));
        let (at, what, fix) = tab.or(no_break)?;
        let position = Position {
            line: index + 1,
            column: at + 1,
        };
        Some((
            SourceSpan {
                position,
                length: 1,
            },
            what,
            fix,
        ))
    })
}

/// Returns the source lines of the given spans, with the last span underlined.
pub(super) fn excerpt(source: &str, spans: &[SourceSpan]) -> Vec<String> {
    let mut shown = Vec::new();
    for span in spans {
        let Position { line, column } = span.position;
        let Some(text) = source.lines().nth(line.wrapping_sub(1)) else {
            continue;
        };
        // Cut long lines on the left, so that the span stays visible.
        let skipped = column.saturating_sub(EXCERPT_WIDTH);
        let visible: String = text
            .chars()
            .skip(skipped)
            .take(EXCERPT_WIDTH)
            .map(|c| if c.is_control() { ' ' } else { c })
            .collect();
        let end_column = visible.chars().count() + skipped + 1;
        let carets = span.length.min(end_column.saturating_sub(column)).max(1);
        let indent = " ".repeat(column.saturating_sub(skipped + 1));
        shown.push(format!("{line:>5} | {}", visible.trim_end()));
        if Some(span) == spans.last() {
            shown.push(format!("      | {indent}{}", "^".repeat(carets)));
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use crate::ClusterSpec;

    const HEAD: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: !!str 1\netcd: {version: 3.5.16, clientPort: !!int 12379}\n";

    #[test]
    fn aliases_merge_keys_and_tags_are_read() {
        let members = "members:\n- &a {name: m1, address: 10.0.0.1, roles: [etcd]}\n\
                       - &b {<<: *a, name: m2, address: 10.0.0.2, roles: [etcd, control-plane]}\n\
                       - &c {name: m3, address: 10.0.0.3, <<: [*b, *a]}\n";
        let spec = ClusterSpec::parse(&format!("{HEAD}{members}"))
            .unwrap()
            .spec;
        let roles: Vec<_> = spec.members.iter().map(|it| it.roles.len()).collect();
        assert_eq!((roles, spec.etcd.client_port), (vec![1, 2, 2], 12379));
        assert_eq!(spec.members[1].name.as_str(), "m2");
    }

    #[test]
    fn aliases_that_expand_without_end_are_refused() {
        let doubling = (1..40).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1));
        let bomb = format!("a0: &a0 [x]\n{}", doubling.collect::<String>());
        for text in [bomb.as_str(), "etcd: &a {<<: *a}"] {
            let error = ClusterSpec::parse(text).unwrap_err();
            assert!(
                error.mistakes[0].message.contains("aliases that expand"),
                "{error:?}"
            );
        }
    }
}
