//! Finds where the members disagree about who belongs and who votes, and says how to end that.

use etcdha_model::etcd::{ClusterView, EntryFlaw, MemberView};
use etcdha_model::{ClusterSpec, NodeName};

use super::release_notes::change_of_release;
use super::status::MemberRow;
use crate::findings::{Finding, FindingId, Fix};
use crate::guards::agreement::{describe_dissent, describe_flaw};
use crate::request::RemoveRequest;
use crate::{PromoteRequest, Request};

/// Returns the problems. `rows` has one row for each member of `view`.
pub(super) fn problems(
    spec: Option<&ClusterSpec>,
    view: &ClusterView,
    rows: &[MemberRow],
) -> Vec<Finding> {
    let mut problems = Vec::new();
    for (member, row) in view.members.iter().zip(rows) {
        let name = row.name_in_commands();
        if member.disagrees() {
            let mut message = describe_dissent(view, member);
            if reads_database(member) {
                message += ". From 3.6 on, etcd believes the list in its database, which earlier \
                            releases did not keep right";
            }
            problems.push(Finding {
                fix: Some(end_dissent(spec, view, name)),
                ..Finding::new(FindingId::MembersDisagree, message).on(name)
            });
        }
        let Some((flaw, message)) = member.evidence.flaw.zip(describe_flaw(member)) else {
            continue;
        };
        let (id, request) = match flaw {
            EntryFlaw::ReplacedBy(_) | EntryFlaw::UnknownToRaft => {
                (FindingId::LeftoverEntry, removal(name))
            }
            EntryFlaw::HasNoVote => (FindingId::VoteDiffers, replacement(name)),
            EntryFlaw::HasVote => {
                // It votes already, so the promotion only corrects the list.
                let promotion = PromoteRequest {
                    allow_two: view.quorum().voters == 1,
                    ..PromoteRequest::new(name)
                };
                (FindingId::VoteDiffers, Request::Promote(promotion))
            }
        };
        problems.push(Finding::new(id, message).on(name).with_request(request));
    }
    problems
}

fn reads_database(member: &MemberView) -> bool {
    member
        .release()
        .is_some_and(|release| release.at_least(3, 6, 0))
}

/// While some members still run 3.5, all databases have the same fault, so new data would not help.
fn end_dissent(spec: Option<&ClusterSpec>, view: &ClusterView, name: &str) -> Fix {
    let (dissenting, agreeing): (Vec<_>, Vec<_>) =
        view.members.iter().partition(|member| member.disagrees());
    let older = agreeing
        .into_iter()
        .filter(|member| !reads_database(member));
    match older.filter_map(MemberView::release).max() {
        Some(release) if dissenting.iter().all(|member| reads_database(member)) => {
            change_of_release(spec, release, true, name)
        }
        _ if dissenting.len() == 1 => Fix::request(replacement(name)),
        // Nobody can join until the last of them has left.
        _ => Fix::request(removal(name)).then("add it again when all members agree"),
    }
}

fn removal(name: &str) -> Request {
    Request::Remove(RemoveRequest::new(name))
}

fn replacement(name: &str) -> Request {
    name.parse::<NodeName>().map_or_else(
        |_| removal(name),
        |node| Request::Replace {
            old: node.clone(),
            new: node,
        },
    )
}
