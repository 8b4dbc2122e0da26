//! Tests every command that restarts a member against every guard, with the real planners.
//!
//! `certs renew-ca`, `certs rotate etcd-ca` and `certs renew --all` need real certificates, so they are
//! missing here. They restart members by the same calls as `member restart`.

use etcdha_examples::{add_apiservers, inventory, name, spec_of, view, with_nodes};
use etcdha_inventory::{Fact, Inventory, KubernetesView, MemberConfig, read_pod};
use etcdha_model::etcd::{Alarm, ClusterView};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, EtcdVersion, ExtraArg, MemberId, Refusal, RefusalId};
use etcdha_steps::{Action, Plan};

use super::add::tests::fixtures;
use super::enable_tls::tests::{POD, enable_tls};
use super::{add, update};
use crate::guards::next_start::FORCE_RULE;
use crate::rolling::controller_manager;
use crate::rolling::{Surroundings, needs_consent_to_pause};
use crate::{Options, ReleaseRequest, Request, commands};

/// A cluster of five, in which every command would restart m1, the leader.
struct Scene {
    spec: ClusterSpec,
    view: ClusterView,
    apiservers: u64,
    /// Whether a killed run has left the apiserver of m2 drained.
    has_leftover_drain: bool,
    /// Whether an earlier command has just restarted the apiservers.
    had_recent_outage: bool,
    kubernetes: Fact<KubernetesView>,
    /// The manifest of every member.
    manifest: String,
    /// Whether m1 has a copy of its manifest in the same directory.
    has_copy: bool,
    allow_quorum_risk: bool,
    is_reviewed: bool,
    ignore_lint: Vec<String>,
}

type Planner = fn(&Scene) -> Result<Plan, Refusal>;

const COMMANDS: [(&str, Planner); 6] = [
    ("member restart", Scene::restart),
    ("member restart --settings", Scene::restart_with_settings),
    ("upgrade", Scene::upgrade),
    ("certs enable-tls", Scene::enable_tls),
    ("member update", Scene::update),
    ("member add", Scene::add),
];

/// The commands that have `--allow-quorum-risk`. `member add` postpones its restart instead.
const COMMANDS_WITH_FLAG: usize = 5;

/// Returns the surroundings of masters whose apiservers use only their own members. A worker has a
/// front end with all of them.
pub(crate) fn with_apiservers(apiservers: u64) -> Surroundings {
    Scene {
        apiservers,
        ..Scene::new()
    }
    .surroundings()
}

/// Returns the surroundings after a run was killed during the turn of m2.
pub(crate) fn with_leftover_drain() -> Surroundings {
    Scene {
        has_leftover_drain: true,
        ..Scene::new()
    }
    .surroundings()
}

impl Scene {
    fn new() -> Self {
        let mut view = view(&[1, 2, 3, 4, 5].map(|id| (id, true)));
        // The other members have the next release already, so `upgrade` restarts only m1.
        for member in &mut view.members[1..] {
            member.status.as_mut().unwrap().version = "3.5.17".to_owned();
        }
        Self {
            spec: spec_of(5),
            view,
            apiservers: 5,
            has_leftover_drain: false,
            had_recent_outage: false,
            kubernetes: Fact::Absent,
            manifest: POD.replace("image: etcd", "image: registry.k8s.io/etcd:3.5.16-0"),
            has_copy: false,
            allow_quorum_risk: false,
            is_reviewed: false,
            ignore_lint: Vec::new(),
        }
    }

    fn set_nodes(&mut self, state: NodeState) {
        self.kubernetes = with_nodes(vec![(name(4), state), (name(5), state)]);
    }

    fn add_force_flag(&mut self) {
        self.manifest.push_str("    - --force-new-cluster\n");
    }

    fn copies(&self) -> Vec<std::path::PathBuf> {
        Vec::from_iter(self.has_copy.then(|| "/etcd.yaml.bak".into()))
    }

