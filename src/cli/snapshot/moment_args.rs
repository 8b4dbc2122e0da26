//! The flags that choose a moment among the backups of a directory.

use clap::Args;
use etcdha_formats::snapshot::segments::{At, KeySelector};
use jiff::ZonedDateTime;
use jiff::tz::TimeZone;

/// Which moment of the backups a command uses.
#[derive(Args, Clone, Debug, Default)]
#[group(id = "moment", multiple = false)]
#[command(next_help_heading = "Moment")]
pub(in crate::cli) struct MomentArgs {
    /// The moment to use: latest, a revision, or a time, such as 14:05:30, '10 minutes ago', or
    /// one that is copied from date or a log. A time without a zone is this machine's
    // ETCDHA_AT is the time of day of a schedule.
    #[arg(long, value_name = "MOMENT", env = "ETCDHA_AT_MOMENT", value_parser = TypedMoment::parse)]
    pub(in crate::cli) at: Option<TypedMoment>,

    /// Use the last moment before the keys with this prefix, or namespace/NAME, were deleted
    #[arg(long, value_name = "PREFIX")]
    pub(in crate::cli) before_delete: Option<KeySelector>,

    /// Use the last moment before the cluster lost its data and started empty
    #[arg(long)]
    pub(super) before_empty_start: bool,
}

impl MomentArgs {
    pub(in crate::cli) fn at(&self) -> Option<At> {
        self.at.map(|typed| typed.at)
    }

    /// Returns true if the operator has not chosen any moment.
    pub(in crate::cli) fn is_empty(&self) -> bool {
        self.at.is_none() && self.before_delete.is_none() && !self.before_empty_start
    }
}

/// The value of `--at`.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) struct TypedMoment {
    at: At,
    /// True if the same text may mean another moment later, or on another machine.
    pub(in crate::cli) is_relative: bool,
}

impl TypedMoment {
    fn parse(text: &str) -> Result<Self, &'static str> {
        Ok(Self {
            at: At::parse_typed(text, &ZonedDateTime::now(), &|name| {
                TimeZone::get(name).ok()
            })?,
            is_relative: text.trim().parse::<At>().is_err(),
        })
    }

    /// Returns the text with which `resume` gets the same moment, if the typed one would not do.
    pub(in crate::cli) fn exact_text(self) -> Option<String> {
        self.is_relative.then(|| self.at.to_string())
    }
}
