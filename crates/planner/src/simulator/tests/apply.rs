//! Kills `apply` after every step while it grows one master to three, and runs it again.

use etcdha_examples::{POD, empty_hosts, empty_setup, inventory, name, spec_with_endpoint, view};
use etcdha_inventory::joining::Joining;
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, ClusterNodes};
use etcdha_inventory::{Fact, Runs};
use etcdha_model::{EtcdSpec, MemberId, MemberSpec, Refusal, RefusalId, Topology};
use etcdha_steps::{Action, JoinPart, Plan, ProxyRestart, Step};

use super::finished::assert_finished;
use super::membership::commands::plan_request;
use crate::commands::apply::ApplyFacts;
use crate::commands::apply::etcd_changes::{EtcdChange, upgrade_announcement, upgrade_to};
use crate::commands::apply::order::{self, OrderRequest, Work};
use crate::commands::apply::proxy_restart;
use crate::commands::apply::stage::Stage;
use crate::commands::apply::tests::{finished, join, listed, request, stock};
use crate::commands::release::needs_snapshot;
use crate::request::{AddRequest, RemoveRequest};
use crate::simulator::{CommandFacts, Simulator};
use crate::{Options, Request};

const ENDPOINT: &str = "api.prod.internal:6443";

fn cluster(mut facts: ClusterNodes, members: &[(u64, bool)]) -> ApplyFacts {
    let mut spec = spec_with_endpoint();
    spec.etcd = EtcdSpec::for_version("3.5.16".parse().unwrap());
    let mut inventory = inventory(&spec, view(members), POD);
    let hosts = spec.etcd_members().zip(&facts.nodes);
    facts.etcd_hosts = hosts
        .map(|(member, node)| (member.clone(), node.has_etcd))
        .collect();
    inventory.runs = Fact::Known(Runs::default());
    ApplyFacts {
        setup: empty_setup(&spec, &facts),
        ..ApplyFacts::new(inventory, Some(facts))
    }
}

/// Returns the two hosts that are free to join.
fn free_hosts() -> Joining {
    empty_hosts(&spec_with_endpoint(), &[name(2), name(3)])
}

fn plan_members(
    request: &Request,
    observed: &ApplyFacts,
    joining: &Joining,
) -> Result<Plan, Refusal> {
    let cluster = Simulator::with(observed.inventory.clone(), joining.clone());
    plan_request(request, &Options::default(), &cluster)
}

pub(super) fn order_request() -> OrderRequest {
    OrderRequest {
        add: AddRequest::new(Vec::new()),
        is_new: false,
        may_upgrade: true,
        was_restarting: false,
        remove_again: Vec::new(),
    }
}

fn phases(observed: &ApplyFacts, no_restart: bool) -> Vec<Work> {
    let mut request = order_request();
    request.add.existing.no_restart = no_restart;
    order::of_apply(&request, &Options::default(), observed).unwrap()
}

/// One run, with what it has proven so far.
struct Run {
    observed: ApplyFacts,
    joining: Joining,
    /// The nodes that have reached the endpoint.
    connected: Vec<String>,
    /// The masters whose last component serves.
    serving: Vec<String>,
    steps: Vec<Step>,
    /// How many more steps it takes before it is killed.
    steps_left: usize,
}

impl Run {
    fn new(observed: ApplyFacts, joining: Joining, steps_left: usize) -> Self {
        Self {
            observed,
            joining,
            connected: Vec::new(),
            serving: Vec::new(),
            steps: Vec::new(),
            steps_left,
        }
    }

