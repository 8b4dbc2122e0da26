//! Plans, as `--dry-run` prints them, and the results of applying them.

use etcdha_steps::Action;
use serde::Serialize;

/// What would be done.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Plan<'a> {
    /// The command.
    pub command: &'a str,
    /// A one-line summary.
    pub headline: &'a str,
    /// For a restore: whose data takes the place of the cluster's, and from which moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<&'a str>,
    /// For a restore: what will be lost, if anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<&'a str>,
    /// The steps, in order.
    pub steps: Vec<PlanStep<'a>>,
    /// The settings that get other values.
    pub settings: Vec<SettingChange>,
    /// For `restore --only --replace`: a line for each value that is set back.
    #[serde(
        default,
        rename = "replacedValues",
        skip_serializing_if = "<[String]>::is_empty"
    )]
    pub replaced_values: &'a [String],
    /// The checks that passed.
    pub checked: &'a [String],
    /// What to know before confirming.
    pub notes: &'a [String],
}

/// What `apply` or `reset` would do: every step, and the summary that people are shown.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PhasedPlan<'a> {
    /// The fields of every plan.
    #[serde(flatten)]
    pub plan: Plan<'a>,
    /// What will be different afterwards.
    pub differences: &'a [String],
    /// The phases, in order.
    pub phases: Vec<PlanPhase<'a>>,
    /// What restarts.
    pub restarts: &'a [String],
    /// What can't be undone.
    pub irreversible: &'a [String],
    /// What may cause harm or needs attention.
    pub warnings: &'a [String],
    /// The restarts that `--no-restart` leaves to a later run.
    pub postponed: &'a [String],
}

/// A setting that gets another value. A value that may be a secret reads `(hidden)`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingChange {
    /// Such as `etcd --quota-backend-bytes`.
    pub name: String,
    /// It is null if the setting is added.
    pub old: Option<String>,
    /// It is null if the setting is removed.
    pub new: Option<String>,
    /// The hosts.
    pub on: Vec<String>,
}

/// One phase.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlanPhase<'a> {
    /// What it does.
    pub title: &'a str,
    /// The numbers of its steps; none if they are planned only when its turn comes.
    pub steps: Vec<usize>,
}

/// One step.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PlanStep<'a> {
    /// Its number, from 1.
    pub number: usize,
    /// The node it happens on.
    pub on: &'a str,
    /// A human-readable description.
    pub what: String,
    /// To what extent it can be undone.
    pub undo: String,
    /// Voting members once it is done.
    pub voters: Option<usize>,
    /// How many members can fail after this step.
    pub tolerates_failures: Option<usize>,
    /// The full action, as stored in receipts.
    #[cfg_attr(test, schemars(with = "serde_json::Value"))]
    pub action: &'a Action,
}

/// The steps that `etcdha undo` would undo.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct UndoPlan<'a> {
    /// The receipt's file.
    pub receipt: String,
    /// The command that made the plan.
    pub command: &'a str,
    /// Numbers of the steps, in the order of undoing.
    pub steps: Vec<usize>,
    /// The step at which the rollback stops.
    pub ends_at: Option<&'a str>,
    /// Those of the steps that were started but not finished.
    pub half_done: Vec<usize>,
    /// Irreversible steps that were started and may have taken effect. If one has, nothing before
    /// it is undone.
    pub open: Vec<usize>,
    /// Steps that stay in effect.
    pub staying: Vec<usize>,
    /// Steps that were never started.
    pub never_begun: Vec<usize>,
    /// Hosts that can't be reached, and writes that the cluster loses.
    pub warnings: Vec<String>,
}

/// The result of a command that has no report of its own.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChangeResult {
    /// `applied`, `undone`, or `unchanged` if there was nothing to do.
    pub result: &'static str,
    /// The receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
}
