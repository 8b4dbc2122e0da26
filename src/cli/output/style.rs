//! Text styles. Text carries invisible marks that become colours, or are dropped, when it is
//! written. Untrusted text is sanitized, so that a certificate's subject can't control the
//! terminal.
//!
//! Invariant: the text keeps its full meaning without the marks.

use std::borrow::Cow;

use anstyle::AnsiColor;
use etcdha_model::Severity;

/// The meaning of a piece of text, which determines its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Headlines and names to be found at a glance.
    Strong,
    /// Secondary information.
    Quiet,
    /// Things are as they should be.
    Good,
    /// Something needs attention.
    Warn,
    /// Something is wrong.
    Bad,
}

/// Ends a styled span. The marks are the deprecated format characters U+206A to U+206F: they have
/// zero width in every layout, and no use in any text.
const END: char = '\u{206f}';

const STYLES: [(Style, char); 5] = [
    (Style::Strong, '\u{206a}'),
    (Style::Quiet, '\u{206b}'),
    (Style::Good, '\u{206c}'),
    (Style::Warn, '\u{206d}'),
    (Style::Bad, '\u{206e}'),
];

impl From<Severity> for Style {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Error => Self::Bad,
            Severity::Warning => Self::Warn,
            Severity::Info => Self::Quiet,
        }
    }
}

impl Style {
    /// Sanitizes `text` and marks it to be shown in this style.
    pub fn paint(self, text: &str) -> String {
        format!("{}{}{END}", self.mark(), sanitize(text))
    }

    fn mark(self) -> char {
        match self {
            Self::Strong => STYLES[0].1,
            Self::Quiet => STYLES[1].1,
            Self::Good => STYLES[2].1,
            Self::Warn => STYLES[3].1,
            Self::Bad => STYLES[4].1,
        }
    }

    fn of_mark(mark: char) -> Option<Self> {
        STYLES
            .iter()
            .find(|(_, known)| *known == mark)
            .map(|(style, _)| *style)
    }

    fn ansi_style(self) -> anstyle::Style {
        let colour = |colour: AnsiColor| anstyle::Style::new().fg_color(Some(colour.into()));
        match self {
            Self::Strong => anstyle::Style::new().bold(),
            Self::Quiet => anstyle::Style::new().dimmed(),
            Self::Good => colour(AnsiColor::Green),
            Self::Warn => colour(AnsiColor::Yellow),
            Self::Bad => colour(AnsiColor::Red).bold(),
        }
    }
}

fn is_harmful(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{206f}')
}

/// Escapes what could move the cursor, change colours or reorder text: control characters,
/// bidirectional overrides and our own marks.
pub fn sanitize(text: &str) -> Cow<'_, str> {
    if !text.contains(is_harmful) {
        return Cow::Borrowed(text);
    }
    let escape = |c: char| {
        if is_harmful(c) {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    };
    Cow::Owned(text.chars().map(escape).collect())
}

/// Like [`sanitize`], but keeps line breaks and style marks. All human-readable output passes
/// through here last, so that text that was not sanitized earlier can't control the terminal
/// either.
pub(super) fn sanitize_page(text: &str) -> Cow<'_, str> {
    let is_ours = |c: char| c == '\n' || c == END || Style::of_mark(c).is_some();
    if text.chars().all(|c| is_ours(c) || !is_harmful(c)) {
        return Cow::Borrowed(text);
    }
    let mut sanitized = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_harmful(c) && !is_ours(c) {
            sanitized.extend(c.escape_default());
        } else {
            sanitized.push(c);
        }
    }
    Cow::Owned(sanitized)
}

/// Turns marks into ANSI sequences.
pub(super) fn colour_marks(text: &str) -> String {
    let mut coloured = String::with_capacity(text.len() + 64);
    for c in text.chars() {
        if c == END {
            coloured.push_str(&anstyle::Reset.render().to_string());
        } else if let Some(style) = Style::of_mark(c) {
            coloured.push_str(&style.ansi_style().render().to_string());
        } else {
            coloured.push(c);
        }
    }
    coloured
}

/// Removes the marks.
pub(crate) fn strip_marks(text: &str) -> String {
    text.chars()
        .filter(|c| *c != END && Style::of_mark(*c).is_none())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_style_becomes_a_colour_or_nothing() {
        for (style, mark) in STYLES {
            assert_eq!(Style::of_mark(mark), Some(style));
            assert_eq!(style.mark(), mark);
            let painted = style.paint("ok");
            assert_eq!(strip_marks(&painted), "ok");
            assert!(colour_marks(&painted).starts_with("\u{1b}["));
            assert!(colour_marks(&painted).ends_with("ok\u{1b}[0m"));
        }
    }

    #[test]
    fn untrusted_text_cannot_control_the_terminal() {
        assert_eq!(
            sanitize("a\u{1b}[31mb\nc\u{202e}d"),
            "a\\u{1b}[31mb\\nc\\u{202e}d"
        );
        assert_eq!(sanitize("Größe ✓"), "Größe ✓");
        let page = format!("a\u{1b}]0;t\u{7}\n{}\r\n", Style::Good.paint("ok"));
        let expected = format!("a\\u{{1b}}]0;t\\u{{7}}\n{}\\r\n", Style::Good.paint("ok"));
        assert_eq!(sanitize_page(&page), expected);
    }
}
