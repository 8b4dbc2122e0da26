//! Orders the steps of a turn: drain, move leadership away, work, verify, undrain.
//!
//! Invariant: a member's turn begins only when the previous one serves and holds the same data.

use std::net::SocketAddr;

use etcdha_model::etcd::{MemberView, QuorumStatus, Voters};
use etcdha_model::{ClusterSpec, Host, MemberId, NodeName, OutsideProxy, Refusal};
use etcdha_steps::{Action, LeaveService, MoveLeader, Plan, SetDrained, Target, VerifyMembers};

use super::{ApiPause, Apiserver, Policy, Situation};
use crate::guards::health::require_quorum;
use crate::leadership::{successor, with_voters};

/// Builds a plan in which members take turns. It follows the state of the cluster through the steps
/// that it adds, so that each turn is judged on what the earlier ones leave.
pub struct Rolling<'a> {
    pub(super) situation: Situation<'a>,
    pub(super) policy: Policy,
    pub(super) quorum: QuorumStatus,
    /// The members that are down at this point of the plan.
    pub(super) down: Vec<&'a MemberView>,
    /// The voters as the members and raft count them at this point of the plan.
    pub(super) lists: Vec<Voters>,
    /// The members whose Nodes are cordoned or not ready.
    pub(super) at_risk: Vec<MemberId>,
    leader: Option<MemberId>,
    is_verified: bool,
    pub plan: Plan,
}

/// What happens in one member's turn.
pub(super) struct Turn<'a> {
    pub(super) name: &'a NodeName,
    pub(super) member: &'a MemberView,
    /// The apiserver that does not serve during the work.
    pub(super) apiserver: Option<&'a Apiserver>,
    /// The steps for which the member and its apiserver still serve.
    pub(super) preparations: Vec<Action>,
    /// The steps during which the member serves nothing.
    pub(super) work: Vec<Action>,
    /// The steps that prove that it serves again.
    pub(super) proofs: Vec<Action>,
}

impl<'a> Rolling<'a> {
    /// Begins a plan with what a killed run has left to do.
    pub fn new(situation: Situation<'a>, policy: Policy) -> Result<Self, Refusal> {
        let view = situation.view;
        let surroundings = situation.surroundings;
        let down = view.members.iter().filter(|member| !member.is_healthy());
        let mut rolling = Self {
            policy,
            quorum: require_quorum(view)?,
            down: down.collect(),
            lists: view.all_voters(),
            at_risk: surroundings.kubernetes.at_risk(situation.spec, view),
            leader: view.leader().map(|leader| leader.info.id),
            is_verified: false,
            plan: Plan::default(),
            situation,
        };
        if rolling.situation.is_continued {
            rolling.verify();
        }
        rolling.plan.steps.extend(surroundings.leftover_drains());
        Ok(rolling)
    }

    pub fn push(&mut self, on: impl Into<Target>, action: Action) {
        self.plan.steps.push(with_voters(self.quorum, on, action));
    }

