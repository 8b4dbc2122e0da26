//! Writes the entries of hosts into the cluster file.

use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_model::{FileText, MemberSpec, RefusalId};
use etcdha_planner::commands::ending::entries::{describe, with_entries};
use etcdha_planner::commands::issue::local_step;
use etcdha_steps::{Action, FileExpectation, Plan, WriteFile};

use crate::config::writable::ensure_writable;
use crate::{ObserveError, Refusal};

/// Plans the edit of the file at `path`, which keeps all that it has.
pub(crate) fn plan(path: &Path, entries: &[MemberSpec]) -> Result<Plan, ObserveError> {
    Ok(Plan {
        headline: format!("declare {}", describe(entries)),
        steps: vec![local_step(Action::WriteFile(edit(path, None, entries)?))],
        ..Plan::default()
    })
}

/// Returns that edit, together with an `earlier` one of the same step.
pub(crate) fn edit(
    path: &Path,
    earlier: Option<WriteFile>,
    entries: &[MemberSpec],
) -> Result<WriteFile, ObserveError> {
    let (found, names) = (FileText::from(files::read(path)?), describe(entries));
    let (before, what) = match earlier {
        Some(earlier) => (earlier.contents, format!("{names} and {}", earlier.what)),
        None => (found.clone(), format!("{names} to the cluster file")),
    };
    let text = with_entries(&before, entries).ok_or_else(|| {
        let what = format!("{names} can't be written to {}", path.display());
        let fix =
            "edit the entries under members: yourself, then name each host without its address";
        Refusal::new(RefusalId::UpdateByHand, what, fix)
    })?;
    ensure_writable(path)?;
    Ok(WriteFile {
        what,
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents: before.edited(&text),
        expect: FileExpectation::of_text(&found),
        starts: None,
    })
}
