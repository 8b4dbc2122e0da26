//! Makes the advice of findings work from the state that the cluster is in.
//!
//! The guards of the advised command are tried on the same inventory. So the advice names the flag
//! that this cluster needs, or says what has to come first.

use etcdha_inventory::Inventory;
use etcdha_model::RefusalId;

use crate::commands::try_guards;
use crate::findings::{Finding, Fix};
use crate::{Options, Request};

pub(super) fn adapt(findings: &mut [Finding], inventory: &Inventory) {
    // Without a cluster file it is unknown on which cluster file the command would be run.
    if inventory.declared.is_none() {
        return;
    }
    for fix in findings
        .iter_mut()
        .filter_map(|finding| finding.fix.as_mut())
    {
        adapt_fix(fix, inventory);
    }
}

fn adapt_fix(fix: &mut Fix, inventory: &Inventory) {
    let Some(command) = &mut fix.command else {
        return;
    };
    let refusal_with = |allow_quorum_risk| {
        let options = Options {
            allow_quorum_risk,
            ..Options::default()
        };
        try_guards(&command.request, &options, inventory)
            .err()
            .map(|refusal| refusal.id)
    };
    let mut conditions = Vec::from_iter(fix.condition.as_deref());
    let mut refusal = refusal_with(false);
    // A removal lowers the tolerance for good, so its risk is not advised.
    let only_pauses = !matches!(
        command.request,
        Request::Remove(_) | Request::Replace { .. }
    );
    if refusal == Some(RefusalId::QuorumAtRisk) && only_pauses {
        refusal = refusal_with(true);
        command.allow_quorum_risk = true;
        conditions.push("when clients can bear a short pause");
    }
    conditions.extend(refusal.map(precondition));
    fix.condition = (!conditions.is_empty()).then(|| conditions.join(", and "));
}

fn precondition(refusal: RefusalId) -> &'static str {
    match refusal {
        RefusalId::MemberUnhealthy
        | RefusalId::NoQuorum
        | RefusalId::LearnerLimit
        | RefusalId::AlarmRaised => "once all members are healthy and vote",
        RefusalId::QuorumAtRisk => "once the cluster can spare it",
        RefusalId::TwoVoters => "once the cluster file names a third member",
        RefusalId::VersionMismatch | RefusalId::PromotionsForgotten => {
            "once etcd.version in the cluster file is the release that runs"
        }
        RefusalId::NodeAboutToFail => "once the other masters are ready and not cordoned",
        RefusalId::DefragUnsafe => "once the members run a late release of 3.5",
        RefusalId::DiskSpace => "once each member has room for a copy of its database",
        RefusalId::UnknownMember => "once the cluster file names all members",
        _ => "once the other findings are dealt with",
    }
}
