//! Applies a renewal of the whole cluster, and says what it has renewed and what it has not.

use etcdha_planner::commands::cert_lifetime::renew::Renewed;
use etcdha_workflow::ObserveError;

use crate::cli::change::Results;
use crate::cli::error::Outcome;
use crate::cli::maintenance::Maintenance;
use crate::cli::output::sanitize;
use crate::cli::runtime::block_on;

/// The words for what a command renews.
pub(super) struct Wording<'a> {
    /// What is true afterwards if nothing was left out, without a full stop.
    pub(super) done: &'a str,
    /// One of the things that it renews, such as `CA`.
    pub(super) each: &'a str,
}

impl Wording<'_> {
    fn done(&self, exceptions: &[String]) -> String {
        let lines = exceptions
            .iter()
            .map(|line| format!("\n- {}", sanitize(line)));
        match exceptions {
            [] => format!("{}.", self.done),
            _ => format!(
                "{}, except as follows:{}",
                self.done,
                String::from_iter(lines)
            ),
        }
    }

    /// The exceptions are printed before this, among the notes.
    fn unneeded(&self, exceptions: &[String]) -> String {
        let otherwise = if exceptions.is_empty() {
            ""
        } else {
            "apart from that, "
        };
        format!("{otherwise}no {} would last longer", self.each)
    }
}

/// Plans, asks and applies. A node that can't be reached makes the exit code 5, so that a script does
/// not take its certificates for renewed.
pub(super) fn run(
    command: &Maintenance<'_>,
    wording: &Wording<'_>,
    planning: impl Future<Output = Result<Renewed, ObserveError>>,
) -> Outcome {
    block_on(async {
        let Renewed {
            plan,
            exceptions,
            missed_nodes,
        } = command.check(planning).await?;
        let results = Results {
            done: &wording.done(&exceptions),
            unneeded: &wording.unneeded(&exceptions),
        };
        let code = Box::pin(command.apply(plan, results)).await?;
        Ok(if missed_nodes.is_empty() {
            code
        } else {
            command.end_with_problems()
        })
    })?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_names_each_exception() {
        let wording = Wording {
            done: "The CAs are renewed",
            each: "CA",
        };
        assert_eq!(wording.done(&[]), "The CAs are renewed.");
        assert_eq!(wording.unneeded(&[]), "no CA would last longer");
        let exceptions = ["w1 can't be reached.".to_owned()];
        assert_eq!(
            wording.done(&exceptions),
            "The CAs are renewed, except as follows:\n- w1 can't be reached."
        );
        assert_eq!(
            wording.unneeded(&exceptions),
            "apart from that, no CA would last longer"
        );
    }
}
