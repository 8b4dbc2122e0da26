//! Plans, steps, and their outcomes.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use etcdha_model::{MemberId, NodeName};
use serde::{Deserialize, Serialize};

use super::actions::Action;
use super::setting_change::SettingChange;
use super::target::Target;

/// An ordered list of steps, with the results of the preflight checks.
///
/// The fields after `settings` only serve to present it, and are not stored in receipts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredPlan", into = "StoredPlan")]
pub struct Plan {
    /// The command that made it, such as `member add`.
    pub command: String,
    /// One line: the plan's purpose and the cluster's state.
    pub headline: String,
    /// What takes the place of the cluster's data, if the plan replaces that.
    pub replacement: Option<DataReplacement>,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The checks that passed on the real state, never on a predicted one.
    pub checked: Vec<String>,
    /// What the operator should know before confirming. A note is a warning unless it is also
    /// among the `details`.
    pub notes: Vec<String>,
    /// Sentences on what will be different afterwards, in addition to what the steps show.
    pub differences: Vec<String>,
    /// The settings that get other values.
    pub settings: Vec<SettingChange>,
    /// A line for each value of a key or an object that is set back.
    pub replaced_values: Vec<String>,
    /// Those of the notes that only describe the steps.
    pub details: Vec<String>,
    /// Sentences on what is due, but left to a later run because the operator has asked for that.
    pub postponed: Vec<String>,
    /// Its name as a phase of a longer plan, if the headline does not suit that.
    pub title: Option<String>,
    /// The phases, if it was joined from several plans.
    pub phases: Vec<PlanPhase>,
}

/// What the operator must know first about a plan that replaces a cluster's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataReplacement {
    /// A sentence that says whose data it is, and from which moment.
    pub source: String,
    /// What will be lost, such as `3 revisions after the snapshot`. It is `None` if no write is.
    pub loss: Option<String>,
}

/// A part of a joined plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanPhase {
    /// What it does, in a few words.
    pub title: String,
    /// The indices of its steps. It has none if they can't be predicted.
    pub steps: Range<usize>,
    /// The members that it will restart by steps that can't be predicted.
    pub restarts: Vec<NodeName>,
    /// True if those steps will start another release of etcd.
    pub changes_release: bool,
}

/// A plan as any release has stored it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredPlan {
    command: String,
    headline: String,
    steps: Vec<Step>,
    /// True if each step depends only on its own host. In 0.1.0, steps did not say so themselves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    hosts_at_once: bool,
    checked: Vec<String>,
    notes: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    differences: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    settings: Vec<SettingChange>,
}

impl From<Plan> for StoredPlan {
    fn from(plan: Plan) -> Self {
        let is_independent = |step: &Step| step.depends_on == DependsOn::OwnHost;
        Self {
            hosts_at_once: !plan.is_empty() && plan.steps.iter().all(is_independent),
            command: plan.command,
            headline: plan.headline,
            steps: plan.steps,
            checked: plan.checked,
            notes: plan.notes,
            differences: plan.differences,
            settings: plan.settings,
        }
    }
}

impl From<StoredPlan> for Plan {
    fn from(mut stored: StoredPlan) -> Self {
        if stored.hosts_at_once {
            stored.steps = stored.steps.into_iter().map(Step::independent).collect();
        }
        Self {
            command: stored.command,
            headline: stored.headline,
            steps: stored.steps,
            checked: stored.checked,
            notes: stored.notes,
            differences: stored.differences,
            settings: stored.settings,
            ..Self::default()
        }
    }
}

impl Plan {
    /// True if there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns the steps with these numbers, which count from 1.
    pub fn numbered(&self, numbers: &[usize]) -> Vec<Step> {
        let step = |number: &usize| self.steps.get(number.checked_sub(1)?).cloned();
        numbers.iter().filter_map(step).collect()
    }

    /// Everywhere that the steps change something.
    pub fn targets(&self) -> BTreeSet<Target> {
        self.steps.iter().flat_map(Step::targets).collect()
    }

