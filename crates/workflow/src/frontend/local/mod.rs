//! One-off operations on this node's front end: set it up, show its status, check it, remove it.
//!
//! Invariant: every change is planned from freshly read kernel state, and verified afterwards.

mod certificates;
mod check;
mod drains;
mod file;
mod follow;
mod from_kernel;
mod health_request;
mod installed;
mod rule;
mod setup;
mod status;
mod trust;
mod vip_probes;

pub use check::{Check, ControllerView, check};
pub use drains::{
    ServerOverrides, drains_file, ensure_server_remains, load_drains, matching_servers, servers,
    store_drains,
};
pub use etcdha_host::http::keep_alive::TlsTrust;
pub use file::{DEFAULT_PATHS, load};
pub(crate) use follow::anonymous_access;
pub use follow::{FollowError, follow_masters};
pub use from_kernel::from_kernel;
pub use health_request::get_status;
pub use installed::controller_installed;
pub use rule::Rule;
pub(crate) use setup::plan_removals;
pub use setup::{
    FrontendError, KernelChange, Reachability, apply, plan_change, plan_drains, probe_servers,
    probe_vips, without_refusing,
};
pub use status::{ServerRow, ServerState, ServiceStatus, Status, read_status};
pub use trust::{declaration_hash, trust};
