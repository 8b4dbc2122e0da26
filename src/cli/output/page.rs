//! Human-readable output: lines and tables, built by a report and written by [`super::Output`].

use std::fmt::Display;

use super::style::{sanitize, strip_marks};
use super::table::Table;

/// Text under construction.
#[derive(Debug)]
pub struct Page {
    text: String,
    wide: bool,
    hints: bool,
}

impl Page {
    /// Creates an empty page. `wide` shows more columns, `hints` keeps the lines that give advice.
    pub fn new(wide: bool, hints: bool) -> Self {
        Self {
            text: String::new(),
            wide,
            hints,
        }
    }

    /// Adds a line. Untrusted values in it should be styled or sanitized first; line breaks are
    /// kept.
    pub fn line(&mut self, line: impl Display) {
        let line = line.to_string();
        self.text.push_str(line.trim_end());
        self.text.push('\n');
    }

    /// Adds a wrapped message after a styled label, such as `warning:`.
    pub fn remark(&mut self, label: &str, text: &str) {
        let line = format!("{label} {}", sanitize(text));
        self.line(join_wrapped(line.split(' '), " ", "  "));
    }

    /// Adds a line of parts, wrapped between parts if it is too long.
    pub fn parts(&mut self, parts: &[String]) {
        self.line(join_wrapped(parts.iter().map(String::as_str), "  ", "  "));
    }

    /// Adds an empty line, unless the page is empty.
    pub fn blank(&mut self) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
    }

    /// Adds a table, unless it has no rows.
    pub fn table(&mut self, table: &Table) {
        if table.is_empty() {
            return;
        }
        for line in table.lines(self.wide) {
            self.line(line);
        }
    }

    /// Adds advice such as `Next: …`, which `--quiet` leaves out.
    pub fn hint(&mut self, line: impl Display) {
        if self.hints {
            self.line(line);
        }
    }

    /// True for `-o wide`.
    pub fn is_wide(&self) -> bool {
        self.wide
    }

    /// Returns the text, with its colour marks.
    pub(super) fn into_text(self) -> String {
        self.text
    }
}

/// The line width, to fit a default terminal of 80 columns.
const COLUMNS: usize = 78;

/// Wraps a long line at spaces to fit 80 columns.
pub fn wrapped(text: &str) -> String {
    join_wrapped(text.split(' '), " ", "")
}

/// Joins parts and wraps between them. All lines but the first are indented.
fn join_wrapped<'a>(parts: impl IntoIterator<Item = &'a str>, gap: &str, indent: &str) -> String {
    let mut join_wrapped = String::new();
    let mut width = 0;
    for part in parts {
        let part_width = strip_marks(part).chars().count();
        if width > indent.len() && width + gap.len() + part_width > COLUMNS {
            join_wrapped.push('\n');
            join_wrapped.push_str(indent);
            width = indent.len();
        } else if width > 0 {
            join_wrapped.push_str(gap);
            width += gap.len();
        }
        join_wrapped.push_str(part);
        width += part_width;
    }
    join_wrapped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::Style;

    #[test]
    fn lines_fit_a_terminal_and_marks_have_no_width() {
        let mut page = Page::new(false, true);
        let long = "word ".repeat(28);
        page.remark(&Style::Warn.paint("warning:"), long.trim());
        let id = "0123456789abcdef";
        let parts = [
            Style::Strong.paint(&"x".repeat(30)),
            "y".repeat(46),
            id.into(),
        ];
        page.parts(&parts);
        let text = strip_marks(&page.into_text());
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines.len(), 4, "{text}");
        assert!(lines.iter().all(|line| line.len() <= COLUMNS), "{text}");
        assert!(lines[1].starts_with("  word"), "{text}");
        assert_eq!(lines[3], format!("  {id}"));
        assert_eq!(wrapped(&long).replace('\n', " "), long);
    }
}
