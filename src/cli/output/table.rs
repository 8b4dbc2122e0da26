//! Tables: no borders, upper-case headers, two spaces between columns, no wrapping.

use comfy_table::{ContentArrangement, presets};

use super::style::{sanitize, strip_marks};

/// The width of a default terminal.
const TERMINAL_WIDTH: usize = 80;

/// The gap between two columns.
const GAP: u16 = 2;

/// At most this much of the last column's width counts towards the table's width.
const MAX_LAST_WIDTH: usize = 16;

/// The minimum width of the first column.
const MIN_FIRST_WIDTH: usize = 32;

/// A table under construction. Cells may be styled with [`super::Style`]; an empty one shows `-`.
#[derive(Clone, Debug)]
pub struct Table {
    narrow: Vec<&'static str>,
    wide: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    hanging: Option<usize>,
}

impl Table {
    /// Creates a table with these upper-case headers.
    pub fn new<const N: usize>(headers: [&'static str; N]) -> Self {
        Self {
            narrow: headers.to_vec(),
            wide: Vec::new(),
            rows: Vec::new(),
            hanging: None,
        }
    }

    /// Wraps the first column at spaces if the table is wider than a terminal, with a hanging
    /// indent of `indent` columns. The other cells stay on the first line.
    #[must_use]
    pub fn hanging(mut self, indent: usize) -> Self {
        self.hanging = Some(indent);
        self
    }

    /// Adds columns that only `-o wide` shows, after the others.
    #[must_use]
    pub fn wide<const N: usize>(mut self, headers: [&'static str; N]) -> Self {
        self.wide = headers.to_vec();
        self
    }

    /// Adds a row: a cell for each header, those of the wide columns last.
    pub fn row<const N: usize>(&mut self, cells: [String; N]) {
        assert_eq!(
            N,
            self.narrow.len() + self.wide.len(),
            "a cell for each header"
        );
        self.rows.push(cells.into());
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The lines, without trailing spaces.
    pub(super) fn lines(&self, wide: bool) -> Vec<String> {
        let mut table = comfy_table::Table::new();
        table
            .load_style(presets::NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled);
        let extra: &[_] = if wide { &self.wide } else { &[] };
        let columns = self.narrow.len() + extra.len();
        table.set_header(self.narrow.iter().chain(extra));
        for row in &self.rows {
            let mut cells: Vec<_> = row
                .iter()
                .take(columns)
                .map(|cell| display_cell(cell))
                .collect();
            let Some(indent) = self.hanging.filter(|_| !wide) else {
                table.add_row(cells);
                continue;
            };
            let mut lines = wrap(&cells[0], self.first_column_width(), indent).into_iter();
            cells[0] = lines.next().unwrap_or_default();
            table.add_row(cells);
            for line in lines {
                table.add_row([line]);
            }
        }
        for column in table.column_iter_mut() {
            column.set_padding((0, GAP));
        }
        let lines = table.lines();
        lines.map(|line| line.trim_end().to_owned()).collect()
    }
}

impl Table {
    /// Returns the width that the other columns leave for the first one. A long cell in the last
    /// column overflows its own line instead of narrowing all rows.
    fn first_column_width(&self) -> usize {
        let last = self.narrow.len() - 1;
        let width = |cell: &str| strip_marks(cell).chars().count();
        let others = (1..self.narrow.len()).map(|column| {
            let cells = self.rows.iter().map(|row| width(&row[column]));
            let widest = cells.max().unwrap_or_default();
            let counts = if column == last {
                widest.min(MAX_LAST_WIDTH)
            } else {
                widest
            };
            counts.max(width(self.narrow[column])) + usize::from(GAP)
        });
        TERMINAL_WIDTH
            .saturating_sub(others.sum())
            .max(MIN_FIRST_WIDTH)
            - usize::from(GAP)
    }
}

/// Wraps text at spaces into lines of at most `width` columns; all but the first are indented. A
/// longer word is not split, so that it can be copied.
fn wrap(text: &str, width: usize, indent: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split_inclusive(' ') {
        let needed = line.chars().count() + word.trim_end().chars().count();
        if needed > width && !line.trim().is_empty() {
            lines.push(line.trim_end().to_owned());
            line = " ".repeat(indent);
        }
        line.push_str(word);
    }
    lines.push(line.trim_end().to_owned());
    lines
}

/// Sanitizes a cell, keeping its style marks.
fn display_cell(cell: &str) -> String {
    let plain = strip_marks(cell);
    if plain.is_empty() {
        return "-".to_owned();
    }
    if plain.len() == cell.len() {
        sanitize(cell).into_owned()
    } else {
        cell.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::output::Style;

    #[test]
    fn a_long_first_column_wraps() {
        let mut table = Table::new(["STEP", "ON"]).hanging(4);
        table.row([format!(" 1  {}end", "word ".repeat(20)), "m1".into()]);
        table.row([" 2  short".into(), "m2".into()]);
        let lines = table.lines(false);
        assert_eq!(lines.len(), 4, "{lines:?}");
        assert!(
            lines.iter().all(|line| line.len() <= TERMINAL_WIDTH),
            "{lines:?}"
        );
        assert!(lines[1].ends_with(" m1") && lines[2].starts_with("    word"));
    }

    #[test]
    fn columns_line_up_whatever_is_in_them() {
        let mut table = Table::new(["NODE", "STATE"]).wide(["ID"]);
        table.row(["m1".into(), Style::Good.paint("ready"), "8e".into()]);
        table.row(["größer-名".into(), String::new(), "9\n".into()]);
        let plain = |wide| strip_marks(&table.lines(wide).join("\n"));
        insta::assert_snapshot!(plain(false), @r"
        NODE       STATE
        m1         ready
        größer-名  -
        ");
        insta::assert_snapshot!(plain(true), @r"
        NODE       STATE  ID
        m1         ready  8e
        größer-名  -      9\n
        ");
    }
}
