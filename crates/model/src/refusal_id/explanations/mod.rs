//! What each refusal means, for `etcdha help ID` and `docs/reference/refusals.md`.
//!
//! A refusal is explained once, in the section of the command that gives it most often. The texts
//! are Markdown, with links relative to `docs/reference`.

mod apiservers;
mod apply;
mod backups;
mod certificates;
mod changes;
mod frontend;
mod members;
mod nodes;

use super::RefusalId;
use crate::{Explanation, reference_table};

const OPENING: &str = "\
# Refusals

A refusal means that etcdha checked first and decided not to act. Nothing was changed, and the exit
code is 3. The message shows the id in brackets after `refused`. Search this page for that id, or
run `etcdha help ID`.

`apply`, `member replace` and `member remove` check all their phases before the first change. If
the cluster changes meanwhile, so that a later phase is refused after all, the message lists what is
done already, and the exit code is 4.";

/// The sections, in the order of the page.
const SECTIONS: &[Section] = &[
    changes::HOSTS,
    changes::CHANGES,
    apply::APPLY,
    members::ADD,
    members::OTHER_CHANGES,
    members::MAINTENANCE,
    backups::RECOVER,
    nodes::BUNDLE,
    changes::FILES,
    apiservers::CONFIG_UPLOAD,
    certificates::CERTS,
    changes::UNDO,
    backups::SAVE,
    backups::SNAPSHOT_RESTORE,
    backups::RESTORE,
    backups::DRILL,
    apiservers::REPOINT,
    nodes::JOIN,
    nodes::PREPARE,
    nodes::PACKAGES,
    frontend::ONCE,
    frontend::INSTALL,
    frontend::DRAIN,
    frontend::RENDER,
];

/// The refusals of a group of commands.
struct Section {
    heading: &'static str,
    /// The text above the table. It may be empty.
    before: &'static str,
    refusals: &'static [Row],
    /// The text below the table. It may be empty.
    after: &'static str,
}

struct Row {
    id: RefusalId,
    found: &'static str,
    why: &'static str,
    fix: &'static str,
}

/// Makes the rows of a section.
macro_rules! explain {
    ($($id:ident found $found:literal why $why:literal fix $fix:literal;)+) => {
        &[$(super::Row { id: crate::RefusalId::$id, found: $found, why: $why, fix: $fix },)+]
    };
}
use explain;

impl Section {
    fn explanations(&self) -> Vec<Explanation> {
        let explain = |row: &Row| Explanation {
            id: row.id.as_str(),
            name: None,
            texts: vec![
                ("What was found", row.found),
                ("Why it matters", row.why),
                ("What to do", row.fix),
            ],
        };
        self.refusals.iter().map(explain).collect()
    }
}

impl RefusalId {
    /// Explains every refusal.
    pub fn explanations() -> Vec<Explanation> {
        SECTIONS.iter().flat_map(Section::explanations).collect()
    }

    /// Renders the Markdown page that lists the refusals.
    pub fn document() -> String {
        let mut page = format!("{OPENING}\n");
        for section in SECTIONS {
            page += &format!("\n## {}\n", section.heading);
            let table = reference_table(&section.explanations());
            for block in [section.before, table.trim_end(), section.after] {
                if !block.is_empty() {
                    page += &format!("\n{block}\n");
                }
            }
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_explained_once() {
        let mut explained = Vec::from_iter(RefusalId::explanations().iter().map(|it| it.id));
        explained.sort_unstable();
        assert_eq!(
            explained,
            Vec::from_iter(RefusalId::ALL.iter().map(|id| id.as_str()))
        );
    }
}
