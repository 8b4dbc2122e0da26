//! Kills a restore and a recovery after every step, from every state of three hosts.
//!
//! The rules here are about results, and know nothing of the guards.

use etcdha_inventory::remains::{MasterRemains, Remains};
use etcdha_inventory::restoring::{ObservedKubelet, ObservedMember, Registration, Restoring};
use etcdha_inventory::supervisor::{EtcdPod, EtcdUnit, FoundEtcd, MemberSupervisor};
use etcdha_inventory::{Fact, HostFacts, Inventory};
use etcdha_model::MemberId;
use etcdha_steps::{Action, Step};

use crate::commands::restore::cluster::tests::{OLD, REVISION, observed, request, running};
use crate::commands::restore::cluster::{ClusterRestore, LastWrites, plan};
use crate::simulator::Simulator;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Member {
    Empty,
    Stopped,
    Running,
}

/// What is special about the first host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trait {
    None,
    RunsAsService,
    HasJoinedLater,
    HasSmallQuota,
    EtcdLacksFile,
    ApiserverLacksFile,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Restore,
    ReplaceRunning,
    Recover,
}

fn pod(member: &ObservedMember) -> Option<&EtcdPod> {
    match &member.supervisor {
        Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) => Some(pod),
        _ => None,
    }
}

/// Returns hosts whose data is ten revisions ahead of the snapshot.
fn start(request: &ClusterRestore, members: [Member; 3], special: Trait) -> Simulator<Restoring> {
    let mut seen = observed(request);
    let has_quorum = members.iter().filter(|it| **it == Member::Running).count() > 1;
    for ((id, member), state) in (1..).zip(&mut seen.members).zip(members) {
        let data = member.data.as_mut().unwrap();
        if state != Member::Empty {
            (data.has_member, data.identity) = (true, Some((MemberId(id), OLD)));
        }
        if state == Member::Running {
            seen.running.push(running(
                member.name.as_str(),
                OLD,
                REVISION + 10,
                has_quorum,
            ));
        }
    }
    for apiserver in seen.apiservers.iter_mut().filter(|_| has_quorum) {
        apiserver.ready = Ok(());
    }
    let first = &mut seen.members[0];
    let mut host = HostFacts::new(first.name.clone());
    let mut etcd = pod(first).unwrap().clone();
    let mut master = MasterRemains::default();
    match special {
        Trait::None | Trait::RunsAsService => {}
        Trait::HasJoinedLater => seen.kubelets.push(ObservedKubelet {
            name: first.name.clone(),
            node: first.name.to_string(),
            registration: Registration::Missing(Vec::new()),
            has_node_now: false,
        }),
        Trait::HasSmallQuota => etcd.quota = Some("1024".into()),
        Trait::EtcdLacksFile => etcd.missing.push("--cert-file=/etcd.crt".into()),
        Trait::ApiserverLacksFile => master.lost_by_apiserver = ["/sa.key".into()].into(),
    }
    first.supervisor = Some(if special == Trait::RunsAsService {
        let unit = EtcdUnit {
            peer_urls: etcd.peer_urls,
            ..EtcdUnit::default()
        };
        MemberSupervisor::Service {
            unit: "etcd".into(),
            is_managed: true,
            found: Some(Box::new(unit)),
        }
    } else {
        MemberSupervisor::Pod(FoundEtcd::One(Box::new(etcd)))
    });
    host.remains = Fact::Known(Remains {
        master: Some(master),
        ..Remains::default()
    });
    let inventory = Inventory {
        hosts: vec![host],
        ..Inventory::default()
    };
    Simulator::with(inventory, seen)
}

fn apply_checked(simulator: &mut Simulator<Restoring>, step: &Step) {
    let now = &simulator.facts;
    match &step.action {
        Action::SwapData(_) => {
            assert!(
                now.running.is_empty(),
                "data is replaced while a member runs"
            );
            assert!(
                now.apiservers.iter().all(|it| it.is_set_aside),
                "an apiserver keeps its cache"
            );
        }
        Action::StartPod(start) if start.path.ends_with("kube-apiserver.yaml") => {
            assert!(
                now.members.iter().all(|it| it.mark.is_some()),
                "clients write to unverified data"
            );
        }
        _ => {}
    }
    simulator.apply(step);
}

