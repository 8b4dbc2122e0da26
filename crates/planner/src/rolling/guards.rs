//! Decides whether a member may have its turn.

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR, Releases};
use etcdha_manifest::bootstrap::FORCE_FLAG;
use etcdha_model::etcd::MemberView;
use etcdha_model::{NodeName, Refusal, RefusalId, advice};
use etcdha_steps::Plan;

use super::{ApiPause, Restart, Rolling};
use crate::guards::agreement::{describe_dissent, flaw_refusal};
use crate::guards::health::at_risk_refusal;
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::guards::releases::ensure_same_release_starts;
use crate::request::{Query, Request, abandon_first};

/// With fewer voters than this, the others are no majority while one has its turn.
pub(crate) const VOTERS_FOR_A_TURN: usize = 3;

/// The note of a plan whose pause the operator has yet to accept.
const UNAVOIDABLE_PAUSE: &str = "A single member or apiserver can't avoid a pause. To accept it \
                                 together with --yes, add --allow-quorum-risk.";

/// True if the question about this plan has to name a pause.
pub fn needs_consent_to_pause(plan: &Plan) -> bool {
    plan.notes.iter().any(|note| note == UNAVOIDABLE_PAUSE)
}

impl Rolling<'_> {
    /// Refuses a restart if it is not certain that the same member comes back.
    pub(super) fn ensure_restart_is_safe(&self, restart: &Restart<'_>) -> Result<(), Refusal> {
        ensure_one_manifest(restart.name, restart.setup)?;
        if restart.new_release.is_none() {
            ensure_same_release_starts(restart.name, &self.releases_of(restart.name))?;
        }
        // The operator's consent counts only where the flag can't take effect, unless a rollback
        // starts the old files.
        let removes_flag = restart.flags.get(FORCE_FLAG) == Some(&None);
        let is_alone = self.situation.view.members.len() == 1;
        if self.policy.accepts_force_flag && (removes_flag || is_alone) {
            return Ok(());
        }
        ensure_restart_keeps_members(restart.name, restart.setup, &restart.flags)
    }

    pub(super) fn releases_of(&self, node: &NodeName) -> Releases {
        self.situation
            .surroundings
            .releases
            .get(node)
            .cloned()
            .unwrap_or_default()
    }

    /// Refuses a turn if the other members can't be relied on to keep the quorum.
    pub(super) fn ensure_can_spare(
        &mut self,
        name: &NodeName,
        member: &MemberView,
    ) -> Result<(), Refusal> {
        let mut members = self.situation.view.members.iter();
        if let Some(refusal) = members.find_map(flaw_refusal) {
            return Err(refusal);
        }
        self.ensure_no_learner()?;
        self.ensure_others_work(member)?;
        self.ensure_other_lists_can_spare(name, member)?;
        if self.quorum.voters < VOTERS_FOR_A_TURN {
            return self.accept_pause(
                "writes pause during each turn, because fewer than three members vote",
                self.quorum.voters == 1,
            );
        }
        // The turn of a member that is down already takes nothing away.
        if !self.down.is_empty() {
            return Ok(());
        }
        let Some(risk) = self.risk_without(name, member) else {
            return Ok(());
        };
        if !self.policy.allow_quorum_risk {
            return Err(risk);
        }
        self.note(format!("Accepted risk: {}.", risk.what));
        Ok(())
    }

    /// A member's own list does not count for its own turn, during which it serves nobody.
    fn ensure_other_lists_can_spare(
        &mut self,
        name: &NodeName,
        member: &MemberView,
    ) -> Result<(), Refusal> {
        let view = self.situation.view;
        let absent = member.info.id;
        // No other member is down, as the previous guard has made sure.
        let works = |id| id != absent && view.member(id).is_some();
        let dissenter = self.lists.iter().find_map(|voters| {
            let holder = voters.according_to.filter(|holder| *holder != absent)?;
            view.member(holder)
                .filter(|_| voters.status(works).fault_tolerance().is_none())
        });
        let Some(dissenter) = dissenter.filter(|_| self.down.is_empty()) else {
            return Ok(());
        };
        let what = format!(
            "{}. That list has no quorum without {name}",
            describe_dissent(view, dissenter)
        );
        if !self.policy.allow_quorum_risk {
            let fix = advice!(
                "end the disagreement first: {} names the cause and the command",
                Query::Status
            );
            return Err(Refusal::new(RefusalId::QuorumAtRisk, what, fix));
        }
        self.note(format!("Accepted risk: {what}."));
        Ok(())
    }

    fn ensure_no_learner(&self) -> Result<(), Refusal> {
        let Some(learner) = self.situation.view.learners().next() else {
            return Ok(());
        };
        let name = learner.info.display_name();
        Err(Refusal::new(
            RefusalId::LearnerLimit,
            format!("{name} is a learner"),
            advice!(
                "finish or remove it first: {}, or {}",
                Request::promote(&name),
                Request::remove(&name)
            ),
        ))
    }

    fn ensure_others_work(&self, member: &MemberView) -> Result<(), Refusal> {
        let situation = &self.situation;
        let mut down = self.down.iter();
        let Some(other) = down.find(|other| other.info.id != member.info.id) else {
            return Ok(());
        };
        let mut diagnoses = situation.diagnoses.iter();
        if let Some((_, diagnosis)) = diagnoses.find(|(id, _)| *id == other.info.id) {
            return Err(diagnosis.clone());
        }
        let mut declared = situation.spec.etcd_members();
        let name = match declared.find(|node| is_listed_as(situation.spec, node, other)) {
            Some(node) => node.name.to_string(),
            None => other.info.display_name(),
        };
        Err(member_unhealthy(&name, other, situation.is_continued))
    }

    /// Returns what could go wrong while all other members work, and this one has its turn.
    fn risk_without(&self, name: &NodeName, member: &MemberView) -> Option<Refusal> {
        let others = self.quorum.voters - 1;
        let at_risk = self.at_risk.iter().filter(|id| **id != member.info.id);
        let reliable = others - at_risk.count();
        let needed = self.quorum.quorum().needed();
        let wanted = needed + usize::from(self.policy.needs_spare_member);
        if reliable >= wanted {
            return None;
        }
        if reliable < needed || others >= wanted {
            let kubernetes = &self.situation.surroundings.kubernetes;
            return Some(at_risk_refusal(kubernetes, name.as_str()));
        }
        Some(Refusal::new(
            RefusalId::QuorumAtRisk,
            format!("if another member fails while {name} restarts, writes stop until one is back"),
            "accept that for the duration of a restart with --allow-quorum-risk, or grow to five \
             members first",
        ))
    }

    pub(super) fn accept_api_pause(&mut self, name: &NodeName) -> Result<(), Refusal> {
        let what =
            format!("the API pauses during the turn of {name}, which has the only ready apiserver");
        // The cluster file may already list masters that have yet to join.
        let is_single =
            self.quorum.voters == 1 || self.situation.spec.control_planes().count() == 1;
        match self.policy.api_pause {
            ApiPause::Refuse => self.accept_pause(&what, is_single)?,
            ApiPause::Announce => self.note(format!("Note that {what}.")),
            ApiPause::LeaveToCaller => {}
        }
        Ok(())
    }

    /// Refuses downtime unless the operator has allowed it, NOSPACE already blocks writes, or it is
    /// unavoidable and the operator will be asked.
    fn accept_pause(&mut self, what: &str, is_unavoidable: bool) -> Result<(), Refusal> {
        let is_accepted = self.policy.allow_quorum_risk || self.situation.is_full;
        let is_asked = is_unavoidable && self.policy.is_reviewed;
        if !is_accepted && !is_asked {
            let fix = "accept that with --allow-quorum-risk";
            return Err(Refusal::new(RefusalId::QuorumAtRisk, what, fix));
        }
        self.note(format!("Note that {what}."));
        if !is_accepted {
            self.note(UNAVOIDABLE_PAUSE);
        }
        Ok(())
    }
}

/// The kubelet would not necessarily start the manifest that etcdha edits.
pub(crate) fn ensure_one_manifest(name: &NodeName, setup: &EtcdSetup) -> Result<(), Refusal> {
    let Some(copy) = setup.copies.first() else {
        return Ok(());
    };
    let copy = copy.display();
    let what = format!(
        "{name} has more than one manifest for its etcd: {} and {copy}",
        setup.path.display()
    );
    let fix = advice!(
        "on {name}, move {copy} out of {MANIFEST_DIR}. The kubelet then restarts that etcd, so \
         wait until {} is healthy",
        Query::Status
    );
    Err(Refusal::new(RefusalId::EtcdManifestAmbiguous, what, fix))
}

/// Returns the refusal for a member that is down for a reason that is not known yet.
pub fn member_unhealthy(name: &str, member: &MemberView, is_continued: bool) -> Refusal {
    let problem = member.problem().unwrap_or_default();
    let fix = advice!(
        "repair it first: {} looks for the cause",
        abandon_first(is_continued, Query::Status.into())
    );
    let what = format!("{name} is not healthy: {problem}");
    Refusal::new(RefusalId::MemberUnhealthy, what, fix)
}
