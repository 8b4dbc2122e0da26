//! Translates the facts about members and their hosts into the terms of [`Rolling`]. Pure.

use etcdha_model::{NodeName, RefusalId};
use etcdha_plan::{Action, WaitRestarted};

use super::edit::MemberEdit;
use super::{Member, Observed, RollingRequest};
use crate::Refusal;
use crate::rolling::{ApiPause, Policy, Restart, Rolling, Situation, member_unhealthy};

impl Observed {
    /// Begins a plan that pauses the API only if the operator has allowed it.
    pub(crate) fn rolling<'a>(
        &'a self,
        request: &'a RollingRequest,
    ) -> Result<Rolling<'a>, Refusal> {
        self.rolling_with(request, ApiPause::Refuse)
    }

    pub(crate) fn rolling_with<'a>(
        &'a self,
        request: &'a RollingRequest,
        api_pause: ApiPause,
    ) -> Result<Rolling<'a>, Refusal> {
        let diagnoses = self.members.iter().filter_map(|member| {
            let diagnosis = member.diagnosis()?;
            Some((member.listed.info.id, diagnosis.clone()))
        });
        let situation = Situation {
            is_full: self.is_full,
            is_continued: request.interrupted.is_some(),
            diagnoses: diagnoses.collect(),
            ..Situation::new(&request.spec, &self.view, &self.surroundings)
        };
        let policy = Policy {
            allow_quorum_risk: request.allow_quorum_risk,
            api_pause,
            ..Policy::default()
        };
        Rolling::new(situation, policy)
    }

    /// Returns the members in the order of their turns: one that is down first, the leader last.
    pub(crate) fn in_turn(&self) -> Vec<&Member> {
        let leader = self.view.leader().map(|leader| leader.info.id);
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|member| {
            let leads = Some(member.listed.info.id) == leader;
            (member.listed.is_healthy(), leads)
        });
        members
    }

    /// Returns the named members in the order of their turns, or all if there are no names.
    pub(crate) fn named(&self, names: &[NodeName]) -> Result<Vec<&Member>, Refusal> {
        let mut members = self.in_turn();
        let is_unknown = |name: &&NodeName| members.iter().all(|member| member.spec.name != **name);
        if let Some(name) = names.iter().find(is_unknown) {
            return Err(Refusal::new(
                RefusalId::UnknownMember,
                format!("{name} is not a member of the cluster"),
                "etcdha member list shows the members",
            ));
        }
        members.retain(|member| names.is_empty() || names.contains(&member.spec.name));
        Ok(members)
    }
}

impl Member {
    /// Describes the restart with `edit`. Its proof is a new process that commits a write.
    pub(crate) fn restart(
        &self,
        request: &RollingRequest,
        edit: &MemberEdit,
    ) -> Result<Restart<'_>, Refusal> {
        let name = &self.spec.name;
        let host = self.host()?;
        let by_hand = |why: String| {
            Refusal::new(
                RefusalId::UpdateByHand,
                format!("the etcd of {name} can't be restarted: {why}"),
                "correct that, and run this again",
            )
        };
        if host.process.is_none() && self.listed.status.is_ok() {
            return Err(by_hand("its process can't be seen on its host".to_owned()));
        }
        let (file, more_files) = edit.files(host).map_err(by_hand)?;
        let wait = WaitRestarted {
            id: self.listed.info.id,
            client_urls: self.listed.info.client_urls.clone(),
            old_process: host.process,
            release: edit.release.as_ref().map(|(release, _)| release.clone()),
            deadline_seconds: request.wait_seconds,
        };
        Ok(Restart {
            flags: edit.flags.clone(),
            more_files,
            old_release: edit.release.as_ref().and(self.listed.release()),
            proofs: vec![Action::WaitRestarted(wait)],
            ..Restart::new(name, &self.listed, &host.setup, file)
        })
    }

    /// Returns the refusal for a member that is down. It prefers what the host has shown.
    pub(crate) fn unhealthy(&self, request: &RollingRequest) -> Refusal {
        self.diagnosis().cloned().unwrap_or_else(|| {
            let is_continued = request.interrupted.is_some();
            member_unhealthy(self.spec.name.as_str(), &self.listed, is_continued)
        })
    }

    fn diagnosis(&self) -> Option<&Refusal> {
        let refusal = self.host.as_ref().err()?;
        (refusal.id == RefusalId::MemberUnhealthy).then_some(refusal)
    }
}
