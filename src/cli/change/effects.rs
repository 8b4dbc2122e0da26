//! What a long plan amounts to: what will be different, what restarts, and what can't be undone.
//!
//! Invariant: the length of these lists does not depend on the number of workers, and every step
//! that can't be undone is accounted for, by its own description if it has no other here.

use std::collections::BTreeSet;

use etcdha_planner::commands::cert_lifetime::renew::RENEW_LEAVES;
use etcdha_steps::{Action, InitPart, JoinPart, KubeProxyEdit, Plan, Reversibility, Step};

/// A longer list of names ends with the number of the others.
const MAX_NAMES: usize = 4;

/// Stands for a list of names in a phrase.
const NAMES: &str = "{names}";

/// The effects of a plan, as phrases and sentences.
#[derive(Debug)]
pub(super) struct Effects {
    pub(super) differences: Vec<String>,
    pub(super) restarts: Vec<String>,
    pub(super) irreversible: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Effects {
    pub(super) fn of(plan: &Plan) -> Self {
        let two_voters = passes_two_voters(&plan.steps).then(|| {
            "Until the third etcd member votes, losing one of the two stops writes.".to_owned()
        });
        Self {
            differences: differences(plan),
            restarts: restarts(plan),
            irreversible: irreversible(&plan.steps),
            warnings: two_voters.into_iter().chain(warnings(plan)).collect(),
        }
    }
}

/// Lists names, but only the first few of many.
pub(super) fn some_names(names: &[impl AsRef<str>]) -> String {
    let names: Vec<_> = names.iter().map(AsRef::as_ref).collect();
    if names.len() <= MAX_NAMES {
        return names.join(", ");
    }
    let (shown, others) = names.split_at(MAX_NAMES - 1);
    format!("{} and {} more", shown.join(", "), others.len())
}

/// The hosts that steps are about, in the order of their first steps.
pub(super) fn hosts_of(steps: &[Step]) -> Vec<&str> {
    let mut seen = BTreeSet::new();
    let hosts = steps.iter().filter_map(subject);
    hosts.filter(|host| seen.insert(*host)).collect()
}

/// The node that a step is about. Some steps run elsewhere, such as on a master that has kubectl.
fn subject(step: &Step) -> Option<&str> {
    match &step.action {
        Action::DrainNode(drain) => Some(&drain.name),
        Action::AddLearner(add) => Some(add.member.name.as_str()),
        Action::RemoveMember(remove) => Some(&remove.name),
        Action::DeleteNode(delete) => step.on.node().or(Some(&delete.name)),
        _ => step.on.node(),
    }
}

/// Phrases in the order of their first use, each with the names for its [`NAMES`].
#[derive(Default)]
struct Phrases(Vec<(String, Vec<String>)>);

impl Phrases {
    fn add(&mut self, phrase: &str, name: &str) {
        match self.0.iter_mut().find(|(known, _)| known == phrase) {
            Some((_, names)) if names.iter().any(|known| known == name) => {}
            Some((_, names)) => names.push(name.to_owned()),
            None => self.0.push((phrase.to_owned(), vec![name.to_owned()])),
        }
    }

