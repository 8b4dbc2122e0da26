//! A plan in the making, with the files as its steps will have left them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use etcdha_inventory::certificate_files::{
    BACKDATE, CertificateFile, CertificateFiles, CertificateUse,
};
use etcdha_model::{NodeName, Refusal, RefusalId};
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_pki::{CertificateAuthority, reissue, reissue_for_key};
use etcdha_steps::certificate_file::Chain;
use etcdha_steps::{Action, Plan, ReplaceCertificates, Step, Transient, VerifyServed};
use jiff::Timestamp;

use super::Renewal;
use super::applications::{handover, keep_replaced};
use crate::rolling::MemberEdit;

pub(super) struct Draft<'a> {
    pub(super) request: &'a Renewal<'a>,
    pub(super) observed: &'a CertificateUse,
    pub(super) stored: CertificateFiles,
    /// The programs that have to restart.
    pub(super) due: BTreeSet<(NodeName, &'static str)>,
    /// The flags with which members restart.
    pub(super) edits: BTreeMap<NodeName, MemberEdit>,
    pub(super) plan: Plan,
    /// Sentences on what the command is asked to do, and the plan leaves undone.
    pub(super) exceptions: Vec<String>,
    /// The nodes that the command is about, and that can't be reached.
    pub(super) missed_nodes: Vec<NodeName>,
}

impl<'a> Draft<'a> {
    /// A process that an interrupted run was to end is due if it still runs.
    pub(super) fn new(request: &'a Renewal<'a>) -> Self {
        let observed = request.found;
        let mut draft = Self {
            request,
            observed,
            stored: observed.stored.clone(),
            due: BTreeSet::new(),
            edits: BTreeMap::new(),
            plan: Plan::default(),
            exceptions: Vec::new(),
            missed_nodes: Vec::new(),
        };
        for step in draft.earlier_steps() {
            let old = match &step.action {
                Action::RestartProgram(restart) => &restart.old,
                Action::WaitRestarted(wait) => wait.old_process.as_slice(),
                _ => continue,
            };
            let left = observed.programs.iter().filter(|((node, _), program)| {
                step.on == node.into()
                    && program
                        .processes
                        .iter()
                        .any(|process| old.contains(process))
            });
            draft.due.extend(left.map(|(key, _)| key.clone()));
        }
        draft
    }

