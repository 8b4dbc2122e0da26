//! Prints the results of the join benchmark and checks them against the limits.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::options::Source;
use super::ratios::Ratios;
use super::tools::{Cost, Tool};

/// The limit for the median ratio of etcdha's longest pause to kubeadm's.
const PAUSE_LIMIT: f64 = 0.25;

/// Prints one line per join, and the medians.
///
/// # Errors
/// A limit is exceeded.
pub(super) fn report(from: Source, costs: &[(Tool, Cost)]) -> Result<()> {
    println!("ROUND  BY       TIME      PAUSE     FAILED WRITES");
    for (index, (tool, cost)) in costs.iter().enumerate() {
        let round = (index / Tool::ALL.len() + 1).to_string();
        println!("{}", row(&round, *tool, cost));
    }
    let [kubeadm, etcdha] = Tool::ALL.map(|tool| median(costs, tool));
    println!("{}", row("median", Tool::Kubeadm, &kubeadm));
    println!("{}", row("median", Tool::Etcdha, &etcdha));
    println!("kubeadm  checks: that each member answers.");
    println!(
        "etcdha   checks: quorum, health, alarms, versions, clocks, ports, disk, certificates; that"
    );
    println!("         the learner has caught up before it votes; HashKV equal on both members.");
    println!(
        "time {}, target {}x; pause {}, target {PAUSE_LIMIT}x",
        ratios(costs, |cost| cost.time),
        from.time_limit(),
        ratios(costs, |cost| cost.pause)
    );
    check_limits(from, costs)
}

/// Checks the medians against the limits.
fn check_limits(from: Source, costs: &[(Tool, Cost)]) -> Result<()> {
    ensure!(
        ratios(costs, |cost| cost.time).median() <= from.time_limit(),
        "the time is more than {}x kubeadm's",
        from.time_limit()
    );
    ensure!(
        ratios(costs, |cost| cost.pause).median() <= PAUSE_LIMIT,
        "the pause is more than {PAUSE_LIMIT}x kubeadm's"
    );
    let failed: usize = costs_of(costs, Tool::Etcdha).map(|cost| cost.failed).sum();
    ensure!(failed == 0, "{failed} writes failed while etcdha worked");
    Ok(())
}

fn row(round: &str, tool: Tool, cost: &Cost) -> String {
    let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
    format!(
        "{round:<6} {:<8} {:<9} {:<9} {}",
        tool.name(),
        seconds(cost.time),
        seconds(cost.pause),
        cost.failed
    )
}

fn costs_of(costs: &[(Tool, Cost)], tool: Tool) -> impl Iterator<Item = &Cost> {
    let found = costs.iter().filter(move |(by, _)| *by == tool);
    found.map(|(_, cost)| cost)
}

/// The median of each column separately; for an even count, the upper of the middle two.
fn median(costs: &[(Tool, Cost)], tool: Tool) -> Cost {
    fn middle<T: Ord + Copy + Default>(values: impl Iterator<Item = T>) -> T {
        let mut values: Vec<T> = values.collect();
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or_default()
    }
    Cost {
        time: middle(costs_of(costs, tool).map(|cost| cost.time)),
        pause: middle(costs_of(costs, tool).map(|cost| cost.pause)),
        failed: middle(costs_of(costs, tool).map(|cost| cost.failed)),
    }
}

fn ratios(costs: &[(Tool, Cost)], measure: fn(&Cost) -> Duration) -> Ratios {
    let of = |tool| costs_of(costs, tool).map(measure);
    Ratios::of(of(Tool::Etcdha).zip(of(Tool::Kubeadm)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results of one round in which kubeadm took 10 s with a pause of 4 s.
    fn one_round(time: u64, pause: u64, failed: usize) -> [(Tool, Cost); 2] {
        let cost = |time, pause, failed| Cost {
            time: Duration::from_millis(time),
            pause: Duration::from_millis(pause),
            failed,
        };
        let kubeadm = cost(10_000, 4000, 3);
        [
            (Tool::Kubeadm, kubeadm),
            (Tool::Etcdha, cost(time, pause, failed)),
        ]
    }

    #[test]
    fn each_limit_is_enforced() {
        let log = |time, pause, failed| {
            check_limits(Source::Log, &one_round(time, pause, failed)).is_ok()
        };
        assert!(log(12_000, 1000, 0));
        assert!(!log(12_001, 1000, 0) && !log(12_000, 1001, 0) && !log(12_000, 1000, 1));
        let snapshot = |time| check_limits(Source::Snapshot, &one_round(time, 1000, 0)).is_ok();
        assert!(snapshot(5000) && !snapshot(5001));
    }

    #[test]
    fn each_column_has_its_own_median() {
        let costs = [one_round(3, 9, 0), one_round(1, 8, 0), one_round(2, 7, 5)].concat();
        let found = median(&costs, Tool::Etcdha);
        assert_eq!(found.time, Duration::from_millis(2));
        assert_eq!(found.pause, Duration::from_millis(8));
        assert_eq!(found.failed, 0);
    }
}
