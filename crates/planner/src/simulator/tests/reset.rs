//! Kills `reset` after every step, both when the cluster ends and when one master leaves it.

use etcdha_examples::{POD, inventory, name, spec_of, spec_with_endpoint, view};
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, BareHosts, NodeChecks, Resolved};
use etcdha_inventory::wiping::{HostToWipe, MemberToWipe, NodeToWipe};
use etcdha_inventory::{Fact, InstalledMember, Runs};
use etcdha_model::{ClusterSpec, MemberId, MemberSpec, NodeName, Refusal, Role, Topology};
use etcdha_steps::{Action, FileExpectation, RemoveFile, Step, Supervisor};

use crate::commands::apply::order::{self, Work};
use crate::commands::apply::still_used::Servers;
use crate::commands::apply::tests::{finished, listed, request, stock};
use crate::commands::apply::{ApplyFacts, create, hosts, reset, wipe};
use crate::commands::remove;
use crate::commands::remove::RemovalFacts;
use crate::member_files::etcd_manifest;
use crate::request::RemoveRequest;
use crate::simulator::CommandFacts;
use crate::{Options, Planning};

fn removal(path: &str) -> Action {
    Action::RemoveFile(RemoveFile {
        what: path.to_owned(),
        path: path.into(),
        mode: 0o600,
        sha256: String::new(),
    })
}

fn installed(number: u64, is_pod: bool) -> InstalledMember {
    let pod = Supervisor::Manifest {
        path: etcd_manifest(),
        expect: FileExpectation::of_text(POD),
    };
    InstalledMember {
        supervisor: if is_pod {
            pod
        } else {
            Supervisor::Unit {
                name: "etcd".to_owned(),
            }
        },
        unmanaged_unit: None,
        data_dir: "/var/lib/etcd".into(),
        wal_dir: None,
        data_identity: Some((MemberId(number), view(&[]).cluster_id)),
        has_data: true,
    }
}

fn joined_host() -> HostToWipe {
    HostToWipe {
        last_copies: Vec::new(),
        secrets: vec!["/var/lib/etcdha/backups/ca.key.0123".into()],
        kept_keys: Vec::new(),
        job_removals: vec![removal("/etcdha-snapshot.timer")],
        member: None,
        node: Some(NodeToWipe {
            has_front_end: true,
            drop_in_removals: vec![removal("/kubelet.service.d/etcdha.conf")],
            has_kubernetes: true,
            ..NodeToWipe::default()
        }),
    }
}

/// A cluster, with the facts for the guards of its hosts.
#[derive(Clone)]
struct Cluster {
    observed: ApplyFacts,
    checks: NodeChecks,
}

/// One run, which is killed after a number of steps.
struct Run {
    now: Cluster,
    steps_left: usize,
}

impl Run {
    fn new(now: Cluster, steps_left: usize) -> Self {
        Self { now, steps_left }
    }

    /// Returns false if the run was killed.
    fn apply(&mut self, steps: &[Step]) -> bool {
        for step in steps {
            let Some(left) = self.steps_left.checked_sub(1) else {
                return false;
            };
            self.steps_left = left;
            check(&self.now, step);
            let Cluster { observed, checks } = &mut self.now;
            *observed = std::mem::take(observed).predict(std::slice::from_ref(step));
            checks.follow(step, &mut observed.inventory);
        }
        true
    }

    fn ends_cluster(&mut self) -> Result<bool, Refusal> {
        let spec = self.now.observed.inventory.declared.clone().unwrap();
        reset::ensure_all_declared(&spec, &self.now.observed.inventory)?;
        let steps = wipe::all_hosts(&spec, &self.now.observed.wiping, 60).steps;
        Ok(self.apply(&steps))
    }