    fn inventory(&self) -> Inventory {
        let mut inventory = inventory(&self.spec, self.view.clone(), &self.manifest);
        add_apiservers(&mut inventory, self.apiservers);
        for row in inventory.apiservers.known_mut().unwrap() {
            row.pod.known_mut().unwrap().had_recent_outage = self.had_recent_outage;
        }
        inventory.kubernetes = self.kubernetes.clone();
        inventory.hosts[0].setup.known_mut().unwrap().copies = self.copies();
        if self.has_leftover_drain {
            let worker = inventory.hosts.last_mut().unwrap();
            worker.drains = Fact::Known(vec!["10.0.0.12:6443".parse().unwrap()]);
        }
        inventory
    }

    fn surroundings(&self) -> Surroundings {
        Surroundings::of(&self.inventory(), 180).unwrap()
    }

    fn plan(&self, request: &Request, inventory: &Inventory) -> Result<Plan, Refusal> {
        let options = Options {
            allow_quorum_risk: self.allow_quorum_risk,
            is_reviewed: self.is_reviewed,
            ..Options::default()
        };
        commands::plan(request, &options, inventory)
    }

    fn restart(&self) -> Result<Plan, Refusal> {
        self.plan(
            &Request::Restart {
                names: vec![name(1)],
            },
            &self.inventory(),
        )
    }

    fn restart_with_settings(&self) -> Result<Plan, Refusal> {
        let mut inventory = self.inventory();
        inventory
            .declared
            .as_mut()
            .unwrap()
            .etcd
            .extra_args
            .push(ExtraArg {
                name: "log-level".to_owned(),
                value: "warn".to_owned(),
            });
        self.plan(
            &Request::ApplySettings {
                names: vec![name(1)],
            },
            &inventory,
        )
    }

    fn upgrade(&self) -> Result<Plan, Refusal> {
        let release = ReleaseRequest {
            to: EtcdVersion::new(3, 5, 17),
            is_downgrade: false,
            image: None,
            binary: None,
        };
        self.plan(&Request::ChangeRelease(release), &self.inventory())
    }

    fn enable_tls(&self) -> Result<Plan, Refusal> {
        enable_tls(&self.inventory(), self.allow_quorum_risk)
    }

    fn update(&self) -> Result<Plan, Refusal> {
        let mut request = update::tests::request("10.0.0.12");
        let mut facts = update::tests::facts(&request, &[], &["10.0.0.12"]);
        let mut moved = self.spec.members[0].clone();
        moved.extra_addresses = vec![moved.address];
        moved.address = "10.0.0.21".parse().unwrap();
        request.spec = self.spec.clone();
        request.name = name(1);
        request.allow_quorum_risk = self.allow_quorum_risk;
        request.ignore_lint.clone_from(&self.ignore_lint);
        let mut files = update::tests::moved_pod(&request, &moved, &self.manifest);
        files.setup.copies = self.copies();
        facts.moving.restart = Ok(files);
        facts.moving.certificates.clear();
        facts.view = self.view.clone();
        facts.listed = self.view.members.first().cloned();
        facts.surroundings = self.surroundings();
        update::tests::plan(&request, &moved, &facts)
    }

    fn add(&self) -> Result<Plan, Refusal> {
        let mut request = fixtures::request();
        let mut facts = fixtures::facts(&request);
        request.spec = self.spec.clone();
        request.names = vec![name(1)];
        request.existing.ignore_lint.clone_from(&self.ignore_lint);
        let mut config = MemberConfig::unknown(&self.spec.members[0], MemberId(1));
        read_pod(
            &mut config,
            &ServiceFile {
                text: self.manifest.as_str().into(),
                ..ServiceFile::default()
            },
        );
        // The manifest is too small to be a real one, and the guards are to refuse by themselves.
        config.errors.clear();
        config.pod.as_mut().unwrap().copies = self.copies();
        facts.configs = vec![config];
        facts.joining.hosts.clear();
        facts.view = self.view.clone();
        facts.surroundings = Some(self.surroundings());
        add::tests::plan(&request, &facts)
    }
}

