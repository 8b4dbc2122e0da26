//! Compares a real `apply` with its prediction.
//!
//! `--dry-run` plans each phase on the inventory that the simulator has made of the earlier ones. The
//! real run plans each phase again from the hosts, and its receipt has those steps.

use std::fs;

use serde_json::Value;

use crate::kubernetes::masters::Masters;
use crate::support::json;

/// The steps that `apply` is predicted to take.
pub(super) struct Prediction(Vec<String>);

impl Prediction {
    pub(super) fn of_apply(masters: &Masters) -> Self {
        let plan = masters.run_expecting(0, &["apply", "--dry-run", "-o", "json"]);
        Self(describe(&json(&plan.stdout)["steps"]))
    }

    /// Asserts that the run with this output has taken the same steps in the same order.
    pub(super) fn assert_came_true(&self, masters: &Masters, output: &str) {
        let receipt = output
            .lines()
            .find_map(|line| line.strip_prefix("Receipt: "));
        let (_, in_home) = receipt.unwrap().split_once("/.local/").unwrap();
        let receipt = fs::read_to_string(masters.file(".local").join(in_home)).unwrap();
        let taken = describe(&json(&receipt)["plan"]["steps"]);
        assert!(!taken.is_empty());
        assert_eq!(taken, self.0);
    }
}

/// Returns the host and the kind of each step, with the file that it writes. Other parameters may be
/// unknown in advance, such as the ID of a new member.
fn describe(steps: &Value) -> Vec<String> {
    let steps = steps.as_array().unwrap().iter();
    let lines = steps.map(|step| {
        let action = &step["action"];
        let [on, kind] = [&step["on"], &action["kind"]].map(|it| it.as_str().unwrap());
        format!(
            "{on} {kind} {}",
            action["path"].as_str().unwrap_or_default()
        )
    });
    lines.collect()
}