    fn takes_master_out(&mut self) -> Result<bool, Refusal> {
        hosts::check_leaving(&self.now.observed, &self.now.checks, Servers::Present)?;
        for work in order::of_reset(&self.now.observed)? {
            let now = &self.now.observed;
            let facts = now.nodes.as_ref().unwrap();
            let steps = match work {
                Work::Nodes(stage) => stage.plan(&request(), now)?.steps,
                Work::Remove { .. } => {
                    // `member remove` is given a cluster file that still has this node.
                    let mut with_node = now.inventory.clone();
                    with_node
                        .declared
                        .as_mut()
                        .unwrap()
                        .members
                        .push(facts.absent[0].member.clone());
                    let spec = with_node.declared.as_ref().unwrap();
                    let removal =
                        Planning::new(spec, &Options::default(), RemoveRequest::new(&name(4)));
                    let found = RemovalFacts {
                        repointing: None,
                        to_wipe: now.wiping.get(&name(4)).cloned(),
                    };
                    remove::plan(&removal, &with_node, &found)?.steps
                }
                other => panic!("{other:?}"),
            };
            if !self.apply(&steps) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn check(cluster: &Cluster, step: &Step) {
    let Cluster {
        observed: now,
        checks,
    } = cluster;
    let on: Option<NodeName> = step.on.node().and_then(|name| name.parse().ok());
    let member = on
        .as_ref()
        .and_then(|name| now.wiping.get(name)?.member.as_ref());
    let has_data = member.is_some_and(|member| member.installed.has_data);
    match &step.action {
        Action::RemoveDir(_) => assert!(!has_data, "a member loses its keys while it runs"),
        Action::KubeadmReset(_) => {
            let on = on.unwrap();
            let installed = now
                .inventory
                .host(&on)
                .and_then(|host| host.installed.known());
            assert!(
                !has_data && installed.is_none_or(|it| !it.has_data),
                "kubeadm deletes etcd's data"
            );
            let mut leaving = now.inventory.declared.iter().flat_map(|spec| &spec.absent);
            let address = leaving
                .find(|member| member.name == on)
                .map(|member| member.address);
            for way in &checks.ways {
                assert!(
                    way.addresses.iter().any(|it| Some(*it) != address),
                    "a node loses the API"
                );
            }
        }
        Action::DeleteNode(delete) => {
            let node = &now.nodes.as_ref().unwrap().absent[0];
            let is_ready = node.listed.as_ref().is_some_and(|listed| listed.is_ready);
            let is_gone = checks.without_kubelet.contains(&node.member.name);
            assert!(
                !is_ready || is_gone,
                "a kubelet still uses the Node {}",
                delete.name
            );
        }
        _ => {}
    }
}

/// Returns the number of steps, which is 0 if the command is refused.
fn interrupt_everywhere(
    start: &Cluster,
    command: fn(&mut Run) -> Result<bool, Refusal>,
    check_end: fn(&ApplyFacts),
) -> usize {
    for steps in 0.. {
        let mut killed = Run::new(start.clone(), steps);
        let Ok(is_last) = command(&mut killed) else {
            return 0;
        };
        let mut next = Run::new(killed.now, usize::MAX);
        assert_eq!(command(&mut next), Ok(true), "after {steps} steps");
        let end = next.now;
        check_end(&end.observed);
        assert_eq!(
            command(&mut Run::new(end, 0)),
            Ok(true),
            "something is left after {steps} steps"
        );
        if is_last {
            return steps;
        }
    }
    unreachable!("every plan has a last step")
}

fn whole_cluster(topology: Topology, members: u64) -> Cluster {
    let mut spec: ClusterSpec = spec_of(3);
    spec.topology = topology;
    let is_stacked = topology == Topology::Stacked;
    for member in spec.members.iter_mut().filter(|_| !is_stacked) {
        member.roles = [Role::Etcd].into();
    }
    let members = view(&Vec::from_iter((1..=members).map(|id| (id, true))));
    let mut observed = ApplyFacts::new(inventory(&spec, members, POD), None);
    for number in 1..=3 {
        let mut host = joined_host();
        host.node.take_if(|_| !is_stacked);
        host.member = Some(MemberToWipe {
            installed: installed(number, is_stacked),
            service_removals: if is_stacked {
                Vec::new()
            } else {
                vec![removal("/etcd.env"), removal("/etcd.service")]
            },
            certificates_dir: Some("/etc/kubernetes/pki/etcd".into()),
        });
        observed.wiping.insert(name(number), host);
    }
    Cluster {
        observed,
        checks: NodeChecks::default(),
    }
}

#[test]
fn the_end_of_a_cluster_can_be_killed_after_every_step_and_strands_no_member() {
    let check_end = |end: &ApplyFacts| {
        for listed in &end.inventory.etcd.known().unwrap().members {
            let host = end
                .wiping
                .get(&listed.info.name.parse::<NodeName>().unwrap());
            let member = host
                .expect("a member is left without its quorum")
                .member
                .as_ref();
            assert!(!member.unwrap().installed.has_data);
        }
    };
    for topology in [Topology::Stacked, Topology::External] {
        assert!(
            interrupt_everywhere(&whole_cluster(topology, 3), Run::ends_cluster, check_end) >= 15
        );
        interrupt_everywhere(&whole_cluster(topology, 5), Run::ends_cluster, check_end);
    }
}

/// Returns four masters, of which m4 is to leave.
fn with_leaving_master() -> Cluster {
    let leaving = MemberSpec::new(name(4), [10, 0, 0, 14].into(), Topology::Stacked);
    let mut spec = spec_with_endpoint();
    spec.members.push(leaving.clone());
    let mut start = inventory(
        &spec,
        view(&[(1, true), (2, true), (3, true), (4, true)]),
        POD,
    );
    spec.absent.extend(spec.members.pop());
    start.declared = Some(spec);
    start.host_mut(&name(4)).unwrap().installed = Fact::Known(installed(4, true));
    let mut facts = finished();
    facts.absent.push(AbsentFacts {
        removal: None,
        joined_at: None,
        member: leaving,
        listed: Some(listed("m4", true)),
        host: AbsentHost::Joined { has_etcd: true },
    });
    let checks = NodeChecks {
        programs: [(name(4), [(); 2].map(|()| "v1.34.3".parse().ok()))].into(),
        has_kubectl: Fact::Known(true),
        ..NodeChecks::default()
    };
    start.runs = Fact::Known(Runs::default());
    let mut observed = ApplyFacts::new(start, Some(facts));
    observed.wiping.insert(name(4), joined_host());
    Cluster { observed, checks }
}

#[test]
fn the_reset_of_one_master_can_be_killed_after_every_step_and_cuts_no_node_off() {
    let check_end = |end: &ApplyFacts| {
        let node = &end.nodes.as_ref().unwrap().absent[0];
        assert!(!node.has_joined() && node.listed.is_none());
        assert_eq!(end.inventory.etcd.known().unwrap().voters().count(), 3);
    };
    let run = |start: &Cluster| interrupt_everywhere(start, Run::takes_master_out, check_end);
    assert!(run(&with_leaving_master()) >= 8);

    let mut only_way = with_leaving_master();
    only_way.checks.ways.push(Resolved {
        node: spec_with_endpoint().members[3].clone(),
        server: "k8s.corp:6443".parse().unwrap(),
        addresses: vec![[10, 0, 0, 14].into()],
    });
    run(&only_way);

    // The cluster file leads to a bare host, and the Node's real machine runs elsewhere.
    let mut wrong_host = with_leaving_master();
    wrong_host.observed.nodes.as_mut().unwrap().absent[0].host = AbsentHost::Bare;
    run(&wrong_host);
}

#[test]
fn a_new_cluster_is_begun_only_on_hosts_that_have_none() {
    let nodes_of = |is_used: bool| {
        let mut nodes = stock().nodes;
        for node in nodes
            .iter_mut()
            .filter(|node| !is_used || !node.member.is_worker())
        {
            node.kubeconfigs.clear();
            node.manifests = [false; 3];
            node.has_etcd = false;
        }
        nodes
    };
    for (is_used, with_data) in [
        (false, Vec::new()),
        (true, Vec::new()),
        (false, vec![name(2)]),
    ] {
        let has_cluster = is_used || !with_data.is_empty();
        let hosts = BareHosts {
            with_data,
            ..BareHosts::default()
        };
        let is_begun =
            create::check(&spec_with_endpoint(), &hosts, &nodes_of(is_used), false).is_ok();
        assert_eq!(
            is_begun, !has_cluster,
            "new keys would lock the old cluster's nodes out"
        );
    }
}
