//! The one routine that takes voting members out of service, one at a time.
//!
//! Every command that restarts or defragments a member plans that with [`Rolling`], and so gets the
//! same guards and the same order of steps. `cluster.rs` and `surroundings.rs` take the facts from
//! the inventory, `guards.rs` decides whether a member may have its turn, `turns.rs` orders the steps
//! of a turn, and `restart.rs` adds those of a restart.
//!
//! A turn drains the apiserver that depends on the member, moves leadership away, does the work,
//! waits, compares HashKV and undrains. A command supplies only the new files and the proof that they
//! took effect. The intended differences between commands are the fields of `Policy`, and
//! `commands/restart_guard_tests.rs` tries each command against each guard.
//!
//! - A rollback covers one turn. `WaitRestarted` can't be undone, because a later failure is no
//!   reason to restart a member that works.
//! - A restart is proven by a new process. The plan records the old one's ID and start time, from
//!   which a repeated run also knows who is left.
//! - No member restarts with `--force-new-cluster`, unless the operator accepts that with
//!   `--ignore-lint`. Three repairs start members that are down, and so take no turns: the renewal of
//!   expired certificates, the move from an address that is gone, and the return to a release that
//!   the data accepts. They call that guard themselves.

mod cluster;
pub(crate) mod controller_manager;
mod edit;
mod guards;
pub(crate) mod restart;
mod surroundings;
mod turns;

use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, MemberId, Refusal};

pub use cluster::{Member, MemberHost, RollingCluster};
pub use edit::MemberEdit;
pub(crate) use guards::{VOTERS_FOR_A_TURN, ensure_one_manifest};
pub use guards::{member_unhealthy, needs_consent_to_pause};
pub use restart::Restart;
pub(crate) use restart::start_with_release;
pub use surroundings::{Apiserver, Surroundings};
pub use turns::Rolling;

/// The state of the cluster in which the turns begin.
#[derive(Clone, Debug)]
pub struct Situation<'a> {
    pub spec: &'a ClusterSpec,
    /// The members. If `is_full` is set, the alarm NOSPACE has been taken out of this view.
    pub view: &'a ClusterView,
    pub surroundings: &'a Surroundings,
    /// True if the alarm NOSPACE blocks all writes, so that a pause makes nothing worse.
    pub is_full: bool,
    /// True if an interrupted run is continued.
    pub is_continued: bool,
    /// For members that are down, the cause that their hosts have shown.
    pub diagnoses: Vec<(MemberId, Refusal)>,
}

impl<'a> Situation<'a> {
    pub fn new(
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
pub struct Policy {
    /// The operator has passed `--allow-quorum-risk`.
    pub allow_quorum_risk: bool,
    /// The operator is asked about a pause that a single master can't avoid.
    pub is_reviewed: bool,
    /// The cluster must also survive another failure during the turn.
    pub needs_spare_member: bool,
    /// The operator has accepted `--force-new-cluster` with `--ignore-lint`.
    pub accepts_force_flag: bool,
    pub api_pause: ApiPause,
    /// Kubernetes is being upgraded. Its apiservers then leave their Service and stop. A relay would
    /// be faster, but can cut off a pod's request.
    pub is_upgrade: bool,
}

/// What happens if the only apiserver that serves depends on the member whose turn it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApiPause {
    /// The turn is refused without `--allow-quorum-risk`.
    #[default]
    Refuse,
    /// The plan gets a note.
    Announce,
    /// The command writes its own notes on the apiservers.
    LeaveToCaller,
}
