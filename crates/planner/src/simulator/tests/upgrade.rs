//! Kills an upgrade of Kubernetes after every step, and runs it again.

use etcdha_examples::{POD, add_apiservers, inventory, name, spec_with_endpoint, view, with_nodes};
use etcdha_inventory::node_setup::{
    InstalledProgram, ProgramOwner, UpgradeFacts, UpgradeHost, UpgradedComponent, Workloads,
};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterSpec, KubernetesVersion, Refusal, RefusalId};
use etcdha_steps::{Action, InstallRelease, PackageManager, Plan, Serves, Step};
use serde_json::json;

use super::apply::order_request;
use crate::Options;
use crate::commands::apply::ApplyFacts;
use crate::commands::apply::components::tests::stock_settings;
use crate::commands::apply::order::{self, Work};
use crate::commands::apply::stage::Stage;
use crate::commands::apply::tests::{finished, listed, request};
use crate::commands::apply::upgrade::{configuration_for, upgrades_cluster};

const OLD: &str = "v1.34.3";
const NEW: &str = "v1.35.1";

fn release(text: &str) -> KubernetesVersion {
    text.parse().unwrap()
}

fn host(spec: &ClusterSpec, node: &NodeFacts) -> UpgradeHost {
    let program = |name| InstalledProgram {
        path: format!("/usr/bin/{name}").into(),
        release: Some(release(OLD)),
        owner: ProgramOwner::Package(PackageManager::AptGet),
        staged: None,
    };
    let stock = stock_settings(spec).found.into_iter();
    let own = stock.filter(|found| found.facts.node == node.member.name);
    let component = |found: etcdha_inventory::node_setup::ConfiguredComponent| UpgradedComponent {
        rendered: [(); 2].map(|()| found.facts.manifest.as_ref().unwrap().bytes.clone()),
        processes: found.processes,
        facts: found.facts,
    };
    UpgradeHost {
        programs: InstallRelease::PROGRAMS
            .map(|name| (name, program(name)))
            .into(),
        repositories: Vec::new(),
        components: own.map(component).collect(),
    }
}

/// Three masters and this many workers run the old release, and the file has the new one.
fn cluster(workers: u8) -> ApplyFacts {
    let (mut spec, mut facts) = (spec_with_endpoint(), finished());
    spec.kubernetes.version = Some(release(NEW));
    let mut inventory = inventory(&spec, view(&[(1, true), (2, true), (3, true)]), POD);
    add_apiservers(&mut inventory, 3);
    inventory.kubernetes = with_nodes((1..=3).map(|id| (name(id), NodeState::Ready)).collect());
    for number in 2..=workers {
        let mut worker = facts.nodes[3].clone();
        worker.member.name = format!("w{number}").parse().unwrap();
        worker.listed = Some(listed(worker.member.name.as_str(), false));
        facts.nodes.push(worker);
    }
    for node in &mut facts.nodes {
        node.listed.as_mut().unwrap().release = Some(release(OLD));
        node.releases = node.manifests.map(|has| has.then(|| release(OLD)));
    }
    facts.kubeadm.config = configuration_for(&facts, &release(OLD)).unwrap();
    let image = format!("registry.k8s.io/kube-proxy:{OLD}");
    facts.kube_proxy.daemon_set["spec"]["template"]["spec"]["containers"] =
        json!([{"name": "kube-proxy", "image": image}]);
    facts.etcd_hosts = Vec::from_iter(spec.etcd_members().map(|it| (it.clone(), true)));
    inventory.rotation = Fact::Absent;
    let hosts = facts
        .nodes
        .iter()
        .map(|node| (node.member.name.clone(), host(&spec, node)));
    let found = UpgradeFacts {
        hosts: hosts.collect(),
        images: Some(vec!["registry.k8s.io/etcd:3.5.31-0".to_owned()]),
        open_nodes: (1..=workers).map(|number| format!("w{number}")).collect(),
        has_coredns: true,
    };
    let mut observed = ApplyFacts::new(inventory, Some(facts));
    observed.setup.upgrade = Fact::Known(found);
    observed.setup.workloads = Fact::Known(Workloads::default());
    observed.setup.renewal = Fact::Absent;
    observed
}

fn nodes(observed: &mut ApplyFacts) -> &mut ClusterNodes {
    observed.nodes.as_mut().unwrap()
}

fn declared(observed: &mut ApplyFacts) -> &mut ClusterSpec {
    observed.inventory.declared.as_mut().unwrap()
}

