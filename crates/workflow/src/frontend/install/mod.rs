//! Collects the facts for `frontend install`, `frontend remove` and `frontend remove --this-host`. Their planners
//! are in `commands/frontend/install` of the crate `planner`.

mod controller;
mod observe;

pub use controller::ensure_no_controller;
pub use observe::{
    drains_elsewhere, observe, observe_here, observe_kernel, observe_kernel_for_removal,
};
pub(crate) use observe::{has_ip_vs, installed, installed_addresses};
