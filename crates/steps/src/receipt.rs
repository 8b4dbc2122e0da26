//! The record of an applied plan: its steps, which of them ran and when, and their outcomes.
//!
//! It holds no secret, because plans contain none.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::path::PathBuf;

use etcdha_model::{ClusterSpec, NodeName};
use jiff::fmt::strtime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Action, DependsOn, Ending, Outcome, Plan, Reversibility, Step};

/// How the name of a receipt begins.
const TIME_IN_NAME: &str = "%Y-%m-%dT%H-%M-%S%.3fZ";

/// A receipt on disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Receipt {
    /// `etcdha.dev/v1`.
    pub api_version: String,
    /// `Receipt`.
    pub kind: String,
    /// The version of etcdha that wrote it.
    pub etcdha: String,
    /// When the plan was started, by the clock of its machine.
    pub started_at: Timestamp,
    /// The time in its name, if `started_at` would have sorted it before an earlier run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered_at: Option<Timestamp>,
    /// The name of its file, if that has a former name of its command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_as: Option<String>,
    /// What was asked for; absent in receipts of 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Request>,
    /// The command line as typed, without secrets. Only a receipt of 0.1.0 is resumed from it.
    pub arguments: Vec<String>,
    /// False for the first release, which did not record the options that came from variables.
    #[serde(default)]
    pub includes_variables: bool,
    /// The directory the command ran in.
    pub directory: PathBuf,
    /// The machine that it ran on; absent in receipts of 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The user who has started it, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Incremented with each write, so that the later of two copies can be identified.
    #[serde(default)]
    pub revision: u64,
    /// The cluster that was to be changed; absent if only the operator's own files were, and in
    /// receipts of 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterRecord>,
    /// Names of the locks that the run held. Undoing it takes the same locks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// True for a repair, which neither ends nor replaces an earlier run that is unfinished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repair: bool,
    /// True if `doctor --fix` has started it, and so may finish it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_by_doctor: bool,
    /// How it ended; absent while it runs or after a kill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<RunResult>,
    /// The indices of the steps with which a new phase begins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub phases: Vec<usize>,
    /// What has to follow its own steps, and those of the runs that it continues.
    #[serde(default, skip_serializing_if = "Ending::is_empty")]
    pub ending: Ending,
    pub plan: Plan,
    /// One record per step.
    pub steps: Vec<StepRecord>,
}

/// The values of a command's options by long name. A switch has none.
pub type Options = BTreeMap<String, Vec<String>>;

/// Returns options as the words of a command line.
pub fn as_flags(options: &Options) -> Vec<String> {
    let mut flags = Vec::new();
    for (long, values) in options {
        flags.extend(values.is_empty().then(|| format!("--{long}")));
        flags.extend(values.iter().map(|value| format!("--{long}={value}")));
    }
    flags
}

/// What a run was asked to do, independent of how it was spelled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Its name, such as `member replace`.
    pub command: String,
    /// The members that it named or chose.
    pub targets: Vec<String>,
    /// Its positional arguments.
    #[serde(default)]
    pub operands: Vec<String>,
    /// The options that were set, by a flag or by a variable, without secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<Options>,
}

impl Request {
    /// Returns the arguments that express this request.
    pub fn arguments(&self) -> Vec<String> {
        let flags = self.options.as_ref().map(as_flags).unwrap_or_default();
        let command = self.command.split(' ').map(str::to_owned).collect();
        let operands = self.operands.clone();
        if operands.iter().any(|operand| operand.starts_with('-')) {
            [command, flags, vec!["--".to_owned()], operands].concat()
        } else {
            [command, operands, flags].concat()
        }
    }

    /// True if the command was given this flag.
    pub fn has_option(&self, name: &str) -> bool {
        self.options
            .as_ref()
            .is_some_and(|it| it.contains_key(name))
    }
}

/// How a run has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunResult {
    /// All steps are done.
    Done,
    /// A step failed, and nothing is in effect.
    #[serde(rename = "failed, undone")]
    FailedUndone,
    /// A step failed or a phase was refused, and earlier steps are in effect.
    #[serde(rename = "failed, partly applied")]
    FailedPartlyApplied,
    /// `undo` has reverted all steps.
    Undone,
    /// `undo` has reverted some.
    #[serde(rename = "partly undone")]
    PartlyUndone,
    /// A later run has done the rest.
    Continued,
    /// The operator has given it up.
    Abandoned,
}

/// Which cluster a plan was made for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRecord {
    /// Its name in the cluster file.
    pub name: String,
    /// The nodes that the file named.
    pub members: Vec<MemberRecord>,
}

impl ClusterRecord {
    /// The cluster that a file declares.
    pub fn of(spec: &ClusterSpec) -> Self {
        let members = spec.members.iter().map(|member| MemberRecord {
            name: member.name.clone(),
            address: member.address,
        });
        Self {
            name: spec.name.clone(),
            members: members.collect(),
        }
    }
}

/// The state and result of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StepRecord {
    pub state: StepState,
    /// When it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// Its outcome, which is needed to undo it.
    #[serde(default)]
    pub outcome: Outcome,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The state of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    /// Not started.
    #[default]
    Pending,
    /// Started; after a kill it may or may not have taken effect.
    Started,
    /// Finished.
    Done,
    /// Ended with an error.
    Failed,
    /// Rolled back.
    Undone,
}

