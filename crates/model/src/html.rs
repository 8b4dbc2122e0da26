//! A minimal HTML builder.
//!
//! Invariant: only string literals become markup; all external text is escaped.

use std::fmt::{Display, Write as _};

/// The HTML built so far.
#[derive(Debug, Default)]
pub struct Html(String);

impl Html {
    /// Appends markup, unescaped.
    pub fn raw(&mut self, markup: &'static str) -> &mut Self {
        self.0.push_str(markup);
        self
    }

    /// Appends escaped text, which is also safe in a quoted attribute.
    pub fn text(&mut self, text: impl Display) -> &mut Self {
        // Writing to a string does not fail.
        let _ = write!(Escaping(&mut self.0), "{text}");
        self
    }

    /// Appends escaped text between two pieces of markup.
    pub fn element(
        &mut self,
        begin: &'static str,
        text: impl Display,
        end: &'static str,
    ) -> &mut Self {
        self.raw(begin).text(text).raw(end)
    }

    /// Returns the HTML.
    pub fn finish(self) -> String {
        self.0
    }
}

struct Escaping<'a>(&'a mut String);

impl std::fmt::Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        for letter in text.chars() {
            match letter {
                '&' => self.0.push_str("&amp;"),
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                '"' => self.0.push_str("&quot;"),
                '\'' => self.0.push_str("&#39;"),
                // Control characters could disguise the text.
                letter if letter.is_control() => self.0.push('\u{fffd}'),
                letter => self.0.push(letter),
            }
        }
        Ok(())
    }
}
