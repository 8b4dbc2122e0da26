//! The one rolling routine: drain, move leadership away, work, verify, undrain. Pure.
//!
//! Invariant: a member's turn begins only when the previous one serves and holds the same data.

use std::net::SocketAddr;

use etcdha_clients::etcd::{MemberView, QuorumStatus};
use etcdha_model::{Host, MemberId, NodeName, RefusalId};
use etcdha_plan::{Action, Plan, RestartMember, Target, VerifyMembers, WaitRestarted};

use super::RollingRequest;
use super::edit::MemberEdit;
use super::observe::{Member, Observed};
use crate::Refusal;
use crate::apiserver::serving::Apiserver;
use crate::frontend::files::drain_step;
use crate::member::config::ensure_restart_keeps_members;
use crate::member::health::require_quorum;
use crate::member::roles::{move_leader_away, with_voters};

/// Builds the plan of a rolling change.
pub(crate) struct Rolling<'a> {
    request: &'a RollingRequest,
    observed: &'a Observed,
    quorum: QuorumStatus,
    /// The members that are down at this point of the plan.
    down: Vec<&'a Member>,
    at_risk: Vec<MemberId>,
    is_verified: bool,
    pub(crate) plan: Plan,
}

impl Observed {
    /// The members in the order of their turns: one that is down first, the leader last.
    pub(crate) fn in_turn(&self) -> Vec<&Member> {
        let leader = self.view.leader().map(|it| it.info.id);
        let mut members = Vec::from_iter(&self.members);
        members.sort_by_key(|it| (it.listed.is_healthy(), Some(it.listed.info.id) == leader));
        members
    }

    /// The same for some of them; no names select all.
    pub(crate) fn named(&self, names: &[NodeName]) -> Result<Vec<&Member>, Refusal> {
        let mut members = self.in_turn();
        if let Some(name) = names
            .iter()
            .find(|name| members.iter().all(|it| it.spec.name != **name))
        {
            return Err(Refusal::new(
                RefusalId::UnknownMember,
                format!("{name} is not a member of the cluster"),
                "etcdha member list shows the members",
            ));
        }
        members.retain(|it| names.is_empty() || names.contains(&it.spec.name));
        Ok(members)
    }
}

impl<'a> Rolling<'a> {
    /// Begins a plan with what a killed run has left to do.
    pub(crate) fn new(
        request: &'a RollingRequest,
        observed: &'a Observed,
    ) -> Result<Self, Refusal> {
        let mut rolling = Self {
            request,
            observed,
            quorum: require_quorum(&observed.view)?,
            down: observed
                .members
                .iter()
                .filter(|it| !it.listed.is_healthy())
                .collect(),
            at_risk: observed.kubernetes.at_risk(&request.spec, &observed.view),
            is_verified: false,
            plan: Plan::default(),
        };
        if request.interrupted.is_some() {
            rolling.verify();
        }
        for front_end in &observed.front_ends {
            let steps = front_end
                .drained
                .iter()
                .map(|it| drain_step(&front_end.node, *it, false));
            rolling.plan.steps.extend(steps);
        }
        Ok(rolling)
    }

    pub(crate) fn push(&mut self, on: impl Into<Target>, action: Action) {
        self.plan.steps.push(with_voters(self.quorum, on, action));
    }

