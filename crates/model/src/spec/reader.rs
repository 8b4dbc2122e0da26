//! Reads typed fields from the YAML tree, collecting diagnostics instead of stopping at the first.
//!
//! Invariant: an unreadable field records a diagnostic and returns `None`, so that the caller
//! continues with its default and finds further errors too.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use super::check_backup::has_secret_key;
use super::diagnostic::Diagnostic;
use super::yaml::{Entry, Item, Node, SourceSpan, excerpt};
use crate::Severity;

/// Minimum similarity for suggesting a known key in place of an unknown one (1 is identical).
const MIN_SIMILARITY: f64 = 0.75;

/// The most errors that are reported one by one, and likewise the most warnings.
const MAX_DIAGNOSTICS: usize = 100;
/// How many further lines a repeated diagnostic names.
const MAX_REPEATED_LINES: usize = 3;

/// A diagnostic, and the lines on which the same was found in other items of a list.
struct Repeated {
    first: Diagnostic,
    /// The path and the message without the indices of list items.
    pattern: (String, String),
    other_lines: Vec<usize>,
}

/// Collects diagnostics and the span of every field.
pub(super) struct Reader<'s> {
    source: &'s str,
    spans: BTreeMap<String, SourceSpan>,
    diagnostics: Vec<Repeated>,
    /// The severity of each diagnostic beyond the limit.
    omitted: Vec<Severity>,
    /// All keys of the format by section, to suggest where a misplaced key belongs.
    all_keys: &'static [(&'static str, &'static [&'static str])],
    /// How messages refer to the file as a whole.
    document: &'static str,
}