/// A reason not to restart m1: its description, the refusal, and the change that causes it.
type Hazard = (&'static str, RefusalId, fn(&mut Scene));

const HAZARDS: [Hazard; 7] = [
    ("members are down", RefusalId::MemberUnhealthy, |scene| {
        // With only one down, a command that restarts all members could begin with that one.
        for member in &mut scene.view.members[3..] {
            member.status = Err("refused".to_owned());
        }
    }),
    ("there is a learner", RefusalId::LearnerLimit, |scene| {
        scene.view.members[4].info.is_learner = true;
    }),
    ("an alarm is raised", RefusalId::AlarmRaised, |scene| {
        scene.view.alarms.push(Alarm {
            member: MemberId(3),
            kind: "CORRUPT".to_owned(),
        });
    }),
    ("nodes are cordoned", RefusalId::NodeAboutToFail, |scene| {
        scene.set_nodes(NodeState::Cordoned);
    }),
    ("kubelets are silent", RefusalId::NodeAboutToFail, |scene| {
        scene.set_nodes(NodeState::Silent);
    }),
    ("it forces a new cluster", RefusalId::LintError, |scene| {
        scene.add_force_flag();
    }),
    (
        "its manifest has a copy",
        RefusalId::EtcdManifestAmbiguous,
        |scene| scene.has_copy = true,
    ),
];

#[test]
fn every_command_refuses_every_hazard() {
    let mut wrong = Vec::new();
    for (hazard, id, cause) in HAZARDS {
        let mut scene = Scene::new();
        cause(&mut scene);
        for (command, plan) in COMMANDS {
            let refusal = plan(&scene).err();
            if refusal.as_ref().map(|refusal| refusal.id) != Some(id) {
                wrong.push(format!("{command}, if {hazard}: {refusal:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Returns the kinds of the steps from the drain of m1's apiserver to its end.
fn turn_of_m1(plan: &Plan) -> Vec<&'static str> {
    let mut kinds = Vec::new();
    for step in &plan.steps {
        let kind = match &step.action {
            Action::SetDrained(drain) if drain.server.to_string() == "10.0.0.11:6443" => {
                if drain.is_drained { "drain" } else { "undrain" }
            }
            _ if kinds.is_empty() => continue,
            Action::MoveLeader(_) => "move leader",
            Action::RestartMember(restart) if restart.apiserver.is_some() => "restart both",
            Action::WaitRestarted(_) | Action::WaitPublished(_) | Action::WaitTls(_) => "wait",
            Action::WaitApiserver(_) => "wait for the apiserver",
            Action::VerifyMembers(_) => "verify",
            action if *action == controller_manager::restart() => "restart the controller manager",
            _ => "another step",
        };
        kinds.push(kind);
        if kind == "undrain" {
            break;
        }
    }
    kinds
}

#[test]
fn every_command_takes_the_same_steps_around_a_restart() {
    let expected = [
        "drain",
        "move leader",
        "restart both",
        "wait",
        "wait for the apiserver",
        "verify",
        "undrain",
    ];
    for (command, plan) in COMMANDS {
        let plan = plan(&Scene::new()).unwrap_or_else(|refusal| panic!("{command}: {refusal}"));
        assert_eq!(turn_of_m1(&plan), expected, "{command}");
        let mut before = plan.steps.iter().map(|step| &step.action);
        let first = before
            .find(|action| matches!(action, Action::VerifyMembers(_) | Action::RestartMember(_)));
        assert!(matches!(first, Some(Action::VerifyMembers(_))), "{command}");
    }
}

#[test]
fn every_command_restarts_the_controller_manager_after_a_second_outage_of_its_apiserver() {
    let scene = Scene {
        had_recent_outage: true,
        ..Scene::new()
    };
    for (command, plan) in COMMANDS {
        let turn = turn_of_m1(&plan(&scene).unwrap());
        assert_eq!(
            turn[4..6],
            ["wait for the apiserver", "restart the controller manager"],
            "{command}"
        );
    }
}

#[test]
fn every_command_ends_a_drain_that_a_killed_run_has_left() {
    let mut scene = Scene::new();
    scene.has_leftover_drain = true;
    for (command, plan) in COMMANDS {
        let plan = plan(&scene).unwrap();
        let first = plan.steps.iter().find_map(|step| match &step.action {
            Action::SetDrained(_) => Some(step.action.to_string()),
            _ => None,
        });
        assert_eq!(
            first.as_deref(),
            Some("front end: undrain 10.0.0.12:6443"),
            "{command}"
        );
    }
}

#[test]
fn the_flag_accepts_cordoned_nodes_and_the_plan_says_so() {
    let mut scene = Scene::new();
    scene.set_nodes(NodeState::Cordoned);
    scene.allow_quorum_risk = true;
    for (command, plan) in &COMMANDS[..COMMANDS_WITH_FLAG] {
        let notes = plan(&scene).unwrap().notes.concat();
        assert!(
            notes.contains("Accepted risk: node m4"),
            "{command}: {notes}"
        );
    }
}

#[test]
fn a_pause_of_writes_needs_the_flag() {
    let mut scene = Scene::new();
    scene.view.members.truncate(2);
    for (command, plan) in &COMMANDS[..COMMANDS_WITH_FLAG] {
        scene.allow_quorum_risk = false;
        let refusal = plan(&scene).unwrap_err();
        assert_eq!(refusal.id, RefusalId::QuorumAtRisk, "{command}");
        scene.allow_quorum_risk = true;
        let notes = plan(&scene).unwrap().notes.concat();
        assert!(notes.contains("writes pause"), "{command}: {notes}");
    }
    assert!(scene.add().unwrap().is_empty());
}

#[test]
fn only_the_pause_of_a_single_master_is_left_to_the_question() {
    let outcome = |members, allow_quorum_risk, is_reviewed| {
        let mut scene = Scene {
            apiservers: 1,
            allow_quorum_risk,
            is_reviewed,
            ..Scene::new()
        };
        scene.view.members.truncate(members);
        [Scene::restart, Scene::restart_with_settings, Scene::upgrade].map(|plan| {
            match plan(&scene) {
                Err(refusal) => refusal.id.as_str(),
                Ok(plan) if needs_consent_to_pause(&plan) => "asks",
                Ok(_) => "accepted",
            }
        })
    };
    assert_eq!(outcome(1, false, true), ["asks"; 3]);
    assert_eq!(outcome(1, true, true), ["accepted"; 3]);
    assert_eq!(outcome(1, false, false), ["quorum-at-risk"; 3]);
    assert_eq!(outcome(2, false, true), ["quorum-at-risk"; 3]);
    // The other masters' apiservers could be repaired first.
    assert_eq!(outcome(5, false, true), ["quorum-at-risk"; 3]);
}

#[test]
fn no_command_pauses_the_only_apiserver_without_saying_so() {
    let mut scene = Scene::new();
    scene.apiservers = 1;
    let answers = COMMANDS.map(|(_, plan)| match plan(&scene) {
        Err(refusal) => refusal.id.as_str(),
        Ok(plan) if plan.notes.concat().contains("the API pauses") => "a note",
        Ok(plan) if plan.notes.concat().contains("restarts with it") => "a note",
        Ok(_) => "silence",
    });
    assert_eq!(answers[..3], ["quorum-at-risk"; 3]);
    assert_eq!(answers[3..], ["a note"; 3]);
}

#[test]
fn an_accepted_force_flag_is_still_refused_where_it_would_remove_other_members() {
    let mut scene = Scene::new();
    scene.add_force_flag();
    scene.ignore_lint = vec![FORCE_RULE.to_owned()];
    assert_eq!(scene.update().unwrap_err().id, RefusalId::LintError);
    // The edit of `member add` removes the flag.
    assert!(!scene.add().unwrap().is_empty());
    scene.view.members.truncate(1);
    scene.allow_quorum_risk = true;
    assert!(!scene.update().unwrap().is_empty());
}