    pub(crate) fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.plan.notes.contains(&note) {
            self.plan.notes.push(note);
        }
    }

    /// Adds the comparison of all members, unless one is down.
    pub(crate) fn verify(&mut self) {
        self.is_verified = true;
        if self.down.is_empty() {
            let verify = VerifyMembers {
                voters: self.quorum.voters,
                is_full: self.observed.is_full,
            };
            self.push(Target::Cluster, Action::VerifyMembers(verify));
        }
    }

    /// Adds the turn in which a member restarts, together with an apiserver that depends on it.
    pub(crate) fn restart(&mut self, member: &Member, edit: &MemberEdit) -> Result<(), Refusal> {
        let (name, info, host) = (&member.spec.name, &member.listed.info, member.host()?);
        ensure_restart_keeps_members(name, &host.setup, &edit.flags)?;
        let by_hand = |why: String| {
            Refusal::new(
                RefusalId::UpdateByHand,
                format!("the etcd of {name} can't be restarted: {why}"),
                "correct that, and run this again",
            )
        };
        if host.process.is_none() && member.listed.status.is_ok() {
            return Err(by_hand("its process can't be seen on its host".to_owned()));
        }
        let (file, more_files) = edit.files(host).map_err(by_hand)?;
        let apiserver = self.dependent_apiserver(member).map(|it| it.wait.clone());
        let restart = RestartMember {
            id: info.id,
            file,
            more_files,
            old_release: edit.release.as_ref().and(member.listed.release()),
            unit: host
                .setup
                .service
                .as_ref()
                .map(|it| it.service.specifiers.unit.clone()),
            spare: self.without_one().fault_tolerance().unwrap_or(0),
            pauses_writes: self.quorum.voters < 3,
            apiserver: apiserver
                .as_ref()
                .filter(|_| host.setup.service.is_none())
                .map(|it| it.file.clone()),
        };
        let wait = WaitRestarted {
            id: info.id,
            client_urls: info.client_urls.clone(),
            old_process: host.process,
            release: edit.release.as_ref().map(|(release, _)| release.clone()),
            deadline_seconds: self.request.wait_seconds,
        };
        let waits = [Action::WaitRestarted(wait)]
            .into_iter()
            .chain(apiserver.map(Action::WaitApiserver));
        self.turn(member, Action::RestartMember(Box::new(restart)), waits)
    }

    /// Adds a member's turn. It serves nothing during `work`, and does again after `waits`.
    pub(crate) fn turn(
        &mut self,
        member: &Member,
        work: Action,
        waits: impl IntoIterator<Item = Action>,
    ) -> Result<(), Refusal> {
        self.ensure_can_spare(member)?;
        if !self.is_verified {
            self.verify();
        }
        let (name, apiserver) = (&member.spec.name, self.dependent_apiserver(member));
        self.drained(apiserver, |rolling| {
            rolling.move_leader_away(&member.listed);
            rolling
                .plan
                .steps
                .push(with_voters(rolling.without_one(), name, work));
            rolling.quorum.healthy = rolling.quorum.voters;
            rolling.down.clear();
            waits.into_iter().for_each(|wait| rolling.push(name, wait));
            rolling.verify();
        })
    }

    pub(crate) fn move_leader_away(&mut self, member: &MemberView) {
        if let Some(action) = move_leader_away(&self.observed.view, member, &self.at_risk) {
            self.push(Target::Cluster, action);
        }
    }

    /// Adds steps during which the front ends send no new connection to an apiserver.
    pub(crate) fn drained(
        &mut self,
        apiserver: Option<&Apiserver>,
        steps: impl FnOnce(&mut Self),
    ) -> Result<(), Refusal> {
        let drains = apiserver
            .map(|it| self.drains(it))
            .transpose()?
            .unwrap_or_default();
        let set = |is_drained| {
            drains
                .iter()
                .map(move |(node, server)| drain_step(node, *server, is_drained))
        };
        self.plan.steps.extend(set(true));
        steps(self);
        self.plan.steps.extend(set(false));
        Ok(())
    }

    fn drains(&mut self, apiserver: &Apiserver) -> Result<Vec<(NodeName, SocketAddr)>, Refusal> {
        let (observed, target) = (self.observed, &apiserver.wait.target);
        if !observed
            .apiservers
            .iter()
            .any(|it| it.is_ready && it.wait.target.name != target.name)
        {
            self.accept_pause(&format!(
                "the API pauses during the turn of {}, which has the only ready apiserver",
                target.name
            ))?;
            return Ok(Vec::new());
        }
        let endpoint = target.url.endpoint();
        let addresses = self
            .request
            .spec
            .member(&target.name)
            .into_iter()
            .flat_map(|it| it.addresses().map(Host::Ip));
        let addresses = Vec::from_iter(addresses.chain([endpoint.host]));
        let is_its =
            |it: &&SocketAddr| it.port() == endpoint.port && addresses.contains(&Host::Ip(it.ip()));
        let mut drains = Vec::new();
        for front_end in observed
            .front_ends
            .iter()
            .filter(|it| !it.servers.iter().all(|it| is_its(&it)))
        {
            drains.extend(
                front_end
                    .servers
                    .iter()
                    .filter(is_its)
                    .map(|it| (front_end.node.clone(), *it)),
            );
        }
        self.note(
            "Each apiserver is out of service during its node's turn. Clients that use neither \
             the front end nor the Service kubernetes notice that.",
        );
        for node in observed.unreachable.iter().filter(|_| !drains.is_empty()) {
            self.note(format!(
                "{node} can't be reached, so its front end is not drained."
            ));
        }
        Ok(drains)
    }

    pub(crate) fn dependent_apiserver(&self, member: &Member) -> Option<&'a Apiserver> {
        self.observed
            .apiserver(&member.spec.name)
            .filter(|it| it.is_dependent && it.is_ready)
    }

    fn without_one(&self) -> QuorumStatus {
        QuorumStatus {
            healthy: self.quorum.voters - 1,
            ..self.quorum
        }
    }

    fn ensure_can_spare(&mut self, member: &Member) -> Result<(), Refusal> {
        if let Some(learner) = self.observed.view.learners().next() {
            let what = format!("{} is a learner", learner.info.display_name());
            return Err(Refusal::new(
                RefusalId::LearnerLimit,
                what,
                "finish or remove it first: etcdha member promote, or etcdha member remove",
            ));
        }
        if let Some(other) = self.down.iter().find(|it| it.spec.name != member.spec.name) {
            return Err(unhealthy(self.request, other));
        }
        if self.quorum.voters < 3 {
            return self.accept_pause(
                "writes pause during each turn, because fewer than three members vote",
            );
        }
        let at_risk = self
            .at_risk
            .iter()
            .filter(|id| **id != member.listed.info.id)
            .count();
        let is_safe = self
            .quorum
            .quorum()
            .holds_with(self.quorum.voters - 1 - at_risk);
        if !is_safe && self.down.is_empty() && !self.request.allow_quorum_risk {
            return Err(self
                .observed
                .kubernetes
                .at_risk_refusal(member.spec.name.as_str()));
        }
        Ok(())
    }

    /// A full cluster accepts no writes as it is.
    fn accept_pause(&mut self, what: &str) -> Result<(), Refusal> {
        if !self.request.allow_quorum_risk && !self.observed.is_full {
            return Err(Refusal::new(
                RefusalId::QuorumAtRisk,
                what,
                "accept that with --allow-quorum-risk",
            ));
        }
        self.note(format!("Note that {what}."));
        Ok(())
    }

    pub(crate) fn finish(mut self, command: &str, what: &str) -> Plan {
        if let Some(why) = self
            .observed
            .kubernetes
            .query_error
            .as_ref()
            .filter(|_| !self.plan.is_empty())
        {
            self.note(format!("Nodes were not checked: {why}"));
        }
        let QuorumStatus { voters, healthy } = self.observed.view.quorum_status();
        self.plan
            .checked
            .insert(0, format!("{healthy} of {voters} members answer"));
        Plan {
            command: command.to_owned(),
            headline: format!("{what} of cluster {}", self.request.spec.name),
            ..self.plan
        }
    }
}

pub(crate) fn unhealthy(request: &RollingRequest, member: &Member) -> Refusal {
    // Its host may have shown the cause.
    if let Some(known) = member
        .host()
        .err()
        .filter(|it| it.id == RefusalId::MemberUnhealthy)
    {
        return known;
    }
    let what = format!(
        "{} is not healthy: {}",
        member.spec.name,
        member.listed.problem().unwrap_or_default()
    );
    Refusal::new(
        RefusalId::MemberUnhealthy,
        what,
        format!(
            "repair it first: {}etcdha status looks for the cause",
            request.abandon_first()
        ),
    )
}
