//! Sets and deletes single entries of a document.
//!
//! Invariant: no other byte changes. Values with anchors or aliases are not edited.

use std::ops::Range;

use super::{NodeId, Style, Tree, parse, quote_like};
use crate::patch::content_end;

/// A value in the type that its reader expects.
#[derive(Clone, Copy)]
pub(crate) enum Typed<'a> {
    /// A boolean or a number, which has no quotes.
    Literal(&'a str),
    /// A string, even if it looks like a number.
    Text(&'a str),
    List(&'a [String]),
}

impl<'a> Typed<'a> {
    /// Takes the value for a boolean or a number if it looks like one.
    pub(crate) fn guess(value: &'a str) -> Self {
        if matches!(value, "true" | "false") || value.parse::<i128>().is_ok() {
            Self::Literal(value)
        } else {
            Self::Text(value)
        }
    }
}

/// Returns the document with a value set, at the top level or in a section.
pub(crate) fn with_value(
    text: &str,
    section: Option<&str>,
    name: &str,
    value: Typed<'_>,
) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let value = match value {
        Typed::Literal(literal) => literal.to_owned(),
        Typed::Text(text) => word(&tree, text),
        Typed::List(items) => flow(&tree, items),
    };
    let (root, entry) = (tree.root(), format!("{}: {value}", word(&tree, name)));
    if let Some(mapping) = section.map_or(Some(root), |it| unshared(&tree, root, it))
        && let Some(old) = key(&tree, mapping, name)
    {
        let span = entry_span(&tree, old, unshared(&tree, mapping, name)?)?;
        return replaced(&tree, span, &entry);
    }
    if let Some(section) = section {
        return with_entry(&tree, section, name, &value);
    }
    if tree.is_flow(root) {
        return prepended(&tree, root, &entry);
    }
    let indent = indent_of(&tree, tree.entries(root).first()?.0);
    let end = tree.text().trim_end().len();
    replaced(&tree, end..end, &(new_line(&tree, indent) + &entry))
}

/// Returns the document without an entry, which may be missing already. A section goes with its
/// last entry, because it would otherwise become null.
pub(crate) fn without_entry(text: &str, section: Option<&str>, name: &str) -> Option<String> {
    let tree = parse(text.as_bytes()).ok()?;
    let mapping = match section {
        Some(section) => tree.get(tree.root(), section).map(|entry| entry.value),
        None => Some(tree.root()),
    };
    let Some(mapping) = mapping.filter(|mapping| tree.get(*mapping, name).is_some()) else {
        return Some(text.to_owned());
    };
    if let Some(section) = section
        && tree.entries(mapping).len() == 1
    {
        return without_entry(text, None, section);
    }
    without_key(&tree, mapping, name)
}

pub(crate) fn without_key(tree: &Tree, mapping: NodeId, name: &str) -> Option<String> {
    let Some(found) = key(tree, mapping, name) else {
        return Some(tree.text().to_owned());
    };
    let span = entry_span(tree, found, unshared(tree, mapping, name)?)?;
    let (before, after) = (tree.text().get(..span.start)?, tree.text().get(span.end..)?);
    if tree.is_flow(mapping) {
        // The comma after it goes too, or for the last entry the one before it.
        return Some(match after.trim_start().strip_prefix(',') {
            Some(rest) => [before, rest.trim_start()].concat(),
            None => [before.trim_end().trim_end_matches(','), after].concat(),
        });
    }
    let after = after.trim_start_matches([' ', '\t']);
    if after.starts_with('#') {
        return Some([before, after].concat());
    }
    let next_line = after.split_once('\n').map_or("", |(_, rest)| rest);
    let line = before.trim_end_matches(' ');
    // The next key takes the place after the dash of a list's item.
    if line.ends_with('-') {
        return Some([before, next_line.trim_start_matches(' ')].concat());
    }
    Some([line, next_line].concat())
}

/// The bytes from a key to the end of its value, or to its colon if it has none.
fn entry_span(tree: &Tree, key: NodeId, value: NodeId) -> Option<Range<usize>> {
    let key = &tree.node(key).span;
    let end = if tree.is_null(value) && tree.node(value).span.is_empty() {
        key.end + tree.text().get(key.end..)?.find(':')? + 1
    } else {
        tree.text()
            .get(..content_end(tree, value))?
            .trim_end()
            .len()
    };
    Some(key.start..end)
}

pub(crate) fn with_entry(tree: &Tree, section: &str, name: &str, yaml: &str) -> Option<String> {
    let (text, root) = (tree.text(), tree.root());
    let entry = format!("{}: {yaml}", word(tree, name));
    let Some(heading) = key(tree, root, section) else {
        if tree.is_flow(root) {
            return prepended(tree, root, &format!("{}: {{{entry}}}", word(tree, section)));
        }
        let (line_break, first) = (new_line(tree, 0), tree.entries(root).first()?.0);
        let indent = " ".repeat(indent_of(tree, first));
        let end = if text.ends_with('\n') {
            ""
        } else {
            &line_break
        };
        return Some(format!(
            "{text}{end}{indent}{section}:{line_break}{indent}  {entry}{line_break}"
        ));
    };
    let mapping = unshared(tree, root, section)?;
    if let Some(old) = key(tree, mapping, name) {
        let end = tree.node(unshared(tree, mapping, name)?).span.end;
        return replaced(tree, tree.node(old).span.start..end, &entry);
    }
    if tree.is_flow(mapping) {
        return prepended(tree, mapping, &entry);
    }
    let first = tree.entries(mapping).first();
    let indent = first.map_or(indent_of(tree, heading) + 2, |it| indent_of(tree, it.0));
    let at = line_end(tree, tree.node(heading).span.end);
    replaced(tree, at..at, &(new_line(tree, indent) + &entry))
}

/// Adds the first entry to a mapping in braces.
pub(crate) fn prepended(tree: &Tree, mapping: NodeId, entry: &str) -> Option<String> {
    let comma = if tree.entries(mapping).is_empty() {
        ""
    } else {
        ", "
    };
    let at = tree.node(mapping).span.start + 1;
    replaced(tree, at..at, &format!("{entry}{comma}"))
}

/// Gives a list new items and keeps its comments, or returns `None` if that is not possible.
pub(crate) fn with_list(
    tree: &Tree,
    mapping: NodeId,
    name: &str,
    items: &[String],
) -> Option<String> {
    let (text, list) = (tree.text(), unshared(tree, mapping, name)?);
    if tree.items(list).is_empty() || tree.is_flow(list) {
        let mut span = tree.node(list).span.clone();
        let mut new = flow(tree, items);
        if span.is_empty() {
            let after_key = tree.node(key(tree, mapping, name)?).span.end;
            let at = after_key + text.get(after_key..)?.find(':')? + 1;
            (span, new) = (at..at, format!(" {new}"));
        }
        let has_comment = text.get(span.clone())?.contains('#');
        return replaced(tree, span, &new).filter(|_| !has_comment);
    }
    let mut wanted = items.iter().peekable();
    let stays = |item: &NodeId| wanted.next_if(|it| *it == tree.key(*item)).is_some();
    let kept = Vec::from_iter(tree.items(list).iter().map(stays));
    with_items(tree, list, &kept, wanted.map(|it| word(tree, it)))
}

/// Removes the items of a list with dashes that are not `kept`, and appends others. The comments
/// before and after an item stay.
pub(crate) fn with_items(
    tree: &Tree,
    list: NodeId,
    kept: &[bool],
    added: impl Iterator<Item = String>,
) -> Option<String> {
    let (text, mut out, mut copied, mut indent) = (tree.text(), String::new(), 0, 0);
    for (item, is_kept) in tree.items(list).iter().zip(kept) {
        let span = tree.node(*item).span.start..content_end(tree, *item);
        let before = text.get(..span.start)?.trim_end_matches(' ');
        let dash = before.strip_suffix('-')?;
        let line = dash.trim_end_matches(' ');
        indent = dash.len() - line.len();
        if *is_kept {
            continue;
        }
        let end = line_end(tree, span.end);
        let comment = text.get(span.end..end)?.trim_start();
        let line = line.strip_suffix('\n')?;
        let kept = match comment {
            "" => line.trim_suffix('\r'),
            _ => dash,
        };
        out.extend([text.get(copied..kept.len())?, comment]);
        copied = end;
    }
    let end = line_end(tree, content_end(tree, list));
    out += text.get(copied..end)?;
    out.extend(added.map(|it| format!("{}- {it}", new_line(tree, indent))));
    Some(out + text.get(end..)?)
}

/// Looks up a value that is not shared through an anchor, alias or merge key.
pub(crate) fn unshared(tree: &Tree, mapping: NodeId, name: &str) -> Option<NodeId> {
    let entry = tree.get(mapping, name)?;
    (!entry.shared && !tree.node(entry.value).anchored).then_some(entry.value)
}

pub(crate) fn key(tree: &Tree, mapping: NodeId, name: &str) -> Option<NodeId> {
    let mut keys = tree.entries(mapping).iter().map(|(key, _)| *key);
    keys.find(|key| tree.key(*key) == name)
}

/// Writes a key or a value. A file in JSON stays JSON, for the programs that wrote it.
pub(crate) fn word(tree: &Tree, text: &str) -> String {
    let is_json = tree.is_flow(tree.root());
    let style = if is_json {
        Style::DoubleQuoted
    } else {
        Style::Plain
    };
    quote_like(style, text, true)
}

pub(crate) fn flow(tree: &Tree, items: &[String]) -> String {
    let items: Vec<_> = items.iter().map(|it| word(tree, it)).collect();
    format!("[{}]", items.join(", "))
}

pub(crate) fn indent_of(tree: &Tree, key: NodeId) -> usize {
    let (text, start) = (tree.text(), tree.node(key).span.start);
    let line = text.get(..start).and_then(|it| it.rsplit('\n').next());
    line.map_or(0, |it| it.trim_start_matches('\u{feff}').chars().count())
}

pub(crate) fn line_end(tree: &Tree, offset: usize) -> usize {
    let rest = tree.text().get(offset..).unwrap_or_default();
    offset + rest.find(['\r', '\n']).unwrap_or(rest.len())
}

pub(crate) fn new_line(tree: &Tree, indent: usize) -> String {
    let is_crlf = tree.text().contains("\r\n");
    (if is_crlf { "\r\n" } else { "\n" }).to_owned() + &" ".repeat(indent)
}

pub(crate) fn replaced(tree: &Tree, range: Range<usize>, new: &str) -> Option<String> {
    let text = tree.text();
    Some([text.get(..range.start)?, new, text.get(range.end..)?].concat())
}