impl StepState {
    /// True if the step may have had an effect.
    pub fn has_begun(self) -> bool {
        matches!(self, Self::Started | Self::Done | Self::Failed)
    }

    /// True if the step has finished successfully.
    pub fn is_done(self) -> bool {
        self == Self::Done
    }
}

impl Receipt {
    /// Creates a receipt for `plan`, which does not name its machine yet.
    pub fn new(plan: Plan, arguments: Vec<String>, directory: PathBuf, now: Timestamp) -> Self {
        Self {
            api_version: "etcdha.dev/v1".into(),
            kind: "Receipt".into(),
            etcdha: env!("CARGO_PKG_VERSION").into(),
            started_at: now,
            ordered_at: None,
            stored_as: None,
            arguments,
            includes_variables: true,
            directory,
            machine: None,
            user: None,
            revision: 0,
            cluster: None,
            locks: Vec::new(),
            is_repair: false,
            is_by_doctor: false,
            result: None,
            request: None,
            phases: Vec::new(),
            ending: Ending::default(),
            steps: vec![StepRecord::default(); plan.steps.len()],
            plan,
        }
    }

    /// Makes its name sort after those of the receipts that exist, whatever any clock says.
    ///
    /// This is a hybrid logical clock: the name has the real time, unless an earlier name has a later
    /// one. Unlike a counter, it keeps the receipts of all releases in one order.
    pub fn order_after<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        let next = names.into_iter().filter_map(|name| {
            let (time, _) = strtime::BrokenDownTime::parse_prefix(TIME_IN_NAME, name).ok()?;
            let time = Offset::UTC.to_timestamp(time.to_datetime().ok()?).ok()?;
            time.checked_add(SignedDuration::from_millis(1)).ok()
        });
        self.ordered_at = next.max().filter(|next| *next > self.started_at);
    }

    /// The time by which it sorts.
    pub fn logical_time(&self) -> Timestamp {
        self.ordered_at.unwrap_or(self.started_at)
    }

    /// The file name: sorts in the order of the runs, and says what was done.
    pub fn file_name(&self) -> String {
        // Receipts also come from hosts, so the stored name must not lead out of a directory.
        if let Some(name) = self.stored_as.as_ref().filter(|name| !name.contains('/')) {
            return name.clone();
        }
        let time = self.logical_time().strftime(TIME_IN_NAME);
        let words = self.plan.command.split_whitespace();
        let words: Vec<_> = words.map(|word| word.trim_start_matches('-')).collect();
        format!("{time}-{}.json", words.join("-"))
    }

    /// True if the run started on the machine of this name, which therefore has its local files.
    pub fn is_from(&self, machine: &str) -> bool {
        self.machine.as_deref().is_none_or(|known| known == machine)
    }

    /// Numbers of the steps that are still in effect.
    pub fn in_effect(&self) -> Vec<usize> {
        let numbered = self.steps.iter().zip(&self.plan.steps).enumerate();
        let in_effect = numbered.filter(|(_, (record, step))| {
            let reversibility = step.action.reversibility();
            let has_begun = match record.state {
                StepState::Started | StepState::Done => true,
                StepState::Failed => matches!(
                    reversibility,
                    Reversibility::Exact | Reversibility::BestEffort(_) | Reversibility::Leaves(_)
                ),
                StepState::Pending | StepState::Undone => false,
            };
            has_begun
                && record.outcome != Outcome::Unchanged
                && reversibility != Reversibility::NotNeeded
        });
        in_effect.map(|(index, _)| index + 1).collect()
    }

    /// The command that was run.
    pub fn command(&self) -> &str {
        self.request
            .as_ref()
            .map_or(&self.plan.command, |request| &request.command)
    }

    /// The indices of the steps in the same phase as this one.
    pub fn phase_of(&self, index: usize) -> Range<usize> {
        let starts = || self.phases.iter().copied();
        let end = starts().filter(|start| *start > index).min();
        starts().filter(|start| *start <= index).max().unwrap_or(0)..end.unwrap_or(self.steps.len())
    }

    /// True if each host of the latest phase can be rolled back whatever becomes of the others.
    /// That holds for a restore: members with old and with restored data have different cluster IDs
    /// and reject each other, so at most one of the two clusters has a quorum.
    pub fn rolls_back_per_host(&self) -> bool {
        let latest = self.steps.iter().rposition(|it| it.state.has_begun());
        let steps = &self.plan.steps[self.phase_of(latest.unwrap_or(0))];
        let swaps = |step: &Step| matches!(step.action, Action::SwapData(_));
        steps.iter().all(|it| it.depends_on == DependsOn::OwnHost) || steps.iter().any(swaps)
    }

    /// True if the run was interrupted or has stopped half way, and nothing has ended it since.
    pub fn can_resume(&self) -> bool {
        matches!(self.result, None | Some(RunResult::FailedPartlyApplied))
    }

    /// True if the run has recorded no result.
    pub fn is_unfinished(&self) -> bool {
        self.result.is_none()
    }
}

/// A node of that cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    pub name: NodeName,
    /// The address it advertises.
    pub address: IpAddr,
}