/// Plans each phase when its turn comes, and stops after `limit` steps. Returns what it has done.
fn run(observed: &mut ApplyFacts, limit: usize) -> Result<Plan, Refusal> {
    let mut request = request();
    request.spec = declared(observed).clone();
    let mut done = Plan::default();
    for work in order::of_apply(&order_request(), &Options::default(), observed)? {
        let Work::Nodes(stage @ (Stage::Upgrade(_) | Stage::RestoreApiservers)) = work else {
            continue;
        };
        let mut plan = stage.plan(&request, observed)?;
        // A member that has been restarted comes up, whether or not anybody waits for it.
        let is_restart = |step: &Step| matches!(step.action, Action::RestartMember(_));
        let mut taken = 0;
        assert_apiservers_leave_first(&plan.steps);
        for steps in plan.steps.chunk_by(|step, _| is_restart(step)) {
            if done.steps.len() + taken < limit {
                check(observed, &steps[0]);
                *observed = std::mem::take(observed).predict(steps);
                taken += steps.len();
            }
        }
        plan.steps.truncate(taken);
        done.append_phase(plan);
        if done.steps.len() >= limit {
            break;
        }
    }
    Ok(done)
}

fn assert_apiservers_leave_first(steps: &[Step]) {
    let is_handover = |step: &Step| matches!(step.action, Action::MoveLeader(_));
    for [step, next] in steps.array_windows() {
        let leaves = matches!(next.action, Action::LeaveService(_));
        assert!(
            !(is_handover(step) && leaves),
            "the leader hands over while pods use its apiserver"
        );
    }
    let others = Vec::from_iter(steps.iter().filter(|step| !is_handover(step)));
    for [before, step] in others.array_windows() {
        let stops_apiserver = match &step.action {
            Action::ChangeComponent(change) => matches!(change.serves, Some(Serves::Apiserver(_))),
            Action::RestartMember(_) => true,
            _ => false,
        };
        let has_left = matches!(before.action, Action::LeaveService(_)) && before.on == step.on;
        assert_eq!(has_left, stops_apiserver, "{}", step.action);
    }
}

/// The rules that Kubernetes and the users have, stated without the planner.
fn check(observed: &ApplyFacts, step: &Step) {
    let (facts, inventory) = (observed.nodes.as_ref().unwrap(), &observed.inventory);
    let rows = inventory.apiserver_rows();
    let is_new = |version: &Option<String>| version.as_deref() == Some(NEW);
    let are_apiservers_new = rows.iter().all(|row| is_new(&row.version));
    let is_drained = |inventory: &Inventory| {
        let drains = inventory.hosts.last().unwrap().drains.known().unwrap();
        let own = facts
            .masters()
            .find(|it| step.on.name() == it.member.name.as_str());
        drains
            .iter()
            .map(std::net::SocketAddr::ip)
            .eq(own.map(|it| it.member.address))
    };
    let is_cordoned = facts.upgrading.iter().any(|name| name == step.on.name());
    let holds = match &step.action {
        Action::ChangeComponent(change) => match &change.serves {
            Some(Serves::Apiserver(_)) => is_drained(inventory),
            _ => rows
                .iter()
                .any(|row| row.node == step.on.name() && is_new(&row.version)),
        },
        Action::EditKubeProxy(_) => are_apiservers_new,
        Action::InstallRelease(install) if install.is_kubelet() => {
            are_apiservers_new && is_cordoned
        }
        Action::RestartKubelet(_) => is_cordoned,
        Action::RestartMember(restart) => {
            let view = inventory.etcd.known().unwrap();
            let others = view.members.iter().filter(|it| it.info.id != restart.id);
            let leads = view.leader().is_some_and(|it| it.info.id == restart.id);
            others.filter(|it| it.is_healthy()).count() == 2
                && !leads
                && (!restart.with_kubelet || (is_cordoned && is_drained(inventory)))
        }
        Action::DrainNode(drain) => facts.upgrading.iter().all(|name| *name == drain.name),
        _ => true,
    };
    assert!(holds, "{}: {}", step.on, step.action);
}

/// Lets the apiservers that were starting at a kill come up.
fn settle(observed: &mut ApplyFacts) {
    let rows = observed.inventory.apiservers.known_mut().unwrap();
    rows.iter_mut().for_each(|row| row.ready = Ok(()));
}

