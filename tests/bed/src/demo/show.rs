//! Output formatting of the demo.
//!
//! Invariant: everything goes to standard output in the order in which it happened, the programs'
//! standard error included; colours appear on a terminal only, and carry no meaning.

use std::cell::Cell;
use std::fmt::Display;
use std::io::Write;
use std::time::Duration;

use anstyle::{AnsiColor, Style};

const STRONG: Style = Style::new().bold();
const QUIET: Style = Style::new().dimmed();
const GOOD: Style = AnsiColor::Green.on_default();
const HEAD: Style = AnsiColor::Cyan.on_default().bold();

/// Prints the demo. A blank line separates output of different kinds, and appears nowhere else.
#[derive(Debug, Default)]
pub(super) struct Show {
    /// Without it, only headlines, commands and their results are printed.
    pub(super) is_verbose: bool,
    last: Cell<Option<Kind>>,
    scenes: Cell<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Headline,
    Text,
    Command,
    Table,
    Verified,
}

impl Show {
    /// Starts a scene.
    pub(super) fn headline(&self, text: &str) {
        let number = self.scenes.get() + 1;
        self.scenes.set(number);
        self.line(Kind::Headline, format!("{HEAD}━━ {number}  {text}{HEAD:#}"));
    }

    /// Prints a line of narration.
    pub(super) fn say(&self, text: impl Display) {
        if self.is_verbose {
            self.line(Kind::Text, text);
        }
    }

    /// Prints a command line; its output follows.
    pub(super) fn command_line(&self, command: &str) {
        // Two consecutive commands are separated by a blank line, too.
        if self.last.get() == Some(Kind::Command) {
            self.last.set(Some(Kind::Text));
        }
        let line = format!("{QUIET}${QUIET:#} {STRONG}{command}{STRONG:#}");
        self.line(Kind::Command, line);
    }

    /// Prints the line of a command's output that states its result.
    pub(super) fn result(&self, output: &str) {
        let starts = [
            "Cluster ", "Wrote ", "Saved ", "Plan: ", "Nothing ", "VIP ", "✓ ",
        ];
        let is_result = |line: &&str| {
            starts.iter().any(|start| line.starts_with(start)) || line.ends_with("No errors.")
        };
        // A change begins with its plan, so the last such line counts.
        match (output.lines().rfind(is_result), output.lines().count()) {
            (Some(line), _) => self.line(Kind::Command, format!("  {line}")),
            (None, 0) => {}
            (None, _) => self.line(Kind::Command, "  (--verbose shows the output)"),
        }
    }

    /// Prints a verified result.
    pub(super) fn verified(&self, text: impl Display) {
        self.line(Kind::Verified, format!("{GOOD}✓{GOOD:#} {text}"));
    }

    /// Prints a table of details, which only a verbose demo shows.
    pub(super) fn table<const N: usize>(&self, head: [&str; N], rows: &[[String; N]]) {
        if self.is_verbose {
            self.summary(head, rows);
        }
    }

    /// Prints a table without borders.
    pub(super) fn summary<const N: usize>(&self, head: [&str; N], rows: &[[String; N]]) {
        let width = |column: usize| {
            let cells = rows.iter().map(|row| row[column].chars().count());
            cells.chain([head[column].len()]).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..N).map(width).collect();
        let rows = rows.iter().map(|row| row.each_ref().map(String::as_str));
        for row in [head].into_iter().chain(rows) {
            let cells = row.iter().zip(&widths);
            let cells: Vec<String> = cells
                .map(|(cell, width)| format!("{cell:<width$}"))
                .collect();
            self.line(Kind::Table, cells.join("  ").trim_end());
        }
    }

    /// Flushes immediately, so that a child process's output comes after it. Write errors are
    /// ignored, because a closed stdout must not prevent the cleanup.
    fn line(&self, kind: Kind, text: impl Display) {
        let mut out = anstream::stdout().lock();
        if self
            .last
            .replace(Some(kind))
            .is_some_and(|last| last != kind && (self.is_verbose || kind == Kind::Headline))
        {
            let _ = writeln!(out);
        }
        let _ = writeln!(out, "{text}");
        let _ = out.flush();
    }
}

/// Formats a duration for people.
pub(super) fn duration_text(duration: Duration) -> String {
    match duration.as_millis() {
        0 => "less than 1 ms".to_owned(),
        millis @ 1..1000 => format!("{millis} ms"),
        _ => format!("{:.1} s", duration.as_secs_f64()),
    }
}

/// Formats a number with thousands separators.
pub(super) fn count(number: impl Display) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_from_the_right() {
        for (number, text) in [
            (0, "0"),
            (999, "999"),
            (1000, "1,000"),
            (1_234_567, "1,234,567"),
        ] {
            assert_eq!(count(number), text);
        }
    }

    #[test]
    fn durations_have_a_unit() {
        assert_eq!(duration_text(Duration::from_micros(3)), "less than 1 ms");
        assert_eq!(duration_text(Duration::from_millis(42)), "42 ms");
        assert_eq!(duration_text(Duration::from_millis(1260)), "1.3 s");
    }
}
