//! Command-line options of the join benchmark.

use clap::{Args, ValueEnum};

use super::hosts::CommonOptions;

/// Command-line options of the join benchmark.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) common: CommonOptions,
    /// How much data the cluster holds
    #[arg(long, value_name = "NUMBER", default_value = "200", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) megabytes: u32,
    /// Where a member that joins gets the data from
    #[arg(long, value_name = "SOURCE", default_value = "log")]
    pub(crate) from: Source,
}

/// Where a member that joins gets the data from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Source {
    /// The leader's log still holds every write.
    Log,
    /// The log has been truncated, so the leader sends its database.
    Snapshot,
}

impl Source {
    /// The target for the time. etcd's replay of a log takes as long with either tool.
    pub(super) fn time_limit(self) -> f64 {
        match self {
            Source::Log => 1.2,
            Source::Snapshot => 0.5,
        }
    }

    /// Describes the source for the report.
    pub(super) fn description(self) -> &'static str {
        match self {
            Source::Log => "by the leader's log",
            Source::Snapshot => "by a snapshot",
        }
    }
}
