//! Checks that etcdha will be let in: by the members that run now, and by the restored ones.
//!
//! A restore is verified by asking its members. If they reject the client, it is rolled back after
//! the cluster's clients have already seen the snapshot's data.

use std::collections::BTreeSet;

use etcdha_clients::etcd::{ClusterAccess, Rejection};
use etcdha_model::RefusalId;
use etcdha_pki::Name;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::guards::health::rejected_by;

use super::ClusterRestoreRequest;
use super::observed::Observed;
use crate::Refusal;

/// Returns the user that etcd takes this client for: the named one, or else the common name of the
/// client certificate.
pub(super) fn user_of(access: &ClusterAccess) -> Option<String> {
    if let Some(credentials) = &access.credentials {
        return Some(credentials.user.clone());
    }
    let (certificate, _) = access.tls.as_ref()?.identity.as_ref()?;
    let subject = first_certificate(certificate).ok()?.subject;
    Name::from_der(&subject.der).ok()?.common_name()
}

/// Refuses if a running member rejects this client, so that it is unknown what would be lost. A
/// majority that answers with other errors may have a quorum, too.
pub(super) fn ensure_members_can_be_asked(
    request: &ClusterRestoreRequest,
    observed: &Observed,
) -> Result<(), Refusal> {
    for member in &observed.unreadable {
        if let Some(rejection) = member.rejection {
            let mut refusal = rejected_by(member.name.as_str(), rejection, &member.error);
            refusal.fix += "; to replace the data without asking, stop every member first";
            return Err(refusal);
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
