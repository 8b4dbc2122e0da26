//! What `member remove` refuses, before anything is changed.

use crate::cluster::{Danger, Shift, Standing};
use crate::ops::Refusal;
use crate::ops::member_health::{demand_quorum, no_quorum};

use super::MemberRemoveRequest;
use super::observe::{Host, Observed, known_by_data};

/// Every refusal of this command besides those of `apiserver repoint`; `docs/refusals.md` explains each.
pub const REFUSALS: [&str; 8] = [
    "unknown-member",
    "alarm-raised",
    "no-quorum",
    "last-member",
    "quorum-at-risk",
    "node-about-to-fail",
    "two-clusters",
    "member-differs",
];

/// What the member is called.
pub fn name_of(request: &MemberRemoveRequest, observed: &Observed) -> String {
    match (&observed.node, &observed.listed) {
        (Some(node), _) => node.name.to_string(),
        (None, Some(listed)) => listed.info.display_name(),
        (None, None) => request.who.clone(),
    }
}

pub(super) fn check(request: &MemberRemoveRequest, observed: &Observed) -> Result<(), Refusal> {
    is_known(request, observed)?;
    is_of_this_cluster(request, observed)?;
    is_one_member(request, observed)?;
    // Also where only its host is left to do: a member that is cut off may not know of one that joined since.
    let before = demand_quorum(&observed.view)?;
    let after = standing_after(observed);
    let name = name_of(request, observed);
    let Some(listed) = &observed.listed else {
        return Ok(());
    };
    let shaky = observed.kubernetes.shaky(&request.spec, &observed.view);
    match observed.view.judge(Shift::Leaves, listed, &shaky) {
        Ok(()) => Ok(()),
        Err(Danger::NoQuorum) => Err(no_quorum(before)),
        Err(Danger::LastMember) => {
            let what = format!("{name} is the only voting member: its data is the cluster");
            let fix =
                "save it first (etcdha snapshot save), then take the whole cluster away by hand";
            Err(Refusal::new("last-member", what, fix))
        }
        Err(Danger::NoneMayFail | Danger::AboutToFail) if request.allow_quorum_risk => Ok(()),
        Err(Danger::AboutToFail) => Err(observed.kubernetes.about_to_fail(&name)),
        Err(danger) => Err(at_risk(&name, after, danger)),
    }
}

/// The voting members once it is gone.
pub(super) fn standing_after(observed: &Observed) -> Standing {
    let before = observed.view.standing();
    match &observed.listed {
        Some(member) if !member.info.is_learner => before.without(member.is_healthy()),
        _ => before,
    }
}

fn is_known(request: &MemberRemoveRequest, observed: &Observed) -> Result<(), Refusal> {
    if observed.node.is_some() || observed.listed.is_some() {
        return Ok(());
    }
    let members = observed.view.members.iter();
    let names: Vec<_> = members.map(|member| member.info.display_name()).collect();
    let what = format!(
        "{} is neither a member nor in the cluster file",
        request.who
    );
    let fix = format!("name one of {}", names.join(", "));
    Err(Refusal::new("unknown-member", what, fix))
}

/// What is on the host must not be another cluster's: it would be stopped.
fn is_of_this_cluster(request: &MemberRemoveRequest, observed: &Observed) -> Result<(), Refusal> {
    let Host::Found(host) = &observed.host else {
        return Ok(());
    };
    let living = observed.view.cluster_id;
    match host.data_of {
        Some((_, cluster)) if cluster != living => {
            let name = name_of(request, observed);
            let what =
                format!("{name} holds data of cluster {cluster}, and cluster {living} answers");
            let fix = "correct the address in the cluster file; where that data is only left over, move it away";
            Err(Refusal::new("two-clusters", what, fix))
        }
        _ => Ok(()),
    }
}

/// Address, name and data have to lead to one member: else a living one would be stopped in the place of another.
fn is_one_member(request: &MemberRemoveRequest, observed: &Observed) -> Result<(), Refusal> {
    let Some(node) = &observed.node else {
        return Ok(());
    };
    let by_data = known_by_data(&observed.view, &observed.host);
    let mut members = observed.view.members.iter();
    let by_name = members.find(|member| member.info.name == node.etcd_name());
    let other = match &observed.listed {
        Some(listed) => by_data.filter(|member| member.info.id != listed.info.id),
        None => by_name.cloned(),
    };
    let Some(other) = other else { return Ok(()) };
    let urls: Vec<_> = other
        .info
        .peer_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    let what = format!(
        "{} of the cluster file has {}; its name or its data is that of member {} at {}",
        node.name,
        request.spec.peer_url(node),
        other.info.id,
        urls.join(", ")
    );
    let fix = format!(
        "correct the address in the cluster file, or name the member by its id: etcdha member remove {}",
        other.info.id
    );
    Err(Refusal::new("member-differs", what, fix))
}

fn at_risk(name: &str, after: Standing, danger: Danger) -> Refusal {
    let left = format!(
        "without {name}, {} of {} voting members work and {} are needed",
        after.healthy,
        after.voters,
        after.quorum().needed()
    );
    let (what, fix) = match danger {
        Danger::EndsWrites => (
            format!("{left}: all writes would end"),
            "bring back the members that do not work, or remove one of them first",
        ),
        _ => (
            format!("{left}: the next failure would end all writes"),
            "add another member first (etcdha member add), or --allow-quorum-risk",
        ),
    };
    Refusal::new("quorum-at-risk", what, fix)
}
