//! Adds the hosts that `member add NAME=ADDRESS` names to the cluster file.

use std::path::Path;

use etcdha_host::{files, stat};
use etcdha_manifest::member_lists::with_new_member;
use etcdha_model::{ClusterSpec, FileText, MemberSpec, RefusalId};
use etcdha_planner::commands::issue::local_step;
use etcdha_steps::{Action, FileExpectation, Plan, WriteFile};

use crate::config::writable::ensure_writable;
use crate::{ObserveError, Refusal};

/// Plans the edit of the file at `path`, which keeps all that it has.
pub(super) fn plan(path: &Path, members: &[MemberSpec]) -> Result<Plan, ObserveError> {
    let before = FileText::from(files::read(path)?);
    let names = Vec::from_iter(members.iter().map(|it| it.name.as_str())).join(", ");
    let text = edited(&before, members).ok_or_else(|| {
        let what = format!("{names} can't be added to {}", path.display());
        let fix = "add each under members: with its name, address and ssh:, then name it alone";
        Refusal::new(RefusalId::UpdateByHand, what, fix)
    })?;
    ensure_writable(path)?;
    let write = WriteFile {
        what: format!("{names} to the cluster file"),
        path: path.to_owned(),
        mode: stat::require(path)?.mode,
        contents: before.edited(&text),
        expect: FileExpectation::of_text(&before),
        starts: None,
    };
    Ok(Plan {
        headline: format!("declare {names}"),
        steps: vec![local_step(Action::WriteFile(write))],
        ..Plan::default()
    })
}

/// Returns `None` unless the result says exactly what it should.
fn edited(text: &str, members: &[MemberSpec]) -> Option<String> {
    let mut wanted = ClusterSpec::parse(text).ok()?.spec;
    let mut text = text.to_owned();
    for member in members {
        text = with_new_member(&text, member)?;
        wanted.members.push(member.clone());
    }
    (ClusterSpec::parse(&text).ok()?.spec == wanted).then_some(text)
}
