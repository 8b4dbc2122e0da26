//! Sets `--initial-cluster-state=existing` on members that would bootstrap a second cluster on an
//! empty disk.
//!
//! A static pod restarts when its manifest changes. So this is done last, one member at a time, and
//! only when three members vote and were just verified, so that the others keep the quorum.

use etcdha_inventory::MemberConfig;
use etcdha_manifest::bootstrap::{Bootstrap, EXISTING, FORCE_FLAG, STATE_FLAG};
use etcdha_model::etcd::ClusterView;
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{Refusal, RefusalId};
use etcdha_steps::{Action, Plan, WaitPublished};

use super::plan::Builder;
use super::preflight::voters_at_end;
use crate::guards::health::at_risk_advice;
use crate::guards::next_start::{FORCE_RULE, bootstrap_warning};
use crate::rolling::{ApiPause, Policy, Restart, Rolling, Situation, Surroundings};
use crate::simulator::members_after;

/// Timeout for a restart, in seconds.
pub(super) const RESTART_TIMEOUT: u64 = 180;

const POSTPONED: &str = "The restart is postponed";

/// Returns why a plan leaves out the restart, although the operator has not asked for that.
pub fn postponed_restart(plan: &Plan) -> Option<&String> {
    plan.notes.iter().find(|note| note.starts_with(POSTPONED))
}

