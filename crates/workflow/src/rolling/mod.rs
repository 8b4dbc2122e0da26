//! The one routine that takes voting members out of service, one at a time.
//!
//! Every command that restarts or defragments a member plans that with [`Rolling`], and so gets the
//! same guards and the same order of steps. `surroundings.rs` collects the facts. The rest is pure:
//! `guards.rs` decides whether a member may have its turn, `turns.rs` orders the steps of a turn,
//! and `restart.rs` adds those of a restart.

mod guards;
mod restart;
mod surroundings;
#[cfg(test)]
pub(crate) mod tests;
mod turns;

use etcdha_clients::etcd::ClusterView;
use etcdha_model::{ClusterSpec, MemberId};
pub(crate) use guards::{
    FORCE_RULE, abandon_first, ensure_restart_keeps_members, member_unhealthy,
};
pub(crate) use restart::{KubeletRedirect, Restart, RestartedBy};
pub(crate) use surroundings::Surroundings;
pub(crate) use turns::Rolling;

use crate::Refusal;

/// The state of the cluster in which the turns begin.
#[derive(Clone, Debug)]
pub(crate) struct Situation<'a> {
    pub(crate) spec: &'a ClusterSpec,
    /// The members. If `is_full` is set, the alarm NOSPACE has been taken out of this view.
    pub(crate) view: &'a ClusterView,
    pub(crate) surroundings: &'a Surroundings,
    /// True if the alarm NOSPACE blocks all writes, so that a pause makes nothing worse.
    pub(crate) is_full: bool,
    /// True if an interrupted run is continued.
    pub(crate) is_continued: bool,
    /// For members that are down, the cause that their hosts have shown.
    pub(crate) diagnoses: Vec<(MemberId, Refusal)>,
}

impl<'a> Situation<'a> {
    pub(crate) fn new(
        spec: &'a ClusterSpec,
        view: &'a ClusterView,
        surroundings: &'a Surroundings,
    ) -> Self {
        Self {
            spec,
            view,
            surroundings,
            is_full: false,
            is_continued: false,
            diagnoses: Vec::new(),
        }
    }
}

/// The few points in which the commands differ on purpose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Policy {
    /// The operator has passed `--allow-quorum-risk`.
    pub(crate) allow_quorum_risk: bool,
    /// The cluster must also survive another failure during the turn.
    pub(crate) needs_spare_member: bool,
    /// The operator has accepted `--force-new-cluster` with `--ignore-lint`.
    pub(crate) accepts_force_flag: bool,
    pub(crate) api_pause: ApiPause,
}

/// What happens if the only apiserver that serves depends on the member whose turn it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ApiPause {
    /// The turn is refused without `--allow-quorum-risk`.
    #[default]
    Refuse,
    /// The plan gets a note.
    Announce,
    /// The command writes its own notes on the apiservers.
    LeaveToCaller,
}
