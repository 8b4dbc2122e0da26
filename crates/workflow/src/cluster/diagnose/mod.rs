//! Finds out on a member's host why it does not answer.
//!
//! Invariant: a cause is named only if the host shows it. A host that can't be read has no diagnosis.

mod evaluate;
mod observe;

use std::fmt;

use etcdha_clients::etcd::{ClusterError, Rejection};
use etcdha_host::parallel_map;
use etcdha_model::{MemberSpec, NodeName};
use evaluate::{RUNS_IN_SILENCE, Remedy, evaluate};
use jiff::Timestamp;

use crate::findings::{Danger, Finding, FindingId};
use crate::{Cluster, node};

/// Why a member does not answer, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    pub node: NodeName,
    /// What its host shows.
    pub cause: String,
    /// What to do; `None` if the cause lies elsewhere.
    pub fix: Option<String>,
}

impl Diagnosis {
    pub(crate) fn finding(&self, danger: Danger) -> Finding {
        let finding = Finding::new(FindingId::MemberFault, self);
        let finding = finding.on(self.node.as_str()).with_danger(danger);
        match &self.fix {
            Some(fix) => finding.with_fix(fix),
            None => finding,
        }
    }

    /// Returns true if this can be said of a member that answers with an error.
    pub(crate) fn may_explain_rejection(&self) -> bool {
        self.cause != RUNS_IN_SILENCE
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node, self.cause)
    }
}

/// The last resort for a cluster without a quorum.
const RECOVER: &str = "if no majority of the members comes back: etcdha cluster recover rescued.db";

/// Looks at the hosts of all members, after `error` has kept the cluster from being observed.
pub fn diagnose_outage(spec: &Cluster, error: &ClusterError, now: Timestamp) -> Vec<Diagnosis> {
    let rejection = error.rejection();
    if rejection.is_some_and(Rejection::is_about_user) {
        return Vec::new();
    }
    let mut found = diagnose(spec, spec.etcd_members(), false, now);
    if rejection.is_some() {
        // The members that reject this client may well have a quorum.
        found.retain(Diagnosis::may_explain_rejection);
        for diagnosis in &mut found {
            diagnosis.fix.take_if(|fix| fix == RECOVER);
        }
    }
    found
}

/// Returns true if every member's host is known to have neither its data nor the files that start it.
pub(crate) fn are_all_bare(spec: &Cluster, now: Timestamp) -> bool {
    let are_bare = parallel_map(spec.etcd_members(), |member| {
        node::identity::ensure(spec, [member]).is_ok()
            && observe::observe(spec, member, now)
                .is_ok_and(|facts| !facts.is_set_up && !facts.has_data)
    });
    are_bare.into_iter().all(|is_bare| is_bare)
}

/// Looks at the hosts of members that do not answer. `has_quorum` is about the rest of the cluster.
pub fn diagnose<'m>(
    spec: &Cluster,
    members: impl IntoIterator<Item = &'m MemberSpec>,
    has_quorum: bool,
    now: Timestamp,
) -> Vec<Diagnosis> {
    let found = parallel_map(members, |member| {
        node::identity::ensure(spec, [member]).ok()?;
        let facts = observe::observe(spec, member, now).ok()?;
        // Without a member list, a host with neither files nor data may be a spare one.
        let is_member = has_quorum || facts.is_set_up || facts.has_data;
        let (cause, remedy) = evaluate(member, &facts).filter(|_| is_member)?;
        Some((member.name.clone(), cause, remedy))
    });
    // Other members may only have to be started, and then nothing needs to be recovered.
    let is_last_resort = !has_quorum
        && found
            .iter()
            .flatten()
            .all(|it| !matches!(it.2, Remedy::Run(_)));
    let found = found.into_iter().flatten().map(|(node, cause, remedy)| {
        let fix = match remedy {
            Remedy::Run(fix) => Some(fix),
            Remedy::Rebuild if has_quorum => Some(format!("etcdha member replace {node}")),
            Remedy::Rebuild => is_last_resort.then(|| RECOVER.to_owned()),
            Remedy::Unknown => None,
        };
        Diagnosis { node, cause, fix }
    });
    found.collect()
}
