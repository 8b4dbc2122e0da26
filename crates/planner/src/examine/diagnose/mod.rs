//! Names the reason for which a member does not answer, from what its host shows.
//!
//! Invariant: a cause is named only if the host shows it. A host that can't be read has no diagnosis.

mod evaluate;

use std::fmt;

use etcdha_inventory::Inventory;
use etcdha_model::etcd::Rejection;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};

pub(super) use self::evaluate::SEGMENT_BYTES;
use self::evaluate::{Facts, RUNS_IN_SILENCE, Remedy, evaluate};
use super::advice::for_lost_master;
use crate::Request;
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::loss::diagnosis::{Repair, least_loss};

/// Why a member does not answer, and what to do.
#[derive(Clone, Debug, PartialEq)]
pub struct Diagnosis {
    pub node: NodeName,
    /// What its host shows.
    pub cause: String,
    /// What to do; `None` if the cause lies elsewhere.
    pub fix: Option<Fix>,
}

impl Diagnosis {
    pub fn finding(&self, danger: Danger) -> Finding {
        let finding = Finding::new(FindingId::MemberFault, self);
        Finding {
            fix: self.fix.clone(),
            ..finding.on(self.node.as_str()).with_danger(danger)
        }
    }

    /// Returns true if the member needs another release, and no new data.
    pub(super) fn is_about_release(&self) -> bool {
        let command = self.fix.as_ref().and_then(|fix| fix.command.as_ref());
        command.is_some_and(|command| matches!(command.request, Request::ChangeRelease(_)))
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

/// Returns the repair for a cluster without a quorum in which no member only has to be started.
fn last_resort(inventory: &Inventory) -> Option<Fix> {
    // The members that reject this client may well have a quorum.
    if inventory.etcd_rejection().is_some() {
        return None;
    }
    let repair = match least_loss(inventory) {
        // The log of a member shows that it can't start, and a recovery reads even a damaged disk.
        Ok(Repair::Nothing | Repair::Replace(_) | Repair::Start(_)) | Err(_) => Repair::Recover {
            without: Vec::new(),
        },
        Ok(repair) => repair,
    };
    repair.advice(inventory.declared.as_ref()?)
}

/// Diagnoses all members, if none of them has given a member list.
pub fn diagnose_outage(inventory: &Inventory) -> Vec<Diagnosis> {
    let rejection = inventory.etcd_rejection();
    if rejection.is_some_and(Rejection::is_about_user) {
        return Vec::new();
    }
    let mut found = diagnose(inventory, etcd_members(inventory), false);
    if rejection.is_some() {
        found.retain(Diagnosis::may_explain_rejection);
    }
    found
}

/// Returns true if every member's host is known to have neither its data nor the files that start it.
pub(super) fn are_all_bare(inventory: &Inventory) -> bool {
    etcd_members(inventory).all(|member| {
        inventory.host(&member.name).is_some_and(|host| {
            host.setup.is_absent()
                && host.data.known().is_some_and(|data| !data.has_log)
                && host
                    .trouble
                    .known()
                    .is_none_or(|it| !it.may_have_log_elsewhere)
        })
    })
}

fn etcd_members(inventory: &Inventory) -> impl Iterator<Item = &MemberSpec> {
    inventory
        .declared
        .iter()
        .flat_map(ClusterSpec::etcd_members)
}

/// Diagnoses members that do not answer. `has_quorum` is about the rest of the cluster.
pub(super) fn diagnose<'m>(
    inventory: &Inventory,
    members: impl IntoIterator<Item = &'m MemberSpec>,
    has_quorum: bool,
) -> Vec<Diagnosis> {
    let found = members.into_iter().filter_map(|member| {
        let facts = Facts::of(inventory, member)?;
        // Without a member list, a host with neither files nor data may be a spare one.
        let is_member = has_quorum || facts.is_set_up || facts.has_data;
        let (cause, remedy) = evaluate(member, &facts).filter(|_| is_member)?;
        Some((member.name.clone(), cause, remedy))
    });
    let found: Vec<_> = found.collect();
    // Other members may only have to be started, and then nothing needs to be recovered.
    let has_remedy = found
        .iter()
        .any(|(.., remedy)| matches!(remedy, Remedy::Run(_)));
    let is_last_resort = !has_quorum && !has_remedy;
    let found = found.into_iter().map(|(node, cause, remedy)| {
        let fix = match remedy {
            Remedy::Run(fix) => Some(*fix),
            Remedy::Rebuild if has_quorum => for_lost_master(inventory, &node).or_else(|| {
                Some(Fix::request(Request::Replace {
                    old: node.clone(),
                    new: node.clone(),
                }))
            }),
            Remedy::Rebuild => last_resort(inventory).filter(|_| is_last_resort),
            Remedy::Unknown => None,
        };
        Diagnosis { node, cause, fix }
    });
    found.collect()
}