impl<'a> Builder<'a> {
    /// The members that stay, or none if the cluster ends up with a single voter.
    fn staying(&self) -> Vec<&'a MemberConfig> {
        let request = self.request;
        let facts = self.facts;
        let mut configs: Vec<_> = facts.configs.iter().collect();
        configs.retain(|config| {
            let mut leaving = request.spec.leaving_members();
            !leaving.any(|leaving| leaving.name == config.node)
                && request.existing.replaced.as_ref() != Some(&config.node)
                && voters_at_end(request, &facts.view) > 1
        });
        configs
    }

    fn bootstrapping_members(&self) -> Vec<&'a MemberConfig> {
        let mut configs = self.staying();
        configs.retain(|config| config.bootstrap == Bootstrap::Founds);
        configs
    }

    fn may_restart(&self) -> bool {
        !self.request.existing.no_restart && voters_at_end(self.request, &self.facts.view) > 2
    }

    /// Edits the environment files of units. This restarts nothing. It comes first, so that `undo`
    /// does not revert it once another member votes.
    pub(super) fn edit_bootstrapping_units(&mut self) {
        for config in self
            .bootstrapping_members()
            .into_iter()
            .filter(|config| config.pod.is_none())
        {
            if let Ok(file) = &config.join_edit {
                self.push(config.node.as_str(), Action::WriteFile(file.clone()));
            }
        }
    }

    /// Restarts static pods with their edited manifests, and returns the notes on that.
    ///
    /// If a guard refuses the restart, the rest of the command is still worth doing, so the restart
    /// is postponed. It is only refused if there is nothing else to do.
    pub(super) fn restart_bootstrapping_pods(&mut self) -> Result<Vec<String>, Refusal> {
        let Some(surroundings) = &self.facts.surroundings else {
            return Ok(self.bootstrap_notes(false));
        };
        let mut pods = self.bootstrapping_members();
        pods.retain(|config| config.pod.is_some() && config.join_edit.is_ok());
        if pods.is_empty() || !self.may_restart() {
            self.steps.extend(surroundings.leftover_drains());
            return Ok(self.bootstrap_notes(false));
        }
        match self.plan_restarts(&pods, surroundings) {
            Ok(restarts) => {
                self.steps.extend(restarts.steps);
                Ok([self.bootstrap_notes(true), restarts.notes].concat())
            }
            Err(refusal) if !self.steps.is_empty() || self.request.existing.in_apply => {
                tracing::info!(refusal = %refusal.id, "postponing the restart of the members that could bootstrap");
                self.steps.extend(surroundings.leftover_drains());
                let reason = format!("{POSTPONED}: {}.", refusal.what);
                Ok([vec![reason], self.bootstrap_notes(false)].concat())
            }
            Err(refusal) => {
                // This command has no --allow-quorum-risk, because the restart can always wait.
                if refusal.id == RefusalId::NodeAboutToFail {
                    let advice = at_risk_advice(&surroundings.kubernetes);
                    return Err(refusal.with_fix(format!(
                        "{advice}, or postpone the restart with --no-restart"
                    )));
                }
                Err(refusal)
            }
        }
    }

    /// Plans the turns on the cluster as it will be after the additions.
    fn plan_restarts(
        &self,
        pods: &[&MemberConfig],
        surroundings: &Surroundings,
    ) -> Result<Plan, Refusal> {
        let spec = &self.request.spec;
        let view = members_after(spec, &self.facts.view, &self.steps);
        // A new Node is not ready until its network plugin runs, which says nothing about its etcd.
        let mut surroundings = surroundings.clone();
        if let Some(view) = surroundings.kubernetes.known_mut() {
            view.nodes
                .retain(|(_, state)| *state != NodeState::NotReady);
        }
        let ignored = &self.request.existing.ignore_lint;
        let policy = Policy {
            accepts_force_flag: ignored.iter().any(|rule| rule == FORCE_RULE),
            api_pause: ApiPause::LeaveToCaller,
            ..Policy::default()
        };
        let mut rolling = Rolling::new(Situation::new(spec, &view, &surroundings), policy)?;
        if !self.steps.is_empty() {
            rolling.assume_verified();
        }
        for config in pods {
            if let Some(restart) = self.restart_of(config, &view) {
                rolling.restart(restart)?;
            }
        }
        let mut plan = rolling.plan;
        // etcd gives a member its ID when it is added, so a new one can only be named.
        for step in &mut plan.steps {
            if let Action::MoveLeader(transfer) = &mut step.action {
                let current = &self.facts.view;
                let is_voter = |id: &_| current.voters().any(|voter| voter.info.id == *id);
                transfer.to = transfer.to.filter(is_voter);
            }
        }
        Ok(plan)
    }

    fn restart_of<'r>(
        &'r self,
        config: &'r MemberConfig,
        view: &'r ClusterView,
    ) -> Option<Restart<'r>> {
        let listed = view.member(config.id)?;
        let file = config.join_edit.clone().ok()?;
        let wait = WaitPublished {
            id: config.id,
            name: config.node.to_string(),
            client_url: listed.info.client_urls.first()?.clone(),
            gone: None,
            flag: Some(format!("--{STATE_FLAG}={EXISTING}")),
            deadline_seconds: RESTART_TIMEOUT,
        };
        Some(Restart {
            // The edit that sets the state also removes this flag.
            flags: [(FORCE_FLAG.to_owned(), None)].into(),
            proofs: vec![Action::WaitPublished(wait)],
            ..Restart::new(&config.node, listed, config.pod.as_ref()?, file)
        })
    }

    /// Returns the notes on what the restarts affect, and on members that could still bootstrap a
    /// cluster afterwards.
    fn bootstrap_notes(&self, are_pods_restarted: bool) -> Vec<String> {
        let mut notes = Vec::new();
        for config in self.bootstrapping_members() {
            match (&config.join_edit, &config.pod) {
                (Ok(_), None) => {}
                (Ok(_), Some(_)) if self.request.existing.restart_follows => {}
                (Ok(_), Some(_)) if are_pods_restarted => notes.push(self.restart_note(config)),
                _ => {
                    let voters = voters_at_end(self.request, &self.facts.view);
                    notes.push(format!("{}.", bootstrap_warning(config, voters)));
                }
            }
        }
        let unchecked = self
            .staying()
            .into_iter()
            .filter_map(MemberConfig::unchecked_note);
        notes.extend(unchecked.map(|note| format!("{note}.")));
        notes
    }

    fn restart_note(&self, config: &MemberConfig) -> String {
        let node = &config.node;
        let surroundings = self.facts.surroundings.as_ref();
        let apiserver = surroundings.and_then(|found| found.dependent_apiserver(node));
        let effect = match apiserver {
            Some(it) if it.can_be_relayed => "Its apiserver uses another member meanwhile",
            Some(_) => "Its apiserver uses no other member, and restarts with it",
            None => "The other members keep serving",
        };
        format!(
            "At the end {node}'s etcd restarts, so that it can't bootstrap a second cluster on an \
             empty disk. {effect}. --no-restart postpones that."
        )
    }
}