    /// The steps of the run that is continued.
    pub(super) fn earlier_steps(&self) -> &'a [Step] {
        self.request
            .options
            .interrupted
            .as_ref()
            .map_or(&[], |receipt| &receipt.plan.steps)
    }

    /// Adds a step for each node on which `edit` changes a chain. They run one after the other, so
    /// all are done before the next edit begins.
    pub(super) fn edit(
        &mut self,
        what: &str,
        mut edit: impl FnMut(&CertificateFile, &mut Chain) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let mut by_node: BTreeMap<_, (Vec<_>, Vec<_>)> = BTreeMap::new();
        let mut handovers = Vec::new();
        for file in &mut self.stored.files {
            let mut new = file.chains.clone();
            new.iter_mut().try_for_each(|chain| edit(file, chain))?;
            if let Some(application) = self.observed.stored.application_of(file)
                && let Some(old) = file.certificates().next()
                && !new.iter().flatten().any(|held| held == old)
            {
                self.plan.steps.push(keep_replaced(&file.path, old));
                handovers.push(handover(&application.name, &file.path));
            }
            if new != file.chains {
                let old = std::mem::replace(&mut file.chains, new.clone());
                by_node
                    .entry(file.node.clone())
                    .or_default()
                    .extend([(file.path.clone(), [old, new])]);
                self.due.extend(
                    file.readers
                        .iter()
                        .map(|reader| (file.node.clone(), *reader)),
                );
            }
        }
        for sentence in handovers {
            self.note(sentence);
        }
        self.leave_to_operator();
        for (node, (paths, edits)) in by_node {
            let keys = paths
                .iter()
                .zip(&edits)
                .filter_map(|(path, [old, new]): (&PathBuf, _)| {
                    let key = self.observed.new_keys.get(&(node.clone(), path.clone()))?;
                    let is_its = |chains: &[Chain]| {
                        let mut all = chains.iter().flatten();
                        all.any(|held| {
                            held.public_key.spki_der.as_deref() == Some(key.key.public_key_der())
                        })
                    };
                    (is_its(new) && !is_its(old)).then(|| (path.clone(), key.clone()))
                });
            let step = ReplaceCertificates {
                keys: Transient::new(keys.collect()),
                what: what.to_owned(),
                paths,
                edits: Transient::new(edits),
            };
            self.plan
                .steps
                .push(Step::new(&node, Action::ReplaceCertificates(step)));
        }
        Ok(())
    }

    /// Takes the programs that etcdha can't restart from those that are due.
    fn leave_to_operator(&mut self) {
        let observed = self.observed;
        let (due, unknown): (BTreeSet<_>, _) = std::mem::take(&mut self.due)
            .into_iter()
            .partition(|key| observed.programs.contains_key(key));
        self.due = due;
        for key in unknown
            .iter()
            .filter(|key| observed.stored.other_pods.contains_key(key))
        {
            let (node, name) = key;
            tracing::info!(%node, pod = name, "a pod reads a changed file, and is not restarted");
            self.except(format!(
                "The static pod {name} on {node} reads a file that changes. etcdha can't restart \
                 it, so restart it yourself."
            ));
        }
    }

    /// Gives each leaf of the CA `old` in the wanted files a new key, and a certificate from `authority`
    /// that lasts as long and is followed by `cross`.
    pub(super) fn replace_leaves(
        &mut self,
        what: &str,
        old: &CertificateFacts,
        authority: &CertificateAuthority,
        cross: &[CertificateFacts],
        is_wanted: impl Fn(&CertificateFile) -> bool,
    ) -> Result<(), Refusal> {
        let observed = self.observed;
        let mut keyless = Vec::new();
        self.edit(what, |file, chain| {
            let is_old = |leaf: &&CertificateFacts| is_wanted(file) && is_leaf_of(leaf, old);
            let Some(leaf) = chain.first().filter(is_old) else {
                return Ok(());
            };
            let Some(new) = observed
                .new_keys
                .get(&(file.node.clone(), file.path.clone()))
            else {
                keyless.push(file.clone());
                return Ok(());
            };
            let validity = same_lifetime(leaf, authority, observed.now);
            let der = reissue_for_key(&leaf.der, new.key.public_key(), authority, validity)
                .map_err(|error| cannot_sign(&error))?;
            let leaf = CertificateFacts::from_der(&der).map_err(|error| cannot_sign(&error))?;
            *chain = [&[leaf], cross].concat();
            Ok(())
        })?;
        for file in keyless {
            let path = file.shown.display();
            if !file.servers.is_empty() || !file.readers.is_empty() {
                let what =
                    format!("{path} can't get a new key, because it does not have exactly one");
                return Err(Refusal::new(
                    RefusalId::KeyUnusable,
                    what,
                    "give it one user with its key, and run this again",
                ));
            }
            self.note(format!(
                "{path} is not replaced, because it does not have exactly one key."
            ));
        }
        Ok(())
    }

    pub(super) fn has_kubernetes(&self) -> bool {
        self.request.spec.control_planes().next().is_some()
    }

    pub(super) fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.plan.notes.contains(&note) {
            self.plan.notes.push(note);
        }
    }

    /// Adds a note that the result repeats, because it would be untrue without it.
    pub(super) fn except(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.exceptions.contains(&note) {
            self.exceptions.push(note.clone());
        }
        self.note(note);
    }

    /// Names the nodes that can't be reached. Those that the command `is_about` are exceptions.
    pub(super) fn note_unreachable(&mut self, is_about: impl Fn(&NodeName) -> bool) {
        for name in &self.observed.stored.unreachable {
            let note = format!("{name} can't be reached, and keeps its certificates.");
            if is_about(name) {
                self.missed_nodes.push(name.clone());
                self.except(note);
            } else {
                self.note(note);
            }
        }
    }

    /// Adds a step that overlaps with those of other nodes.
    pub(super) fn push_parallel(&mut self, node: &NodeName, action: Action) {
        self.plan.steps.push(Step::new(node, action).independent());
    }

    /// Adds the comparison of what is served with the files, for the programs that `serve`.
    pub(super) fn verify_served(&mut self, serves: impl Fn(&NodeName, &'static str) -> bool) {
        for node in self.request.spec.all_but_workers().map(|node| &node.name) {
            let servers = self.stored.on(node).flat_map(|file| {
                let servers = file
                    .servers
                    .iter()
                    .filter(|(program, _)| serves(node, program));
                servers.map(|(_, server)| (server.host.clone(), server.port, file.path.clone()))
            });
            let step = VerifyServed {
                servers: servers.collect(),
                deadline_seconds: self.request.options.wait_seconds,
            };
            if !step.servers.is_empty() {
                self.push_parallel(node, Action::VerifyServed(step));
            }
        }
    }

    pub(super) fn finish(mut self, command: &str, what: &str) -> Plan {
        self.plan.checked.push(format!(
            "the clocks agree that it is {}",
            date(self.observed.now)
        ));
        Plan {
            command: command.to_owned(),
            headline: format!("{what} of cluster {}", self.request.spec.name),
            ..self.plan
        }
    }
}

pub fn is_leaf_of(certificate: &CertificateFacts, ca: &CertificateFacts) -> bool {
    !certificate.is_ca() && signed_by(certificate, ca).is_ok()
}

/// Returns a period from now on that is as long as that of `old`, and ends with its CA at the latest.
pub(super) fn same_lifetime(
    old: &CertificateFacts,
    authority: &CertificateAuthority,
    now: Timestamp,
) -> RangeInclusive<Timestamp> {
    let start = now - BACKDATE;
    let end = start.checked_add(old.not_after.duration_since(old.not_before));
    start..=end.unwrap_or(old.not_after).min(authority.not_after())
}

pub(super) fn date(time: Timestamp) -> String {
    time.strftime("%F").to_string()
}

/// Signs each certificate once, however many files have it.
#[derive(Default)]
pub(super) struct Successors(BTreeMap<Vec<u8>, CertificateFacts>);

impl Successors {
    pub(super) fn sign(
        &mut self,
        old: &CertificateFacts,
        authority: &CertificateAuthority,
        validity: RangeInclusive<Timestamp>,
    ) -> Result<CertificateFacts, Refusal> {
        if let Some(new) = self.0.get(&old.der) {
            return Ok(new.clone());
        }
        let der = reissue(&old.der, authority, validity).map_err(|error| cannot_sign(&error))?;
        let new = CertificateFacts::from_der(&der).map_err(|error| cannot_sign(&error))?;
        self.0.insert(old.der.clone(), new.clone());
        Ok(new)
    }
}

pub fn cannot_sign(why: &dyn std::fmt::Display) -> Refusal {
    Refusal::new(
        RefusalId::CaUnusable,
        format!("a certificate can't be signed: {why}"),
        "correct that, and run this again",
    )
}