impl<'s> Reader<'s> {
    pub(super) fn new(
        source: &'s str,
        all_keys: &'static [(&'static str, &'static [&'static str])],
    ) -> Self {
        Self {
            source,
            spans: BTreeMap::new(),
            diagnostics: Vec::new(),
            omitted: Vec::new(),
            all_keys,
            document: "the cluster file",
        }
    }

    /// Sets how messages refer to the file. The default is "the cluster file".
    pub(super) fn with_document_name(self, document: &'static str) -> Self {
        Self { document, ..self }
    }

    /// Returns `path` for use in a message; the root path becomes the document's name.
    fn display_path<'p>(&self, path: &'p str) -> &'p str {
        if path.is_empty() { self.document } else { path }
    }

    /// Adds a diagnostic, positioned at its field or else at the nearest enclosing field.
    pub(super) fn add(&mut self, diagnostic: Diagnostic, related: Option<&str>) {
        let pattern = (
            without_indices(&diagnostic.path),
            without_indices(&diagnostic.message),
        );
        let span = self.spans.get(&diagnostic.path).copied();
        let span = span.or_else(|| self.enclosing(&diagnostic.path));
        let is_same =
            |known: &&mut Repeated| known.pattern == pattern && known.first.path != diagnostic.path;
        if let Some((known, span)) = self.diagnostics.iter_mut().find(is_same).zip(span) {
            known.other_lines.push(span.position.line);
            return;
        }
        let known = self.diagnostics.iter();
        if known
            .filter(|it| it.first.severity == diagnostic.severity)
            .count()
            >= MAX_DIAGNOSTICS
        {
            self.omitted.push(diagnostic.severity);
            return;
        }
        let first = self.located(diagnostic, related);
        self.diagnostics.push(Repeated {
            first,
            pattern,
            other_lines: Vec::new(),
        });
    }

    /// True if nothing has been reported.
    pub(super) fn is_clean(&self) -> bool {
        self.diagnostics.is_empty()
    }

    /// Returns the diagnostics in file order.
    pub(super) fn finish(self) -> Vec<Diagnostic> {
        let mut all = Vec::from_iter(self.diagnostics.into_iter().map(Repeated::into_diagnostic));
        all.sort_by_key(|diagnostic| diagnostic.position);
        for (severity, noun) in [(Severity::Error, "error"), (Severity::Warning, "warning")] {
            if let count @ 1.. = self.omitted.iter().filter(|it| **it == severity).count() {
                let message = format!("further {noun}s that are not shown: {count}");
                all.push(Diagnostic::new(severity, "", message));
            }
        }
        all
    }

    fn located(&self, mut diagnostic: Diagnostic, related: Option<&str>) -> Diagnostic {
        let other = related.and_then(|path| self.spans.get(path)).copied();
        // The field may be absent: its default can conflict with a related field that is in the
        // file.
        let exact = self.spans.get(&diagnostic.path).copied().or(other);
        let Some(span) = exact.or_else(|| self.enclosing(&diagnostic.path)) else {
            diagnostic.position = self.spans.get("").map(|span| span.position);
            return diagnostic;
        };
        let other = other.filter(|other| other.position.line != span.position.line);
        let spans: Vec<_> = other.into_iter().chain([span]).collect();
        diagnostic.position = Some(span.position);
        // An excerpt may show any part of its line.
        let lines = |span: &SourceSpan| {
            self.source
                .lines()
                .nth(span.position.line.saturating_sub(1))
        };
        if !spans.iter().filter_map(lines).any(has_secret_key) {
            diagnostic.excerpt = excerpt(self.source, &spans);
        }
        diagnostic
    }

    /// Returns the span of the nearest field that encloses `path`.
    fn enclosing(&self, path: &str) -> Option<SourceSpan> {
        let mut path = path;
        while let Some(end) = path.rfind(['.', '[']) {
            path = &path[..end];
            if let Some(span) = self.spans.get(path) {
                return Some(*span);
            }
        }
        None
    }

    /// Opens a map, recording each field's span and reporting unknown keys. A missing or null value
    /// counts as an empty map.
    pub(super) fn section<'n>(
        &mut self,
        path: &str,
        item: Option<Item<'n>>,
        keys: &'static [&'static str],
    ) -> Section<'n> {
        let mut section = Section {
            path: path.to_owned(),
            entries: Vec::new(),
            readable: true,
            misspelt: Vec::new(),
        };
        match item.map(Item::node) {
            None | Some(Node::Null) => {}
            Some(Node::Map(entries)) => {
                for entry in &entries {
                    let path = section.path_of(entry.key);
                    // A list or map may start lines below its key.
                    let span = match entry.value.node() {
                        Node::List(_) | Node::Map(_) => entry.key_span,
                        Node::Null | Node::Scalar(_) => entry.value.span(),
                    };
                    self.spans.insert(path, span);
                    if !keys.contains(&entry.key) {
                        self.unknown_key(&section, entry, keys);
                        section.misspelt.extend(nearest(entry.key, keys));
                    }
                }
                section.entries = entries;
            }
            Some(other) => {
                section.readable = false;
                let message = format!(
                    "{}: {} where a map is expected",
                    self.display_path(path),
                    other.describe()
                );
                self.add(
                    Diagnostic::error(path, message).expected(format!("{}: …", keys.join(": …, "))),
                    None,
                );
            }
        }
        section
    }

    pub(super) fn record_span(&mut self, path: &str, item: Item<'_>) {
        self.spans.insert(path.to_owned(), item.span());
    }

    fn unknown_key(
        &mut self,
        section: &Section<'_>,
        entry: &Entry<'_>,
        keys: &'static [&'static str],
    ) {
        let path = section.path_of(entry.key);
        self.spans.insert(path.clone(), entry.key_span);
        let inside = match section.path.as_str() {
            "" => self.document.to_owned(),
            path => path.to_owned(),
        };
        let message = format!("unknown key {:?} in {inside}", entry.key);
        let mut diagnostic = Diagnostic::error(path, message).expected(keys.join(", "));
        if let Some(suggestion) = nearest(entry.key, keys) {
            diagnostic = diagnostic.fix(format!("write {suggestion}"));
        } else if let Some((parent, key)) = self.section_of(entry.key) {
            diagnostic = diagnostic.fix(format!("put {key} under {parent}"));
        }
        self.add(diagnostic, None);
    }

    fn section_of(&self, wrong: &str) -> Option<(&'static str, &'static str)> {
        self.all_keys.iter().find_map(|(parent, keys)| {
            let key = keys.iter().find(|key| normalize(key) == normalize(wrong))?;
            Some((*parent, *key))
        })
    }
}

impl Repeated {
    fn into_diagnostic(mut self) -> Diagnostic {
        let (count, lines) = (self.other_lines.len(), &mut self.other_lines);
        lines.dedup();
        let shown = lines.iter().take(MAX_REPEATED_LINES);
        let shown = Vec::from_iter(shown.map(ToString::to_string)).join(", ");
        let place = match lines.len() {
            0 => return self.first,
            1 => format!("line {shown}"),
            2..=MAX_REPEATED_LINES => format!("lines {shown}"),
            _ => format!("lines {shown}, …"),
        };
        self.first.message += &format!(" (and {count} more like it, on {place})");
        self.first
    }
}

/// Turns `members[2].name` into `members[].name`.
fn without_indices(text: &str) -> String {
    let parts = text.split_inclusive('[');
    let rest = |part| str::trim_start_matches(part, |c: char| c.is_ascii_digit());
    let parts = parts.map(|part| {
        if rest(part).starts_with(']') {
            rest(part)
        } else {
            part
        }
    });
    parts.collect()
}

/// A map that is being read.
pub(super) struct Section<'n> {
    path: String,
    entries: Vec<Entry<'n>>,
    readable: bool,
    /// Known keys that appear to be misspelled. They are not also reported as missing.
    misspelt: Vec<&'static str>,
}

