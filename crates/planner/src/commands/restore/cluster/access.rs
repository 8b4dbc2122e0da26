//! Checks that etcdha will be let in: by the members that run now, and by the restored ones.
//!
//! A restore is verified by asking its members. If they reject the client, it is rolled back after
//! the cluster's clients have already seen the snapshot's data.

use std::collections::BTreeSet;

use etcdha_inventory::restoring::Restoring;
use etcdha_model::etcd::Rejection;
use etcdha_model::{Refusal, RefusalId};

use super::ClusterRestore;
use crate::guards::health::rejected_by;

/// Refuses if a running member rejects this client, so that it is unknown what would be lost. A
/// majority that answers with other errors may have a quorum, too.
pub(super) fn ensure_members_can_be_asked(
    request: &ClusterRestore,
    observed: &Restoring,
) -> Result<(), Refusal> {
    for member in &observed.unreadable {
        if let Some(rejection) = member.rejection {
            let refusal = rejected_by(member.name.as_str(), rejection, &member.error);
            return Err(
                refusal.or_else("to replace the data without asking, stop every member first")
            );
        }
    }
    let is_majority = observed.unreadable.len() > request.spec.etcd_members().count() / 2;
    if let Some(member) = observed.unreadable.first()
        && is_majority
        && !request.replace_running
    {
        let what = format!(
            "{} runs, but does not tell its state: {}",
            member.name, member.error
        );
        let fix = "try a longer --timeout; to replace the cluster anyway: --replace-running";
        return Err(Refusal::new(RefusalId::QuorumUnknown, what, fix));
    }
    Ok(())
}

/// Refuses if the snapshot has authentication switched on, and does not know this client's user.
/// `users` is `None` if it is switched off.
pub(super) fn ensure_snapshot_knows_user(
    users: Option<&BTreeSet<String>>,
    user: Option<&str>,
) -> Result<(), Refusal> {
    let Some(users) = users else {
        return Ok(());
    };
    let problem = match user {
        Some(user) if users.contains(user) => return Ok(()),
        Some(user) => format!("it has no user {user}"),
        None => "no user was named".to_owned(),
    };
    let what = format!(
        "etcd's authentication is on in the snapshot, and {problem}: the restored members could \
         not be verified"
    );
    Err(Refusal::new(
        RefusalId::UserNeeded,
        what,
        Rejection::NoUser.fix(),
    ))
}