    /// Plans each phase when its turn comes. Returns false if the run was killed.
    fn finishes(&mut self) -> bool {
        for work in phases(&self.observed, true) {
            let plan = match work {
                Work::Nodes(stage) => stage.plan(&request(), &self.observed),
                Work::Add(add, meanwhile) => {
                    let mut plan = plan_members(&Request::Add(add), &self.observed, &self.joining);
                    if let (Ok(plan), Some(restart)) = (&mut plan, meanwhile) {
                        proxy_restart::add_to(plan, &restart);
                    }
                    plan
                }
                Work::Remove { who, .. } => plan_members(
                    &Request::Remove(RemoveRequest::new(&who)),
                    &self.observed,
                    &self.joining,
                ),
                other => panic!("{other:?}"),
            };
            for step in plan.unwrap().steps {
                let Some(left) = self.steps_left.checked_sub(1) else {
                    return false;
                };
                self.steps_left = left;
                self.check(&step);
                let before = std::mem::take(&mut self.observed);
                self.observed = before.predict(std::slice::from_ref(&step));
                self.joining.follow(&step, &mut self.observed.inventory);
                self.steps.push(step);
            }
        }
        true
    }

    fn check(&mut self, step: &Step) {
        let on = step.on.to_string();
        let inventory = &self.observed.inventory;
        let facts = self.observed.nodes.as_ref().unwrap();
        let node = || {
            facts
                .nodes
                .iter()
                .find(|node| node.member.name.as_str() == on)
                .unwrap()
        };
        let is_connected = self.connected.contains(&on);
        match &step.action {
            Action::WaitApi(wait) if wait.api.url.endpoint().to_string() == ENDPOINT => {
                self.connected.push(on);
            }
            Action::WaitComponent(_) => self.serving.push(on),
            // The first phase for the ConfigMap has checked that.
            Action::SetConfigMapServer(set) if matches!(set.restart, ProxyRestart::Except(_)) => {}
            Action::SetConfigMapServer(_) => {
                assert_eq!(
                    self.connected.len(),
                    facts.nodes.len(),
                    "a node has not tried the endpoint"
                );
            }
            Action::SetServer(_) => assert!(is_connected, "{on} has not tried the endpoint"),
            Action::AddLearner(_) => assert!(node().has_joined(), "{on} has no kubelet"),
            Action::KubeadmJoin(join) if join.part == JoinPart::Node => {
                assert!(is_connected && node().listed.is_none(), "{on} can't join");
            }
            Action::KubeadmJoin(_) => {
                assert!(
                    facts.newcomers.of(node()).missing.files.is_empty(),
                    "{on} lacks the shared keys"
                );
                let mut voters = inventory.etcd.known().unwrap().voters();
                assert!(
                    voters.any(|voter| voter.info.name == on),
                    "{on} has no member"
                );
            }
            Action::MarkMaster(_) => {
                assert!(self.serving.contains(&on), "{on} was not seen to serve");
            }
            _ => {}
        }
    }
}

#[test]
fn after_a_kill_at_any_step_the_next_run_finishes_and_the_last_has_nothing_to_do() {
    for leftovers in 0..8 {
        let mut facts = stock();
        facts.has_tokens = leftovers & 1 != 0;
        facts.nodes[3].is_restart_due = leftovers & 2 != 0;
        facts.nodes[3].drained.extend(
            (leftovers & 2 != 0).then(|| "10.0.0.11:6443".parse::<std::net::SocketAddr>().unwrap()),
        );
        // The Node of a master that was reinstalled is still listed.
        facts.nodes[1].listed = (leftovers & 4 != 0).then(|| listed("m2", true));
        let start = cluster(facts, &[(1, true)]);
        for steps in 0.. {
            let mut killed = Run::new(start.clone(), free_hosts(), steps);
            let is_last = killed.finishes();
            let mut next = Run::new(killed.observed, killed.joining, usize::MAX);
            assert!(next.finishes());
            let end = &next.observed;
            let facts = end.nodes.as_ref().unwrap();
            assert!(
                facts
                    .masters()
                    .all(|master| master.is_marked() && master.has_apiserver())
            );
            assert!(facts.nodes.iter().all(|node| node.drained.is_empty()));
            assert_eq!(end.inventory.etcd.known().unwrap().voters().count(), 3);
            assert_finished(&start.inventory, &Plan::default(), &end.inventory);
            assert!(
                Run::new(next.observed, next.joining, 0).finishes(),
                "after {steps} steps"
            );
            if is_last {
                assert!(steps > 30);
                break;
            }
        }
    }
}

