//! Prints the findings of every checker in one form.

use etcdha_model::{Explanation, Finding, Severity, counted};

use super::page::Page;
use super::style::{Style, sanitize};

impl Page {
    /// Adds a finding: a line with its place, severity and rule, and below it the message, the
    /// detail and the fix. The place is missing if all findings of a checker have the same.
    ///
    /// Nothing is wrapped, because a fix is often a command to copy.
    pub fn finding<R: Copy + Into<Explanation>, L>(
        &mut self,
        found: &Finding<R, L>,
        place: Option<&str>,
        detail: Option<&str>,
    ) {
        let place = place.map_or(String::new(), |place| Style::Strong.paint(place) + "  ");
        let severity = Style::from(found.severity).paint(found.severity.as_str());
        let Explanation { id, name, .. } = found.rule.into();
        self.line(format!(
            "{place}{severity}  {id} {}",
            name.unwrap_or_default()
        ));
        self.line(format!("    {}", sanitize(&found.message)));
        if let Some(detail) = detail {
            self.line(format!("    {}", sanitize(detail)));
        }
        if !found.fix.is_empty() {
            let label = Style::Good.paint("fix:");
            self.line(format!("    {label} {}", sanitize(&found.fix)));
        }
    }
}

/// Returns a text such as `2 errors, 1 warning`.
pub fn errors_and_warnings<R, L>(findings: &[Finding<R, L>]) -> String {
    let errors = counted(Severity::Error.count_in(findings), "error");
    let warnings = counted(Severity::Warning.count_in(findings), "warning");
    format!("{errors}, {warnings}")
}

#[cfg(test)]
mod tests {
    use etcdha_model::host::Rule;

    use super::*;
    use crate::cli::output::strip_marks;

    #[test]
    fn a_finding_has_only_the_parts_that_it_was_given_and_they_are_cleaned() {
        let mut found = Finding {
            rule: Rule::SwapOn,
            severity: Severity::Error,
            location: (),
            message: "one\nline".to_owned(),
            fix: "swapoff\t-a".to_owned(),
        };
        let mut page = Page::new(false, true);
        page.finding(&found, Some("m1"), Some("and\rmore"));
        found.fix.clear();
        page.finding(&found, None, None);
        let expected = [
            "m1  error  N002 swap-on",
            r"    one\nline",
            r"    and\rmore",
            r"    fix: swapoff\t-a",
            "error  N002 swap-on",
            r"    one\nline",
        ];
        assert_eq!(
            Vec::from_iter(strip_marks(&page.into_text()).lines()),
            expected
        );
    }
}