    pub fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.plan.notes.contains(&note) {
            self.plan.notes.push(note);
        }
    }

    /// Returns the member that is expected to lead after the steps so far.
    pub fn leader(&self) -> Option<MemberId> {
        self.leader
    }

    /// Adds the comparison of all members, unless one is down.
    pub fn verify(&mut self) {
        self.is_verified = true;
        if self.down.is_empty() {
            let verify = VerifyMembers {
                voters: self.quorum.voters,
                is_full: self.situation.is_full,
            };
            self.push(Target::Cluster, Action::VerifyMembers(verify));
        }
    }

    /// Leaves out the comparison before the first turn, because the caller's own steps end with one.
    pub fn assume_verified(&mut self) {
        self.is_verified = true;
    }

    /// Records that the steps so far leave a member's Node ready and open.
    pub fn expect_ready_node(&mut self, member: &MemberView) {
        self.at_risk.retain(|id| *id != member.info.id);
    }

    /// Adds a turn in which a member keeps running, but serves nothing during `work`.
    pub fn pause(
        &mut self,
        name: &NodeName,
        member: &MemberView,
        work: Option<Action>,
    ) -> Result<(), Refusal> {
        self.add_turn(Turn {
            name,
            member,
            apiserver: self.situation.surroundings.dependent_apiserver(name),
            preparations: Vec::new(),
            work: Vec::from_iter(work),
            proofs: Vec::new(),
        })
    }

    pub(super) fn add_turn(&mut self, turn: Turn<'_>) -> Result<(), Refusal> {
        let name = turn.name;
        self.ensure_can_spare(name, turn.member)?;
        tracing::info!(
            node = %name,
            is_healthy = turn.member.is_healthy(),
            disagrees = turn.member.disagrees(),
            voters = self.quorum.voters,
            healthy_voters = self.quorum.healthy,
            "the cluster can spare this member for its turn"
        );
        if !self.is_verified {
            self.verify();
        }
        for action in turn.preparations {
            self.push(name, action);
        }
        self.drained(turn.apiserver, |rolling| {
            // A leader that hands over rejects writes, so its apiserver should have no clients by then.
            rolling.leave_service(turn.apiserver);
            rolling.move_leader_away(turn.member);
            for action in turn.work {
                let step = with_voters(rolling.without_one(), name, action);
                rolling.plan.steps.push(step);
            }
            // The guards have made sure that no other member is down.
            rolling.quorum.healthy = rolling.quorum.voters;
            rolling.down.clear();
            for action in turn.proofs {
                rolling.push(name, action);
            }
            rolling.verify();
        })
    }

    /// Adds the step that hands leadership to another member, if this one leads.
    pub fn move_leader_away(&mut self, member: &MemberView) {
        if self.leader != Some(member.info.id) {
            return;
        }
        let Some(next) = successor(self.situation.view, self.leader, &self.at_risk) else {
            return;
        };
        tracing::info!(
            from = %member.info.display_name(),
            to = %next.info.display_name(),
            is_at_risk = self.at_risk.contains(&next.info.id),
            "the leader hands over to the healthy voter with the longest log, if possible on a ready node"
        );
        let transfer = MoveLeader {
            to: Some(next.info.id),
            name: next.info.display_name(),
            away_from: self.leader,
        };
        self.leader = transfer.to;
        self.push(Target::Cluster, Action::MoveLeader(transfer));
    }

    /// In an upgrade, adds the step that keeps pods away from an apiserver for some seconds.
    pub fn leave_service(&mut self, apiserver: Option<&Apiserver>) {
        let Some(apiserver) = apiserver.filter(|it| it.is_ready && self.policy.is_upgrade) else {
            return;
        };
        let (target, etcd) = (&apiserver.wait.target, apiserver.wait.etcd.clone());
        if self
            .situation
            .surroundings
            .has_apiserver_besides(&target.name)
        {
            let leave = LeaveService {
                target: target.clone(),
                etcd,
            };
            self.push(&target.name, Action::LeaveService(leave));
        }
    }

    /// Adds steps during which the front ends send no new connection to an apiserver.
    pub fn drained(
        &mut self,
        apiserver: Option<&Apiserver>,
        add_steps: impl FnOnce(&mut Self),
    ) -> Result<(), Refusal> {
        let drains = match apiserver {
            Some(apiserver) => self.drains(apiserver)?,
            None => Vec::new(),
        };
        let steps = |is_drained| {
            let drains = drains.iter();
            drains.map(move |(node, server, is_proxy_only)| {
                SetDrained::step_for(node, *server, is_drained, *is_proxy_only)
            })
        };
        self.plan.steps.extend(steps(true));
        add_steps(self);
        self.plan.steps.extend(steps(false));
        Ok(())
    }

    /// Returns each front end that uses this apiserver and has another one, with the address under
    /// which it knows this one. Nodes where only the proxy does so come with `true`.
    fn drains(
        &mut self,
        apiserver: &Apiserver,
    ) -> Result<Vec<(NodeName, SocketAddr, bool)>, Refusal> {
        let surroundings = self.situation.surroundings;
        let name = &apiserver.wait.target.name;
        if !surroundings.has_apiserver_besides(name) {
            self.accept_api_pause(name)?;
            return Ok(Vec::new());
        }
        let endpoint = apiserver.wait.target.url.endpoint();
        let mut hosts = vec![endpoint.host];
        if let Some(master) = self.situation.spec.member(name) {
            hosts.extend(master.addresses().map(Host::Ip));
        }
        let is_this_apiserver = |server: &&SocketAddr| {
            server.port() == endpoint.port && hosts.contains(&Host::Ip(server.ip()))
        };
        let mut drains = Vec::new();
        for front_end in &surroundings.front_ends {
            let servers: Vec<_> = front_end.servers.iter().filter(is_this_apiserver).collect();
            if servers.len() < front_end.servers.len() {
                let on_node = |server: &SocketAddr| (front_end.node.clone(), *server, false);
                drains.extend(servers.into_iter().map(on_node));
            }
            // A master's front end has only its own apiserver, but its proxy has all of them.
            if let Some(server) = proxied_address(self.situation.spec, &front_end.node, name)
                && !drains.contains(&(front_end.node.clone(), server, false))
            {
                drains.push((front_end.node.clone(), server, true));
            }
        }
        if self.policy.api_pause != ApiPause::LeaveToCaller {
            self.note(
                "Each apiserver pauses during its node's turn. Clients that use neither the front \
                 end nor the Service kubernetes notice that.",
            );
        }
        if !drains.is_empty() {
            for node in &surroundings.unreachable {
                self.note(format!(
                    "{node} can't be reached, so its front end is not drained."
                ));
            }
        }
        Ok(drains)
    }

    /// Returns the state of the voters during a turn.
    pub(super) fn without_one(&self) -> QuorumStatus {
        QuorumStatus {
            healthy: self.quorum.voters - 1,
            ..self.quorum
        }
    }

    /// Returns the plan of a command that consists of these turns.
    pub fn finish(mut self, command: &str, what: &str) -> Plan {
        if let Some(why) = self.situation.surroundings.kubernetes.failure()
            && !self.plan.is_empty()
        {
            self.note(format!("Nodes were not checked: {why}"));
        }
        let QuorumStatus { voters, healthy } = self.situation.view.quorum_status();
        let answers = format!("{healthy} of {voters} members answer");
        self.plan.checked.insert(0, answers);
        Plan {
            command: command.to_owned(),
            headline: format!("{what} of cluster {}", self.situation.spec.name),
            ..self.plan
        }
    }
}

/// Returns the address at which a node's haproxy or nginx reaches a master, if it has one of them.
fn proxied_address(spec: &ClusterSpec, node: &NodeName, master: &NodeName) -> Option<SocketAddr> {
    let has_proxy = spec.frontend.proxy.program? != OutsideProxy::Lvs
        && spec.proxy_nodes().iter().any(|it| it.name == *node);
    has_proxy.then_some(SocketAddr::new(
        spec.member(master)?.address,
        spec.apiserver.port,
    ))
}