impl<'n> Section<'n> {
    /// The path of a field inside, such as `members[2].address`.
    pub(super) fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.path)
        }
    }

    /// Returns the value of `key`, unless it is missing or null.
    pub(super) fn get(&self, key: &str) -> Option<Item<'n>> {
        let entry = self.entries.iter().find(|entry| entry.key == key)?;
        (!matches!(entry.value.node(), Node::Null)).then_some(entry.value)
    }

    /// Reports `key` if it is missing.
    pub(super) fn require(&self, reader: &mut Reader<'_>, key: &str, example: &str) {
        if self.readable && self.get(key).is_none() && !self.misspelt.contains(&key) {
            let message = format!("{} is missing", self.path_of(key));
            // A missing field has no span, so this is positioned at the section.
            let diagnostic = Diagnostic::error(self.path_of(key), message);
            reader.add(diagnostic.expected(format!("{key}: {example}")), None);
        }
    }

    /// The text of a scalar.
    pub(super) fn text(&self, reader: &mut Reader<'_>, key: &str) -> Option<String> {
        scalar(reader, &self.path_of(key), self.get(key)?).map(str::to_owned)
    }

    /// Parses a scalar with `FromStr`.
    pub(super) fn parsed<T>(&self, reader: &mut Reader<'_>, key: &str, expected: &str) -> Option<T>
    where
        T: FromStr,
        T::Err: Display,
    {
        parse(reader, &self.path_of(key), self.get(key)?, expected)
    }

    /// Reads a scalar that must be one of `choices`.
    pub(super) fn choice<T: Copy>(
        &self,
        reader: &mut Reader<'_>,
        key: &str,
        choices: &[(&'static str, T)],
    ) -> Option<T> {
        choose(reader, &self.path_of(key), self.get(key)?, choices)
    }

    /// The items of a list with their paths; a missing list is empty.
    pub(super) fn list(&self, reader: &mut Reader<'_>, key: &str) -> Vec<(String, Item<'n>)> {
        let path = self.path_of(key);
        let Some(item) = self.get(key) else {
            return Vec::new();
        };
        let Node::List(items) = item.node() else {
            let message = format!(
                "{path}: {} where a list is expected",
                item.node().describe()
            );
            reader.add(
                Diagnostic::error(path, message).expected("- ITEM lines, or [ITEM, ITEM]"),
                None,
            );
            return Vec::new();
        };
        let paths = (0..items.len()).map(|index| format!("{path}[{index}]"));
        let listed: Vec<_> = paths.zip(items).collect();
        for (path, item) in &listed {
            reader.record_span(path, *item);
        }
        listed
    }
}

/// The text of a scalar.
pub(super) fn scalar<'n>(reader: &mut Reader<'_>, path: &str, item: Item<'n>) -> Option<&'n str> {
    if let Node::Scalar(text) = item.node() {
        return Some(text);
    }
    let message = format!(
        "{path}: {} where a single value is expected",
        item.node().describe()
    );
    reader.add(Diagnostic::error(path, message), None);
    None
}

/// Parses a scalar with `FromStr`.
pub(super) fn parse<T>(
    reader: &mut Reader<'_>,
    path: &str,
    item: Item<'_>,
    expected: &str,
) -> Option<T>
where
    T: FromStr,
    T::Err: Display,
{
    let text = scalar(reader, path, item)?;
    match text.parse() {
        Ok(value) => Some(value),
        Err(_) => {
            let diagnostic = Diagnostic::error(path, format!("{path}: {text:?} is not valid"));
            reader.add(diagnostic.expected(expected), None);
            None
        }
    }
}

/// Reads a scalar that must be one of `choices`.
pub(super) fn choose<T: Copy>(
    reader: &mut Reader<'_>,
    path: &str,
    item: Item<'_>,
    choices: &[(&'static str, T)],
) -> Option<T> {
    let text = scalar(reader, path, item)?;
    if let Some((_, value)) = choices.iter().find(|(word, _)| *word == text) {
        return Some(*value);
    }
    let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
    let mut diagnostic = Diagnostic::error(path, format!("{path}: {text:?} is unknown"));
    diagnostic = diagnostic.expected(words.join(", "));
    if let Some(suggestion) = nearest(text, &words) {
        diagnostic = diagnostic.fix(format!("write {suggestion}"));
    }
    reader.add(diagnostic, None);
    None
}

impl Node<'_> {
    fn describe(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Scalar(_) => "a single value",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        }
    }
}

/// Returns the known word that is most similar to `wrong`, if it is similar enough.
fn nearest<'k>(wrong: &str, known: &[&'k str]) -> Option<&'k str> {
    let similarity =
        |word: &str| strsim::normalized_damerau_levenshtein(&normalize(wrong), &normalize(word));
    let best = known
        .iter()
        .copied()
        .max_by(|a, b| similarity(a).total_cmp(&similarity(b)))?;
    (similarity(best) >= MIN_SIMILARITY).then_some(best)
}

/// Strips case and separators, so that `data-dir` and `dataDir` compare equal.
fn normalize(key: &str) -> String {
    key.chars()
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}
