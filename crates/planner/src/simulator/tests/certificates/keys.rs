//! Kills the rotation of Kubernetes' keys after every step, and runs it again.
//!
//! The model knows what each process has read, independently of the planner. An apiserver reloads
//! certificates, and reads the other keys when it starts. Its clients read their kubeconfigs when they
//! start, and a pod keeps the first CA for ever. After every step, all of them have to accept each other.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, KUBELET,
};
use etcdha_model::NodeName;
use etcdha_steps::certificate_file::Chain;
use etcdha_steps::key_rotation::RotationStage;
use etcdha_steps::{Action, Plan, Step};

use super::super::continuing;
use super::clusters::{WithCertificates, plan};
use super::{Cluster, is_trusted, masters};
use crate::request::{CertificateRequest, Key, KeyChoice, KeysRequest, RotateOptions};
use crate::simulator::tests::finished::assert_finished;
use crate::{Options, Request};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Generation {
    Old,
    New,
}

/// The last stage that a key's files have got, if any.
type Installed = Option<RotationStage>;

fn writes(installed: Installed) -> Generation {
    if installed < Some(RotationStage::Use) {
        Generation::Old
    } else {
        Generation::New
    }
}

fn reads(installed: Installed, generation: Generation) -> bool {
    match generation {
        Generation::Old => installed != Some(RotationStage::Retire),
        Generation::New => installed.is_some(),
    }
}

const READ_AT_START: [Key; 2] = [Key::ServiceAccounts, Key::Encryption];

#[derive(Clone)]
struct Model {
    etcd: Cluster,
    on_disk: BTreeMap<(NodeName, Key), RotationStage>,
    /// What each apiserver has read.
    loaded: BTreeMap<(NodeName, Key), RotationStage>,
    /// The CA and the certificate that each client has read from its kubeconfig.
    clients: BTreeMap<(NodeName, &'static str), Vec<Chain>>,
    /// The key of the tokens that each kubelet and each controller manager has fetched.
    tokens: BTreeMap<(NodeName, String), Generation>,
    /// The keys of the values in etcd.
    values: BTreeSet<Generation>,
    /// The apiservers that may have a watch which was opened with old credentials.
    old_watches: BTreeSet<NodeName>,
    first_files: Vec<CertificateFile>,
}

impl Model {
    fn new(start: WithCertificates) -> Self {
        let etcd = Cluster::new(start);
        let mut model = Self {
            first_files: etcd.stored().files.clone(),
            etcd,
            on_disk: BTreeMap::new(),
            loaded: BTreeMap::new(),
            clients: BTreeMap::new(),
            tokens: BTreeMap::new(),
            values: [Generation::Old].into(),
            old_watches: BTreeSet::new(),
        };
        let found = &model.etcd.simulator.facts.certificates;
        for (node, program) in Vec::from_iter(found.programs.keys().cloned()) {
            model.start(&node, program);
        }
        model
    }

    fn inventory(&self) -> &Inventory {
        &self.etcd.simulator.inventory
    }

    fn masters(&self) -> Vec<NodeName> {
        let masters = self.inventory().declared.as_ref().unwrap().control_planes();
        masters.map(|master| master.name.clone()).collect()
    }

    fn is_rotating(&self) -> bool {
        self.etcd.simulator.facts.keys.rotation.is_some()
    }

    fn loaded(&self, key: Key) -> Vec<Installed> {
        self.masters()
            .into_iter()
            .map(|master| self.loaded.get(&(master, key)).copied())
            .collect()
    }

    /// Any apiserver may get the request, so the oldest key counts.
    fn oldest_writer(&self, key: Key) -> Generation {
        self.loaded(key).into_iter().map(writes).min().unwrap()
    }

