//! What the id of a rule, a finding or a refusal means.
//!
//! `etcdha help ID` and the tables of the reference are made from the same values, so they agree.

/// The meaning of one id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    pub id: &'static str,
    /// The name in kebab case, if the id is a code such as `M012`.
    pub name: Option<&'static str>,
    /// Each text with its heading. A text may have Markdown links, relative to `docs/reference`.
    pub texts: Vec<(&'static str, &'static str)>,
}

impl Explanation {
    /// True if `word` is the id or the name, in any case.
    pub fn is_called(&self, word: &str) -> bool {
        let mut names = self.name.into_iter().chain([self.id]);
        names.any(|name| name.eq_ignore_ascii_case(word))
    }

    /// Returns the name and the texts, each with its heading.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let name = self.name.map(|name| ("Name", name));
        name.into_iter().chain(self.texts.iter().copied())
    }
}

/// Renders a Markdown table with a row for each id. All of them must have the same headings.
pub fn reference_table(rows: &[Explanation]) -> String {
    let Some(first) = rows.first() else {
        return String::new();
    };
    let headings = Vec::from_iter(first.fields().map(|(heading, _)| heading));
    let mut table = format!("| Id | {} |\n", headings.join(" | "));
    table += &format!("|---|{}\n", "---|".repeat(headings.len()));
    for row in rows {
        // An id that consists of words would otherwise read as part of the text.
        let quote = if row.name.is_some() { "" } else { "`" };
        let cells = Vec::from_iter(row.fields().map(|(_, text)| text.replace('|', "\\|")));
        table += &format!("| {quote}{}{quote} | {} |\n", row.id, cells.join(" | "));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_in_a_text_does_not_end_its_cell() {
        let row = Explanation {
            id: "no-quorum",
            name: None,
            texts: vec![("Fix", "a | b")],
        };
        assert_eq!(
            reference_table(&[row]),
            "| Id | Fix |\n|---|---|\n| `no-quorum` | a \\| b |\n"
        );
    }
}