    /// Its name as a phase of a longer plan.
    pub fn phase_title(&self) -> &str {
        self.title.as_deref().unwrap_or(&self.headline)
    }

    /// Adds a note that is no warning.
    pub fn add_detail(&mut self, note: impl Into<String>) {
        let note = note.into();
        extend_distinct(&mut self.notes, [note.clone()]);
        extend_distinct(&mut self.details, [note]);
    }

    /// The notes that are warnings.
    pub fn warnings(&self) -> impl Iterator<Item = &String> {
        let notes = self.notes.iter();
        notes.filter(|note| !self.details.contains(note))
    }

    /// Appends another plan as the next phase, with its notes and checks. A plan that has phases
    /// keeps them.
    pub fn append_phase(&mut self, phase: Plan) {
        let start = self.steps.len();
        if phase.phases.is_empty() && !phase.is_empty() {
            self.phases.push(PlanPhase {
                title: phase.phase_title().to_owned(),
                steps: start..start + phase.steps.len(),
                restarts: Vec::new(),
                changes_release: false,
            });
        }
        for mut inner in phase.phases {
            inner.steps = start + inner.steps.start..start + inner.steps.end;
            self.phases.push(inner);
        }
        self.steps.extend(phase.steps);
        extend_distinct(&mut self.checked, phase.checked);
        extend_distinct(&mut self.notes, phase.notes);
        extend_distinct(&mut self.details, phase.details);
        extend_distinct(&mut self.differences, phase.differences);
        extend_distinct(&mut self.settings, phase.settings);
        extend_distinct(&mut self.postponed, phase.postponed);
    }
}

fn extend_distinct<T: PartialEq>(all: &mut Vec<T>, more: impl IntoIterator<Item = T>) {
    for item in more {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}

/// One change or one wait.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// Where it happens.
    pub on: Target,
    /// The earlier steps that it waits for.
    #[serde(default, skip_serializing_if = "DependsOn::is_everything")]
    pub depends_on: DependsOn,
    /// What is done.
    pub action: Action,
    /// The voting members after this step, if membership matters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<VotersAfter>,
}

/// What a step waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DependsOn {
    /// All earlier steps. All later ones wait for it, so it runs alone.
    #[default]
    Everything,
    /// All earlier steps. Later ones wait for those too, but not for this one, so it begins a group
    /// that runs together. It can't use the CA.
    EarlierSteps,
    /// The earlier steps of its host, and those that run alone. It can't use the CA.
    OwnHost,
    /// Only the earlier steps that run alone. It can't use the CA either.
    Nothing,
}

impl DependsOn {
    fn is_everything(&self) -> bool {
        *self == Self::Everything
    }
}

impl Step {
    /// A step that runs alone.
    pub fn new(on: impl Into<Target>, action: Action) -> Self {
        Self {
            on: on.into(),
            depends_on: DependsOn::Everything,
            action,
            voters: None,
        }
    }

    /// Lets it overlap with the steps of other hosts: see [`DependsOn::OwnHost`].
    #[must_use]
    pub fn independent(mut self) -> Self {
        self.depends_on = DependsOn::OwnHost;
        self
    }

    /// Lets it overlap with the later steps of other hosts: see [`DependsOn::EarlierSteps`].
    #[must_use]
    pub fn beginning_group(mut self) -> Self {
        self.depends_on = DependsOn::EarlierSteps;
        self
    }

    /// Lets it overlap with the steps of its own host, too: see [`DependsOn::Nothing`].
    #[must_use]
    pub fn unordered(mut self) -> Self {
        self.depends_on = DependsOn::Nothing;
        self
    }

    /// Shows who votes after it.
    #[must_use]
    pub fn with_voters(mut self, voters: impl Into<Option<VotersAfter>>) -> Self {
        self.voters = voters.into();
        self
    }

