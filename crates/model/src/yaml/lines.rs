//! Converts byte offsets to lines and columns.

use serde::Serialize;

/// A position in a file as editors show it. Both numbers start at 1; columns count characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Position {
    pub line: usize,
    pub column: usize,
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

/// Columns are counted from the nearest multiple of this many bytes, so that a file of one long line
/// does not take quadratic time.
const BLOCK_BYTES: usize = 1024;

/// The offsets at which the lines of a text start.
#[derive(Clone, Debug)]
pub struct LineIndex {
    starts: Vec<usize>,
    /// The number of characters before each block.
    characters: Vec<usize>,
    /// Length of the byte order mark, which editors don't show.
    hidden: usize,
}

impl LineIndex {
    /// Finds the lines of `text`.
    pub fn new(text: &str) -> Self {
        let breaks = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n');
        let starts = std::iter::once(0)
            .chain(breaks.map(|(at, _)| at + 1))
            .collect();
        let hidden = if text.starts_with('\u{feff}') {
            '\u{feff}'.len_utf8()
        } else {
            0
        };
        let mut characters = vec![0];
        let mut total = 0;
        for block in text.as_bytes().chunks(BLOCK_BYTES) {
            total += count_characters(block);
            characters.push(total);
        }
        Self {
            starts,
            characters,
            hidden,
        }
    }

    fn characters_before(&self, text: &str, offset: usize) -> usize {
        let block = offset / BLOCK_BYTES;
        let rest = text.as_bytes().get(block * BLOCK_BYTES..offset);
        self.characters.get(block).unwrap_or(&0) + rest.map_or(0, count_characters)
    }

    /// The position of the byte at `offset`, which may be one past the end.
    pub fn position(&self, text: &str, offset: usize) -> Position {
        let line = self.starts.partition_point(|&start| start <= offset).max(1);
        let start = self.starts[line - 1];
        let from = if line == 1 {
            self.hidden.min(offset)
        } else {
            start
        };
        let column = 1 + match text.get(from..offset) {
            Some(before) if before.len() > BLOCK_BYTES => {
                self.characters_before(text, offset) - self.characters_before(text, from)
            }
            Some(before) => before.chars().count(),
            None => 0,
        };
        Position { line, column }
    }

    /// The offset at which the line holding `offset` starts.
    pub fn line_start(&self, offset: usize) -> usize {
        let line = self.starts.partition_point(|&start| start <= offset).max(1);
        let start = self.starts[line - 1];
        if line == 1 {
            self.hidden.min(offset)
        } else {
            start
        }
    }

    /// The offset just after the line break that ends the line containing `offset`.
    pub fn line_end(&self, text: &str, offset: usize) -> usize {
        let line = self.starts.partition_point(|&start| start <= offset).max(1);
        self.starts.get(line).copied().unwrap_or(text.len())
    }
}

/// Counts the bytes that start a character in UTF-8.
fn count_characters(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte & 0xc0 != 0x80).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_right_in_a_long_line() {
        let text = format!("ä\n{}", "€a".repeat(2000));
        let index = LineIndex::new(&text);
        for (column, (offset, _)) in (1..).zip(text.char_indices().skip(2)) {
            assert_eq!(index.position(&text, offset), Position { line: 2, column });
        }
    }

    #[test]
    fn columns_count_characters_and_skip_the_byte_order_mark() {
        let text = "\u{feff}ä: b\r\nc: d\n";
        let index = LineIndex::new(text);
        let at = |needle: &str| index.position(text, text.find(needle).unwrap()).to_string();
        assert_eq!(at("ä"), "1:1");
        assert_eq!(at("b"), "1:4");
        assert_eq!(at("d"), "2:4");
        assert_eq!(index.position(text, text.len()).to_string(), "3:1");
        assert_eq!(
            &text[index.line_start(12)..index.line_end(text, 12)],
            "c: d\n"
        );
    }
}