#[test]
fn a_reinstalled_master_is_replaced_wherever_a_run_is_killed() {
    let mut facts = stock();
    for node in &mut facts.nodes {
        if node.member.name != name(2) {
            join(node, "10.0.0.11:6443", !node.member.is_worker());
        }
    }
    facts.nodes[1].listed = Some(listed("m2", true));
    let mut start = cluster(facts, &[(1, true), (2, false), (3, true)]);
    let lost = start.inventory.host_mut(&name(2)).unwrap();
    (lost.setup, lost.process, lost.start_file) = (Fact::Absent, Fact::Absent, Fact::Absent);
    for steps in 0.. {
        let mut killed = Run::new(start.clone(), free_hosts(), steps);
        let is_last = killed.finishes();
        let mut next = Run::new(killed.observed, killed.joining, usize::MAX);
        assert!(next.finishes());
        let end = &next.observed;
        let view = end.inventory.etcd.known().unwrap();
        assert_eq!(view.voters().filter(|voter| voter.is_healthy()).count(), 3);
        assert_eq!(view.members.len(), 3);
        assert_eq!(end.nodes.as_ref().unwrap().saved_labels, [""; 0]);
        assert!(
            end.nodes
                .as_ref()
                .unwrap()
                .masters()
                .all(|master| master.is_marked() && master.has_apiserver())
        );
        assert!(
            Run::new(next.observed, next.joining, 0).finishes(),
            "after {steps} steps"
        );
        if is_last {
            break;
        }
    }
}

#[test]
fn dead_members_leave_before_new_ones_join_and_healthy_ones_after() {
    let mut facts = finished();
    // m3 was reinstalled. m4 is dead, and m5 works.
    facts.nodes[2].has_etcd = false;
    for (number, host) in [
        (4, AbsentHost::Unavailable),
        (5, AbsentHost::Joined { has_etcd: true }),
    ] {
        let address = format!("10.0.0.1{number}").parse().unwrap();
        facts.absent.push(AbsentFacts {
            removal: None,
            joined_at: None,
            member: MemberSpec::new(name(number), address, Topology::Stacked),
            listed: None,
            host,
        });
    }
    let observed = cluster(
        facts,
        &[(1, true), (2, true), (3, false), (4, false), (5, true)],
    );
    let changes = phases(&observed, false)
        .into_iter()
        .filter_map(|work| match work {
            Work::Remove { who, absent } => {
                Some(format!("remove {who}, absent: {}", absent.is_some()))
            }
            Work::Add(add, _) if add.existing.in_apply => Some("restart".to_owned()),
            Work::Add(add, _) => Some(format!("add {}", add.names[0])),
            _ => None,
        });
    assert_eq!(
        Vec::from_iter(changes),
        [
            "remove 4, absent: false",
            "remove m3, absent: false",
            "add m3",
            "restart",
            "remove m5, absent: true"
        ]
    );
}