    /// The host of a step that changes one host only.
    pub fn host(&self) -> Option<Target> {
        let mut targets = self.targets();
        let last = targets.pop();
        last.filter(|host| targets.is_empty() && *host != Target::Cluster)
    }

    fn targets(&self) -> Vec<Target> {
        let named = self.action.nodes();
        if named.is_empty() {
            vec![self.on.clone()]
        } else {
            named.into_iter().map(Target::from).collect()
        }
    }
}

/// The voting members after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VotersAfter {
    /// How many vote.
    pub voters: usize,
    /// How many may fail.
    pub tolerates: usize,
}

/// To what extent a step can be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reversibility {
    /// It changes nothing.
    NotNeeded,
    /// The previous state is restored.
    Exact,
    /// It is reverted, but not exactly; the text says how.
    BestEffort(&'static str),
    /// It is reverted, except for something that is left in place; the text says what.
    Leaves(&'static str),
    /// It can't be undone; the text says what to do instead.
    Irreversible(String),
}

impl fmt::Display for Reversibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotNeeded => write!(f, "-"),
            Self::Exact => write!(f, "exact"),
            Self::BestEffort(what) | Self::Leaves(what) => write!(f, "{what}"),
            Self::Irreversible(instead) => write!(f, "none: {instead}"),
        }
    }
}

/// The result of a finished step, with the data needed to undo it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Outcome {
    /// Nothing to remember.
    #[default]
    Plain,
    /// A file was created.
    Created {
        /// SHA-256 of what was written, so that undoing never removes something else.
        sha256: String,
    },
    /// A file was replaced, and the old one backed up.
    Replaced {
        /// Where the old contents are, on the same node.
        backup: PathBuf,
        /// SHA-256 of what was written.
        sha256: String,
    },
    /// Nothing had to be changed.
    Unchanged,
    /// Several files were created.
    CreatedFiles {
        /// The files, in the order of writing.
        paths: Vec<PathBuf>,
        /// Deviations from what was requested.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Files were written, and those they replaced were backed up.
    Files {
        /// Files that did not exist before.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        created: Vec<CreatedFile>,
        /// Files that replaced others.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replaced: Vec<ReplacedFile>,
        /// Deviations from what was requested.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Objects were to be removed from a store.
    RemovedFromStore {
        /// Why one of them is still there. That stops no other removal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        problem: Option<String>,
        /// True if the problem is a lock, which will end by itself.
        is_locked: bool,
        /// True if the bucket keeps the removed objects as earlier versions.
        is_only_hidden: bool,
    },
    /// A member was restored.
    Restored {
        /// The HashKV that it will report.
        hash_kv: u32,
        /// The revision of that hash.
        revision: i64,
    },
    /// A learner was added.
    Learner { id: MemberId },
    /// Something was measured; the text is for people.
    Noted {
        /// What was found.
        text: String,
    },
}

impl Outcome {
    /// Returns the path of the backup, for a step that replaced one file.
    pub fn backup(&self) -> Option<&Path> {
        match self {
            Self::Replaced { backup, .. } => Some(backup),
            Self::Files { replaced, .. } => replaced.first().map(|it| it.before.backup.as_path()),
            _ => None,
        }
    }
}

/// A file that a step created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CreatedFile {
    /// The node.
    pub on: String,
    /// Its path there.
    pub path: PathBuf,
    /// SHA-256 of what was written, so that undoing never removes something else.
    pub sha256: String,
}

/// A file that a step replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplacedFile {
    /// The node.
    pub on: String,
    /// Its path there.
    pub path: PathBuf,
    /// SHA-256 of what was written, so that undoing never overwrites something else.
    pub sha256: String,
    /// The backup of the old file.
    pub before: FileBackup,
}

/// The backup of a replaced file, with the original's mode and owner. The backup itself always has
/// mode 0600.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileBackup {
    /// The backup's path, on the same node.
    pub backup: PathBuf,
    /// The file's permission bits.
    pub mode: u32,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
}