    fn start(&mut self, node: &NodeName, program: &str) {
        if program == APISERVER {
            let own = self.on_disk.iter().filter(|((on, _), _)| on == node);
            self.loaded
                .extend(own.map(|(key, stage)| (key.clone(), *stage)));
            let mut own = self
                .on_disk
                .iter()
                .filter(|((on, _), _)| on == node)
                .peekable();
            if own.peek().is_some() && own.all(|(_, stage)| *stage == RotationStage::Retire) {
                self.old_watches.remove(node);
            } else {
                self.old_watches.insert(node.clone());
            }
        }
        for file in self
            .etcd
            .stored()
            .on(node)
            .filter(|file| file.chains.len() == 2 && file.readers == [program])
        {
            self.clients
                .insert((node.clone(), file.readers[0]), file.chains.clone());
        }
        let generation = match program {
            KUBELET => self.oldest_writer(Key::ServiceAccounts),
            // kubeadm points it at its own apiserver.
            CONTROLLER_MANAGER => writes(
                self.loaded
                    .get(&(node.clone(), Key::ServiceAccounts))
                    .copied(),
            ),
            _ => return,
        };
        self.tokens
            .insert((node.clone(), program.to_owned()), generation);
    }

    fn apply(&mut self, step: &Step) {
        self.etcd.apply(step);
        let node = || step.on.name().parse::<NodeName>().unwrap();
        match &step.action {
            Action::InstallKey(install) => {
                let stage = self
                    .on_disk
                    .entry((node(), install.key))
                    .or_insert(install.stage);
                assert!(*stage <= install.stage, "{} goes back", step.action);
                *stage = install.stage;
            }
            Action::RestartProgram(restart) => self.start(&node(), &restart.program),
            Action::RestartMember(restart) if restart.apiserver.is_some() => {
                self.start(&node(), APISERVER);
            }
            Action::RewriteEncrypted(_) => self.values.clear(),
            _ => {}
        }
        self.values
            .extend(self.loaded(Key::Encryption).into_iter().map(writes));
        self.check_keys(step);
        // Only these steps change what is presented or trusted.
        if matches!(
            step.action,
            Action::InstallKey(_) | Action::ReplaceCertificates(_) | Action::RestartProgram(_)
        ) {
            self.check_certificates(step);
        }
    }

    fn check_keys(&self, step: &Step) {
        for key in READ_AT_START {
            let mut in_use = BTreeSet::from_iter(self.loaded(key).into_iter().map(writes));
            in_use.extend(match key {
                Key::Encryption => Vec::from_iter(self.values.clone()),
                _ => self.tokens.values().copied().collect(),
            });
            // An apiserver may restart by itself at any time, so its files count too.
            let on_disk = self
                .masters()
                .into_iter()
                .map(|master| self.on_disk.get(&(master, key)).copied());
            for installed in self.loaded(key).into_iter().chain(on_disk) {
                for generation in &in_use {
                    assert!(
                        reads(installed, *generation),
                        "after {} on {}, {key} {generation:?} is rejected",
                        step.action,
                        step.on
                    );
                }
            }
        }
    }

    fn check_certificates(&self, step: &Step) {
        let named = |files: &[CertificateFile], name: &str| {
            let mut chains = Vec::from_iter(
                files
                    .iter()
                    .filter(|file| !file.is_for_etcd && file.path.ends_with(name))
                    .map(|file| file.chains[0].clone()),
            );
            chains.dedup();
            chains
        };
        let ensure = |leaves: Vec<Chain>, bundles: Vec<Chain>, what: &str| {
            for (chain, bundle) in leaves
                .iter()
                .flat_map(|chain| bundles.iter().map(move |bundle| (chain, bundle)))
            {
                assert!(
                    is_trusted(chain, bundle),
                    "after {} on {}, {what} is rejected",
                    step.action,
                    step.on
                );
            }
        };
        let now = &self.etcd.stored().files;
        let mut trusted = Vec::from_iter(self.clients.values().map(|chains| chains[0].clone()));
        trusted.extend(named(&self.first_files, "ca.crt"));
        trusted.dedup();
        ensure(named(now, "apiserver.crt"), trusted, "an apiserver");
        let clients = self.clients.values().map(|chains| chains[1].clone());
        ensure(clients.collect(), named(now, "ca.crt"), "a client");
        let proxy_cas = [
            named(now, "front-proxy-ca.crt"),
            named(&self.first_files, "front-proxy-ca.crt"),
        ];
        ensure(
            named(now, "front-proxy-client.crt"),
            proxy_cas.concat(),
            "the front proxy",
        );
    }

    fn plan(&self, options: &Options, keep_old: bool) -> Plan {
        plan(&request(keep_old), options, &self.etcd.simulator).unwrap()
    }