#[test]
fn after_a_kill_at_any_step_the_next_run_finishes_and_the_last_has_nothing_to_do() {
    let start = cluster(2);
    let whole = run(&mut start.clone(), usize::MAX).unwrap();
    assert!(
        upgrades_cluster(&whole) && whole.steps.len() > 100,
        "{}",
        whole.steps.len()
    );
    for limit in 0..whole.steps.len() {
        let mut observed = start.clone();
        run(&mut observed, limit).unwrap();
        settle(&mut observed);
        run(&mut observed, usize::MAX).unwrap_or_else(|why| panic!("after {limit} steps: {why:?}"));
        assert_eq!(
            run(&mut observed, usize::MAX).unwrap().steps,
            [],
            "after {limit} steps"
        );
        let (facts, new) = (nodes(&mut observed), Some(release(NEW)));
        assert!(facts.upgrading.is_empty() && facts.kubeadm.config.version() == new);
        assert!(
            facts
                .masters()
                .all(|it| it.releases.iter().all(|found| *found == new))
        );
        assert!(
            facts
                .nodes
                .iter()
                .all(|it| it.listed.as_ref().unwrap().release == new)
        );
        assert!(facts.nodes.iter().all(|it| it.drained.is_empty()));
        assert!(facts.kube_proxy.daemon_set.to_string().contains(NEW));
    }
}

#[test]
fn what_cannot_work_is_refused() {
    type Change = fn(&mut ApplyFacts);
    let cases: [(Change, RefusalId, &str); 6] = [
        (
            |it| declared(it).kubernetes.version = Some(release("1.37.0")),
            RefusalId::UpgradeUnsupported,
            "v1.35",
        ),
        (
            |it| nodes(it).nodes[3].kubeconfigs.clear(),
            RefusalId::UpgradeUnsupported,
            "join",
        ),
        (
            |it| {
                let release = Some(release("1.31.9"));
                nodes(it)
                    .other_nodes
                    .push(etcdha_model::kubernetes::ListedNode {
                        release,
                        ..listed("far", false)
                    });
            },
            RefusalId::ReleaseDiffers,
            "far",
        ),
        (
            |it| it.inventory.apiservers.known_mut().unwrap()[2].ready = Err("down".into()),
            RefusalId::NoApiserver,
            "m3",
        ),
        (
            |it| it.inventory.rotation = Fact::Known("/ca-rotation.pem".into()),
            RefusalId::CaRotating,
            "rotat",
        ),
        (
            |it| {
                let host = it
                    .setup
                    .upgrade
                    .known_mut()
                    .unwrap()
                    .hosts
                    .get_mut(&name(2));
                host.unwrap().programs.get_mut("kubelet").unwrap().owner = ProgramOwner::Nobody;
            },
            RefusalId::KubernetesMissing,
            "--packages",
        ),
    ];
    for (change, id, text) in cases {
        let mut observed = cluster(1);
        change(&mut observed);
        let refusal = run(&mut observed, 1).unwrap_err();
        assert!(
            refusal.id == id && format!("{refusal:?}").contains(text),
            "{refusal:?}"
        );
    }
}

#[test]
fn the_plan_names_what_is_at_risk_and_what_stays_behind() {
    let mut observed = cluster(3);
    observed.setup.workloads = Fact::Known(Workloads {
        exhausted_budgets: vec!["shop/db".to_owned()],
        bare_pods: vec![
            ("shop/debug".to_owned(), "w1".to_owned()),
            ("a/b".to_owned(), "far".to_owned()),
        ],
        removed_apis: vec!["things of a/v1beta1".to_owned()],
    });
    let facts = nodes(&mut observed);
    facts.nodes[5].listed.as_mut().unwrap().is_ready = false;
    facts.other_nodes.push(listed("far", false));
    facts.other_nodes[0].release = Some(release(OLD));
    let plan = run(&mut observed, 1).unwrap();
    insta::assert_snapshot!(Vec::from_iter(plan.warnings().cloned()).join("\n"), @"
    Once the first apiserver runs v1.35.1, there is no way back.
    A client still uses things of a/v1beta1, which v1.35.1 no longer serves.
    The disruption budget shop/db allows no eviction, so a drain may fail.
    These pods have no controller, so they stay on their nodes, and may restart: shop/debug.
    Not ready, and not upgraded: w3.
    Not in the cluster file or not reachable, and not upgraded: far.
    ");
}

#[test]
fn one_worker_goes_first_and_then_a_batch_at_a_time() {
    let mut observed = cluster(6);
    declared(&mut observed).kubernetes.upgrade.batch_size = 3.try_into().ok();
    let mut request = request();
    request.spec = declared(&mut observed).clone();
    let workers = Stage::Upgrade(crate::commands::apply::upgrade::UpgradeStage::Workers);
    let mut order = String::new();
    for step in workers.plan(&request, &observed).unwrap().steps {
        if step.depends_on == etcdha_steps::DependsOn::EarlierSteps {
            order += "| ";
        }
        if let Action::DrainNode(drain) = step.action {
            order += &(drain.name + " ");
        }
    }
    assert_eq!(order, "| w1 | w2 w3 w4 | w5 w6 ");
}
