//! What receipts say about members that leave. They only tell where to look: a change is planned from what is found there.

use std::path::Path;

use crate::model::{ClusterSpec, MemberId, NodeName};
use crate::plan::{Action, ClusterRecord, Receipt};

use super::receipt_owner::is_of_another;
use super::receipts::read_all;

/// Removals that were begun and not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Departures {
    /// Members that an unfinished run is about to remove.
    pub leaving: Vec<MemberId>,
    /// Hosts that may still have what a removed member ran with.
    pub uncleaned: Vec<NodeName>,
    /// The host whose member the latest run has promoted as a replacement.
    pub replaced: Option<NodeName>,
    /// Nodes in whose place `member replace --with` has promoted another one.
    pub superseded: Vec<NodeName>,
}

impl Departures {
    /// Reads the cluster's receipts; those that can't be read tell nothing.
    pub fn read(spec: &ClusterSpec, receipts: &Path) -> Self {
        let (cluster, mut found) = (ClusterRecord::of(spec), Self::default());
        for known in read_all(receipts).unwrap_or_default().receipts {
            if !is_of_another(&known.receipt, Some(&cluster)) {
                found.learn(spec, &known.receipt);
            }
        }
        found.uncleaned.retain(|name| spec.member(name).is_some());
        found
    }

    fn learn(&mut self, spec: &ClusterSpec, receipt: &Receipt) {
        self.replaced = None;
        for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps) {
            match &step.action {
                Action::RemoveMember(remove) => {
                    self.leaving.retain(|id| *id != remove.id);
                    self.leaving
                        .extend(receipt.is_unfinished().then_some(remove.id));
                    if record.state.has_begun() {
                        self.is_clean(&remove.name);
                        self.uncleaned.extend(remove.name.parse::<NodeName>());
                    }
                }
                Action::RetireMember(_) if record.state.is_done() => self.is_clean(&step.on),
                Action::Promote(promote) if record.state.has_begun() => {
                    self.is_clean(&step.on);
                    self.promoted(spec, &promote.member.name, &receipt.arguments);
                }
                _ => {}
            }
        }
    }

    /// The plan is one of `member add`: only the command line tells that it was part of a replacement, and of whom.
    fn promoted(&mut self, spec: &ClusterSpec, joined: &NodeName, arguments: &[String]) {
        let is_typed = |word: &str| arguments.iter().any(|it| it == word);
        self.replaced = is_typed("replace").then(|| joined.clone());
        if self.replaced.is_some() {
            let names = spec.members.iter().map(|member| member.name.clone());
            self.superseded
                .extend(names.filter(|name| is_typed(name.as_str())));
        }
        self.superseded.retain(|name| name != joined);
    }

    fn is_clean(&mut self, host: &str) {
        self.uncleaned.retain(|name| name.as_str() != host);
    }
}