    fn run(&mut self, options: &Options, keep_old: bool) -> Plan {
        let plan = self.plan(options, keep_old);
        plan.steps.iter().for_each(|step| self.apply(step));
        plan
    }

    fn check_end(&self, keys: &[Key]) {
        assert!(
            !self.is_rotating() && self.old_watches.is_empty(),
            "{:?}",
            self.old_watches
        );
        assert!(self.etcd.loaded == self.etcd.on_disk());
        for key in READ_AT_START.into_iter().filter(|key| keys.contains(key)) {
            assert_eq!(self.loaded(key), [Some(RotationStage::Retire); 3]);
        }
        for (first, last) in self.first_files.iter().zip(&self.etcd.stored().files) {
            let key = match first.path.to_string_lossy() {
                _ if first.is_for_etcd => Key::EtcdCa,
                path if path.contains("front-proxy") => Key::FrontProxyCa,
                _ => Key::Ca,
            };
            let is_kept = first.certificates().any(|old| {
                last.certificates()
                    .any(|new| new.public_key.same_key(&old.public_key))
            });
            assert_eq!(is_kept, !keys.contains(&key), "{}", last.shown.display());
        }
    }
}

fn request(keep_old: bool) -> Request {
    Request::Certificates(CertificateRequest::RotateKeys(KeysRequest {
        keys: KeyChoice::UnderWay,
        options: RotateOptions {
            keep_old,
            ..RotateOptions::default()
        },
    }))
}

fn prepared(keys: &[Key]) -> Model {
    let mut start = masters::cluster();
    masters::prepare(&mut start, keys);
    Model::new(start)
}

/// Kills the run after each step. Another operator has no receipt of it, and plans from the hosts alone.
fn interrupt_everywhere(has_receipt: bool) {
    let mut running = prepared(&Key::ALL);
    let start = running.inventory().clone();
    let first = running.plan(&Options::default(), false);
    let with_receipt = continuing(&request(false), &Options::default(), &first, &start);
    let options = if has_receipt {
        with_receipt
    } else {
        Options::default()
    };
    for step in &first.steps {
        running.apply(step);
        let mut killed = running.clone();
        killed.etcd.simulator.settle();
        if killed.is_rotating() {
            killed.run(&options, false);
        }
        killed.check_end(&Key::ALL);
    }
    running.etcd.simulator.settle();
    assert_finished(&start, &first, running.inventory());
}

#[test]
fn the_rotation_of_all_keys_is_continued_after_a_kill_at_every_step() {
    interrupt_everywhere(true);
}

#[test]
fn the_rotation_of_all_keys_is_finished_without_its_receipt_after_a_kill_at_every_step() {
    interrupt_everywhere(false);
}

/// Asserts that a controller manager restarts at once when its apiserver has been away twice, and that
/// none restarts after the last round has begun, when the run could only wait for its back-off.
fn assert_controller_managers_are_spared(steps: &[Step]) {
    let is_restart = |step: &Step| step.action.to_string() == "restart kube-controller-manager";
    let is_turn = |step: &Step| matches!(step.action, Action::WaitApiserver(_));
    let mut outages = BTreeMap::new();
    for (step, next) in steps.iter().zip(&steps[1..]) {
        let count = outages.entry(step.on.name()).or_insert(0);
        if is_restart(step) {
            *count = 0;
        } else if is_turn(step) {
            *count += 1;
            assert!(*count < 2 || (is_restart(next) && next.on == step.on));
        }
    }
    let last_restart = steps.iter().rposition(is_restart).unwrap();
    let later_turns = steps[last_restart..].iter().filter(|step| is_turn(step));
    assert_eq!(later_turns.count(), 3);
}

#[test]
fn every_set_of_keys_is_replaced_in_one_run_or_in_two_and_shares_its_restarts() {
    // etcd's CA alone has a planner of its own.
    for bits in (1..32).filter(|bits| *bits != 16) {
        let keys = Vec::from_iter(
            Key::ALL
                .into_iter()
                .enumerate()
                .filter(|(index, _)| bits >> index & 1 == 1)
                .map(|(_, key)| key),
        );
        let mut at_once = prepared(&keys);
        let mut in_two = at_once.clone();
        let steps = at_once.run(&Options::default(), false).steps;
        at_once.check_end(&keys);
        assert_controller_managers_are_spared(&steps);
        let restarts = steps
            .iter()
            .filter(|step| matches!(step.action, Action::WaitApiserver(_)))
            .count();
        assert_eq!(
            restarts,
            if READ_AT_START.iter().any(|key| keys.contains(key)) {
                9
            } else {
                3
            },
            "{keys:?}"
        );

        in_two.run(&Options::default(), true);
        assert!(
            in_two.is_rotating()
                && in_two
                    .on_disk
                    .values()
                    .all(|stage| *stage < RotationStage::Retire)
        );
        assert!(in_two.plan(&Options::default(), true).is_empty());
        in_two.run(&Options::default(), false);
        in_two.check_end(&keys);
    }
}

#[test]
fn a_run_that_had_only_the_ending_left_is_not_followed_by_another_rotation() {
    use crate::commands::cert_lifetime::keys::was_killed_at_its_end;
    let model = prepared(&[Key::Ca]);
    let mut plan = model.plan(&Options::default(), true);
    let is_over = |plan: &Plan| {
        let options = Options::default();
        was_killed_at_its_end(&continuing(
            &request(false),
            &options,
            plan,
            model.inventory(),
        ))
    };
    assert!(!is_over(&plan));
    plan.steps
        .retain(|step| matches!(step.action, Action::RestartProgram(_)));
    assert!(is_over(&plan));
}

#[test]
fn copies_of_tokens_stop_the_first_run_and_only_that() {
    for is_plugin in [false, true] {
        let keys = [Key::ServiceAccounts];
        let mut model = prepared(&keys);
        let facts = &mut model.etcd.simulator.facts.keys;
        if is_plugin {
            facts.daemon_sets.push((
                "a/copy".to_owned(),
                vec!["quay.io/calico/node:v3".to_owned()],
            ));
        } else {
            facts
                .token_secrets
                .push(("a/copy".to_owned(), Some("old".to_owned())));
        }
        let first = model.run(&Options::default(), false);
        assert!(model.is_rotating() && first.notes.iter().any(|note| note.contains("a/copy")));
        // A run that was killed after its last step has not told the operator what to do.
        let with_receipt = continuing(
            &request(false),
            &Options::default(),
            &first,
            model.inventory(),
        );
        assert!(model.plan(&with_receipt, false).is_empty());
        let last = model.run(&Options::default(), false);
        assert_eq!(
            last.steps
                .iter()
                .any(|step| matches!(step.action, Action::RefillTokens(_))),
            !is_plugin
        );
        model.check_end(&keys);
    }
}

#[test]
fn stale_tokens_stop_the_first_run_although_its_restarts_reset_their_count() {
    let keys = [Key::ServiceAccounts];
    let mut model = prepared(&keys);
    model.etcd.simulator.facts.keys.stale_tokens = Some("it has seen some".to_owned());
    let first = model.run(&Options::default(), false);
    assert!(model.is_rotating());
    model.etcd.simulator.facts.keys.stale_tokens = None;
    let killed = continuing(
        &request(false),
        &Options::default(),
        &first,
        model.inventory(),
    );
    assert!(model.plan(&killed, false).is_empty());
    model.run(&Options::default(), false);
    model.check_end(&keys);
}

#[test]
fn a_key_that_is_published_outside_does_not_sign_in_the_first_run() {
    for flag in ["issuer", "jwks-uri"] {
        let keys = [Key::Ca, Key::ServiceAccounts];
        let mut model = prepared(&keys);
        model.etcd.simulator.facts.keys.masters[1].pods[0] =
            masters::apiserver_pod(&format!("service-account-{flag}=https://keys.test/prod"));
        let first = model.run(&Options::default(), false);
        assert!(first.notes.iter().any(|note| note.contains("keys.test")));
        assert_eq!(
            model.loaded(Key::ServiceAccounts),
            [Some(RotationStage::Accept); 3]
        );
        let killed = continuing(
            &request(false),
            &Options::default(),
            &first,
            model.inventory(),
        );
        assert!(model.plan(&killed, false).is_empty());
        model.run(&Options::default(), false);
        model.check_end(&keys);
    }
}
