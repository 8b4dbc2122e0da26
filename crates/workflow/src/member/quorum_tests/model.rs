//! A vote-counting model of a cluster, and the effect of steps on it.

use etcdha_clients::etcd::ClusterView;
use etcdha_examples::view;
use etcdha_model::NodeName;
use etcdha_plan::{Action, Step};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    /// Also its host's number.
    pub(super) id: u64,
    pub(super) votes: bool,
    pub(super) works: bool,
    /// Whether its node is cordoned.
    pub(super) is_cordoned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cluster(pub(super) Vec<Member>);

fn number(name: &NodeName) -> u64 {
    name.as_str()[1..].parse().unwrap()
}

impl Cluster {
    pub(super) fn voters(&self) -> usize {
        self.0.iter().filter(|it| it.votes).count()
    }

    /// How many more members may fail with a majority left, or `None` if there is no majority.
    pub(super) fn tolerates(&self) -> Option<usize> {
        let working = self.0.iter().filter(|it| it.votes && it.works).count();
        (0..working).rfind(|failed| (working - failed) * 2 > self.voters())
    }

    /// The cluster after every cordoned node has been shut down.
    pub(super) fn after_maintenance(&self) -> Self {
        let off = |member: &Member| Member {
            works: member.works && !member.is_cordoned,
            ..*member
        };
        Self(self.0.iter().map(off).collect())
    }

    pub(super) fn view(&self) -> ClusterView {
        let members: Vec<_> = self.0.iter().map(|it| (it.id, it.works)).collect();
        let mut view = view(&members);
        for (listed, member) in view.members.iter_mut().zip(&self.0) {
            listed.info.is_learner = !member.votes;
        }
        view.has_quorum = self.tolerates().is_some();
        view
    }

    fn member(&mut self, id: u64) -> &mut Member {
        self.0.iter_mut().find(|it| it.id == id).unwrap()
    }

    /// Returns whether the step ends the run: a verification needs an answer from every member.
    pub(super) fn fails(&self, action: &Action) -> bool {
        matches!(action, Action::VerifyMembers(_)) && self.0.iter().any(|member| !member.works)
    }

    pub(super) fn apply(&mut self, step: &Step) {
        let action = &step.action;
        match action {
            Action::AddLearner(add) if !add.listed => self.0.push(Member {
                id: number(&add.member.name),
                votes: false,
                works: false,
                is_cordoned: false,
            }),
            Action::WaitCaughtUp(wait) => self.member(number(&wait.member.name)).works = true,
            Action::Promote(promote) => self.member(number(&promote.member.name)).votes = true,
            Action::RemoveMember(remove) => self.0.retain(|it| it.id != remove.id.0),
            Action::RetireMember(retire) => assert!(self.0.iter().all(|it| it.id != retire.id.0)),
            Action::RestartMember(restart) => self.member(restart.id.0).works = false,
            Action::WaitPublished(wait) => self.member(wait.id.0).works = true,
            Action::WaitRestarted(wait) => self.member(wait.id.0).works = true,
            Action::WaitTls(_) => {
                let name = step.on.to_string().parse().unwrap();
                self.member(number(&name)).works = true;
            }
            Action::MoveLeader(lead) => {
                let mut candidates = self.0.iter().filter(|member| match lead.to {
                    Some(next) => member.id == next.0,
                    None => member.id != lead.away_from.unwrap().0,
                });
                let has_next = candidates.any(|member| member.votes && member.works);
                assert!(has_next, "no working voter can lead: {action}");
            }
            _ => {}
        }
    }
}