#[test]
fn an_absent_entry_removes_no_node_that_has_joined_after_its_removal() {
    let removal = serde_json::json!({"at": "2026-06-01T00:00:00Z", "member": MemberId(4)});
    let (earlier, later) = ("2026-01-01T00:00:00Z", "2026-06-01T00:00:01Z");
    // It returns whether the removal is recorded.
    let order = |is_removed: bool, joined_at: Option<&str>, member: Option<u64>, is_named: bool| {
        let mut facts = finished();
        facts.absent.push(AbsentFacts {
            member: MemberSpec::new(name(4), "10.0.0.14".parse().unwrap(), Topology::Stacked),
            listed: None,
            host: joined_at.map_or(AbsentHost::Unavailable, |_| AbsentHost::Joined {
                has_etcd: false,
            }),
            removal: is_removed.then(|| serde_json::from_value(removal.clone()).unwrap()),
            joined_at: joined_at.map(|text| text.parse().unwrap()),
        });
        let count = if member.is_some() { 4 } else { 3 };
        let mut observed = cluster(facts, &Vec::from_iter((1..=count).map(|id| (id, true))));
        if let Some(id) = member {
            observed.inventory.etcd.known_mut().unwrap().members[3]
                .info
                .id = MemberId(id);
        }
        let mut request = order_request();
        request.remove_again.extend(is_named.then(|| name(4)));
        let phases = order::of_apply(&request, &Options::default(), &observed);
        let is_record = |work: &Work| matches!(work, Work::Nodes(Stage::RecordRemovals(_)));
        phases
            .map(|phases| phases.iter().any(is_record))
            .map_err(|refusal| refusal.id)
    };
    // A new entry is recorded even if its node has left by other means, and only once.
    assert_eq!(order(false, Some(later), Some(4), false), Ok(true));
    assert_eq!(order(false, None, None, false), Ok(true));
    assert_eq!(order(true, None, None, false), Ok(false));
    // A killed run is finished, and a dead node that is back is reset.
    assert_eq!(order(true, Some(earlier), Some(4), false), Ok(true));
    assert_eq!(order(true, Some(earlier), None, false), Ok(true));
    for (joined_at, member) in [(Some(later), None), (None, Some(9))] {
        assert_eq!(
            order(true, joined_at, member, false),
            Err(RefusalId::NodeJoinedLater)
        );
        assert_eq!(order(true, joined_at, member, true), Ok(true));
    }
}

#[test]
fn one_run_changes_the_members_and_then_the_release() {
    let mut observed = cluster(stock(), &[(1, true)]);
    let add = Request::Add(AddRequest::new(vec![name(2), name(3)]));
    let growth = plan_members(&add, &observed, &free_hosts()).unwrap();
    let etcd = EtcdSpec::for_version("3.5.30".parse().unwrap());
    observed.inventory.declared.as_mut().unwrap().etcd = etcd.clone();
    let all = phases(&observed, false);
    assert!(all.iter().any(|work| matches!(work, Work::Add(..))));
    let [release, settings] = [EtcdChange::Release, EtcdChange::Settings].map(Work::Turns);
    assert!(all.ends_with(&[release, settings, Work::Nodes(Stage::Schedule)]));

    let announce = |etcd: &EtcdSpec, earlier: &[Step]| {
        upgrade_announcement(
            &observed.inventory,
            &upgrade_to(etcd),
            &Options::default(),
            earlier,
        )
    };
    let plan = announce(&etcd, &growth.steps).unwrap();
    assert!(needs_snapshot(&plan));
    assert_eq!(plan.phases[0].restarts, [name(1)]);
    assert_eq!(
        announce(&etcd, &[]).unwrap_err().id,
        RefusalId::QuorumAtRisk
    );
    let too_far = EtcdSpec::for_version("3.7.1".parse().unwrap());
    assert_eq!(
        announce(&too_far, &growth.steps).unwrap_err().id,
        RefusalId::VersionMismatch
    );
}

#[test]
fn kube_proxy_restarts_while_etcd_makes_the_third_member_wait() {
    let mut run = Run::new(cluster(stock(), &[(1, true)]), free_hosts(), usize::MAX);
    assert!(run.finishes());
    let names = run.steps.iter().filter_map(|step| match &step.action {
        Action::SetConfigMapServer(set) if set.is_kube_proxy() => {
            Some(format!("{:?}", set.restart))
        }
        Action::KubeadmJoin(join) if join.part == JoinPart::Node => {
            Some(format!("join {}", step.on))
        }
        Action::WaitStarted(_) => Some(format!("start {}", step.on)),
        Action::Promote(_) => Some(format!("promote {}", step.on)),
        _ => None,
    });
    let expected = r#"Later, join m2, start m2, Except(["m2"]), promote m2, start m3, promote m3"#;
    assert_eq!(Vec::from_iter(names).join(", "), expected);
}