    fn texts(&self) -> Vec<String> {
        let phrases = self.0.iter();
        phrases
            .map(|(phrase, names)| phrase.replace(NAMES, &some_names(names)))
            .collect()
    }
}

/// The nodes that the steps with a wanted action are about.
fn subjects(steps: &[Step], is_wanted: impl Fn(&Action) -> bool) -> BTreeSet<&str> {
    let wanted = steps.iter().filter(|step| is_wanted(&step.action));
    wanted.filter_map(subject).collect()
}

fn makes_master(action: &Action) -> bool {
    match action {
        Action::KubeadmInit(init) => matches!(
            init.part,
            InitPart::Cluster | InitPart::OtherMaster | InitPart::Restored
        ),
        Action::KubeadmJoin(join) => join.part != JoinPart::Node,
        Action::MarkMaster(_) => true,
        _ => false,
    }
}

/// Returns sentences on what is different afterwards, apart from the values of settings.
pub(in crate::cli) fn differences(plan: &Plan) -> Vec<String> {
    let masters = subjects(&plan.steps, makes_master);
    let joining = subjects(&plan.steps, |action| {
        matches!(action, Action::KubeadmJoin(_))
    });
    let mut phrases = Phrases::default();
    for step in &plan.steps {
        let name = subject(step).unwrap_or_default();
        match &step.action {
            action if makes_master(action) => phrases.add("New masters: {names}.", name),
            Action::KubeadmJoin(_) if !masters.contains(name) => {
                phrases.add("New workers: {names}.", name);
            }
            Action::Promote(_) if !masters.contains(name) => {
                phrases.add("New etcd members: {names}.", name);
            }
            Action::RemoveMember(_) => phrases.add("Removed from etcd: {names}.", name),
            Action::RetireMember(_) => {
                phrases.add("etcd's data on {names} is set aside.", name);
            }
            Action::DeleteNode(_) | Action::KubeadmReset(_) if !joining.contains(name) => {
                phrases.add("No longer in the cluster: {names}.", name);
            }
            Action::SetConfigMapServer(set) if set.from != set.to => {
                let endpoint = set.to.endpoint().to_string();
                phrases.add("Nodes reach the API at {names}.", &endpoint);
            }
            Action::InstallFiles(_) | Action::ImportImages(_) => {
                phrases.add("Programs are installed on {names}.", name);
            }
            Action::ReloadService(_) if plan.command != "certs rotate" => {
                phrases.add("The proxies on {names} run as the file says.", name);
            }
            Action::ApplyAddon(addon) => phrases.add("Add-ons applied: {names}.", &addon.name),
            _ => {}
        }
    }
    [phrases.texts(), plan.differences.clone()].concat()
}

fn restarts(plan: &Plan) -> Vec<String> {
    let mut restarted: Vec<(&str, &str)> = Vec::new();
    for step in &plan.steps {
        let on = step.on.name();
        match &step.action {
            Action::BootstrapKubelet(_) => restarted.push(("the kubelet", on)),
            Action::SetServer(set) if set.kubelet.is_some() => restarted.push(("the kubelet", on)),
            Action::SetConfigMapServer(set) if set.name == "kube-proxy" => {
                restarted.push(("kube-proxy", "every node"));
            }
            Action::EditKubeProxy(change) if change.edit == KubeProxyEdit::Restart => {
                restarted.push(("kube-proxy", "every node"));
            }
            Action::RestartKubelet(_) => restarted.push(("the kubelet", on)),
            Action::RestartMember(restart) => {
                restarted.extend(restart.with_kubelet.then_some(("the kubelet", on)));
                restarted.push(("etcd", on));
                if restart.restarts_apiserver() {
                    restarted.push(("the apiserver", on));
                }
            }
            // The wait follows a new manifest that switches leader election on.
            Action::WaitLease(wait)
                if wait.node.is_none() && !is_restarted(plan, step, &wait.program) =>
            {
                restarted.push((&wait.program, on));
            }
            Action::ProveComponent(prove) => restarted.push((prove.serves.program(), on)),
            Action::RepointApiserver(_) => restarted.push(("the apiserver", on)),
            // The proof that follows is counted.
            Action::RestartProgram(restart)
                if restart.old.is_empty() && restart.program == "kube-apiserver" => {}
            Action::RestartProgram(restart) => restarted.push((&restart.program, on)),
            Action::SetService(stop) if !stop.runs && is_started(plan, step, &stop.unit) => {
                restarted.push((&stop.unit, on));
            }
            _ => {}
        }
    }
    for name in plan.phases.iter().flat_map(|phase| &phase.restarts) {
        restarted.push(("etcd", name.as_str()));
    }
    for (program, _) in &mut restarted {
        *program = match *program {
            "kube-apiserver" => "the apiserver",
            "kubelet" => "the kubelet",
            other => other,
        };
    }
    let mut phrases = Phrases::default();
    for restart @ (program, on) in &restarted {
        let times = match restarted.iter().filter(|other| *other == restart).count() {
            1 => String::new(),
            2 => " (twice)".to_owned(),
            times => format!(" ({times} times)"),
        };
        phrases.add(&format!("{program} on {NAMES}{times}"), on);
    }
    phrases.texts()
}

/// True if a step of the plan restarts that program on the host of `wait`.
fn is_restarted(plan: &Plan, wait: &Step, program: &str) -> bool {
    let mut own = plan.steps.iter().filter(|step| step.on == wait.on);
    own.any(|step| matches!(&step.action, Action::RestartProgram(it) if it.program == program))
}

/// True if the plan also starts the unit that `stop` stops.
fn is_started(plan: &Plan, stop: &Step, unit: &str) -> bool {
    let mut own = plan.steps.iter().filter(|step| step.on == stop.on);
    own.any(|step| match &step.action {
        Action::SetService(set) => set.runs && set.unit == unit,
        Action::ReloadService(reload) => reload.unit == unit,
        _ => false,
    })
}

fn irreversible(steps: &[Step]) -> Vec<String> {
    let mut phrases = Phrases::default();
    for step in steps {
        if !matches!(step.action.reversibility(), Reversibility::Irreversible(_)) {
            continue;
        }
        let name = subject(step).unwrap_or(step.on.name());
        let phrase = match &step.action {
            Action::KubeadmInit(_) => "creating the cluster",
            Action::KubeadmJoin(_) | Action::MarkMaster(_) | Action::Promote(_) => {
                "joining {names}"
            }
            Action::RemoveMember(_) | Action::RetireMember(_) => "removing etcd from {names}",
            Action::KubeadmReset(_) | Action::CleanFrontend(_) => "resetting {names}",
            Action::DeleteNode(delete) if delete.saves_labels => "replacing the Nodes of {names}",
            Action::DeleteNode(_) => "deleting the Nodes of {names}, with their labels",
            Action::SetKubeadmState(_) | Action::WaitPublished(_) => {
                "etcd's --initial-cluster-state=existing"
            }
            Action::WaitKubelet(_) => "upgrading the kubelet on {names}",
            Action::KubeadmUpgrade(_) => "upgrading kubeadm's ConfigMaps",
            Action::ProveComponent(proof) if proof.release.is_some() => {
                "upgrading the control plane on {names}"
            }
            Action::ReplaceCertificates(replace) if replace.what == RENEW_LEAVES => {
                "renewing the certificates on {names}"
            }
            Action::WaitRestarted(_) => "restarting etcd on {names}",
            Action::ProveWriteThrough(_) => "restarting the apiserver on {names}",
            Action::RecordRotation(_)
            | Action::InstallKey(_)
            | Action::StoreCa(_)
            | Action::ReplaceCertificates(_)
            | Action::RefillTokens(_)
            | Action::RetireCas(_) => "replacing the keys",
            Action::EncryptSecrets(_) => "encrypting the Secrets",
            Action::ProveComponent(_) => "restarting the control plane on {names}",
            action => &format!("{action} ({NAMES})"),
        };
        phrases.add(phrase, name);
    }
    phrases.texts()
}

/// True if etcd grows to two voting members, and then on.
fn passes_two_voters(steps: &[Step]) -> bool {
    let voters = steps.iter().filter_map(|step| step.voters);
    let mut from_two = voters.skip_while(|after| after.voters != 2);
    from_two.any(|after| after.voters == 3)
}

/// The plan's warnings. Those that differ only in the name of their host become one.
fn warnings(plan: &Plan) -> Vec<String> {
    let hosts: BTreeSet<_> = hosts_of(&plan.steps).into_iter().collect();
    let mut groups = Phrases::default();
    for warning in plan.warnings() {
        let parts = || warning.split_inclusive([' ', ':', ',']);
        let host = parts().map(word_of).find(|word| hosts.contains(word));
        let host = host.unwrap_or(NAMES);
        let general = parts().map(|part| {
            if word_of(part) == host {
                part.replacen(host, NAMES, 1)
            } else {
                part.to_owned()
            }
        });
        groups.add(&general.collect::<String>(), host);
    }
    let sentence = |(general, names): &(String, Vec<String>)| {
        let (first, others) = names.split_first()?;
        let warning = general.replace(NAMES, first);
        Some(match others {
            [] => warning,
            _ => {
                let warning = warning.trim_end_matches('.');
                format!("{warning}. The same holds for {}.", some_names(others))
            }
        })
    };
    groups.0.iter().filter_map(sentence).collect()
}

fn word_of(part: &str) -> &str {
    part.trim_end_matches([' ', ':', ',', '.'])
}