fn check_end(command: Command, start: &Simulator<Restoring>, end: &Simulator<Restoring>) {
    let (before, after) = (&start.facts, &end.facts);
    let has_served_later_writes = before.running.iter().any(|it| it.has_quorum);
    assert!(
        !has_served_later_writes || command == Command::ReplaceRunning,
        "the newest data is lost unasked"
    );
    for (old, new) in before.members.iter().zip(&after.members) {
        let (old_data, data) = (old.data.as_ref().unwrap(), new.data.as_ref().unwrap());
        assert_eq!(
            data.old_dirs.len(),
            usize::from(old_data.has_member),
            "the old data is not kept once"
        );
        assert!(data.staged_dirs.is_empty() && data.identity.is_some_and(|(_, id)| id != OLD));
        assert!(
            pod(new).is_none_or(|pod| pod.missing.is_empty() && !pod.is_set_aside),
            "a member can't start"
        );
        let quota = new.supervisor.as_ref().and_then(MemberSupervisor::quota);
        let size = after.snapshot.contents.as_ref().unwrap().summary.used_bytes;
        let fits = quota.is_none_or(|quota| size < quota.parse().unwrap());
        // A recovery brings back what the member has had before.
        assert!(
            fits || command == Command::Recover,
            "a database exceeds its quota"
        );
    }
    assert_eq!(after.running.iter().filter(|it| it.has_quorum).count(), 3);
    assert!(after.apiservers.iter().all(|it| it.ready.is_ok()));
    let mut masters = end
        .inventory
        .hosts
        .iter()
        .filter_map(|it| it.remains.known()?.master.as_ref());
    assert!(
        masters.all(|it| it.lost_by_apiserver.is_empty()),
        "an apiserver can't start"
    );
    assert!(
        after.kubelets.iter().all(|it| it.has_node_now),
        "a node stays outside the cluster"
    );
}

/// Returns how many interruptions were tried.
fn interrupt_everywhere(command: Command, members: [Member; 3], special: Trait) -> usize {
    let request = ClusterRestore {
        replace_running: command == Command::ReplaceRunning,
        last_writes: (command == Command::Recover).then(LastWrites::new),
        ..request()
    };
    let start = start(&request, members, special);
    let Ok(first) = plan(&request, &start.inventory, &start.facts) else {
        return 0;
    };
    let mut running = start.clone();
    for step in &first.plan.steps {
        apply_checked(&mut running, step);
        let mut killed = running.clone();
        let case = format!(
            "{command:?} on {members:?} with {special:?}, after {} {}",
            step.on, step.action
        );
        let rest = plan(&request, &killed.inventory, &killed.facts)
            .unwrap_or_else(|refusal| panic!("{case}: {refusal:?}"));
        for step in &rest.plan.steps {
            apply_checked(&mut killed, step);
        }
        check_end(command, &start, &killed);
        let last = plan(&request, &killed.inventory, &killed.facts)
            .unwrap()
            .plan;
        assert!(last.is_empty(), "{case}: {:?}", last.steps);
    }
    first.plan.steps.len()
}

#[test]
fn a_restore_and_a_recovery_can_be_killed_after_every_step_and_run_again() {
    use Member::{Empty, Running, Stopped};
    let states = [Empty, Stopped, Running];
    let traits = [
        Trait::RunsAsService,
        Trait::HasJoinedLater,
        Trait::HasSmallQuota,
        Trait::EtcdLacksFile,
        Trait::ApiserverLacksFile,
    ];
    for command in [Command::Restore, Command::ReplaceRunning, Command::Recover] {
        let mut interruptions = 0;
        for number in 0..27 {
            let members = [1, 3, 9].map(|divisor| states[number / divisor % 3]);
            interruptions += interrupt_everywhere(command, members, Trait::None);
        }
        for special in traits {
            for members in [[Empty; 3], [Running, Stopped, Empty], [Running; 3]] {
                interruptions += interrupt_everywhere(command, members, special);
            }
        }
        assert!(
            interruptions > 500,
            "{command:?} was tried only {interruptions} times"
        );
    }
}
