//! The virtual address in the kernel: desired state, actual state, and the operations that
//! reconcile them.
//!
//! `plan` is pure: it turns the desired services and the kernel's state into ordered operations,
//! the same for both data planes. `ipvs` and `nft` apply the operations, and `route` makes the
//! virtual address reachable from this node. Each of the three has a pure codec and a handle that
//! owns a socket. Nothing here touches the virtual services, tables or routes of other programs.

mod desired;
mod failures;
mod handle;
pub mod ipvs;
pub mod netlink;
pub mod nft;
mod notifications;
pub mod plan;
pub mod route;
mod sockets;
mod source_routes;
mod state;
mod vip_probe;

pub(crate) use desired::masqueraded_services;
pub use desired::{current_as_desired, desired_state};
pub(crate) use handle::Connections;
pub use handle::{DataPlane, DataPlaneError, forward_drop_chain, has_legacy_filter_table};
pub(crate) use notifications::Notifications;
pub(crate) use sockets::Endpoints;
pub use source_routes::SourceRoutes;
pub use state::{Counters, KernelServer, KernelService, KernelState, RouteOwner, VipRoute};
pub(crate) use vip_probe::FailureCause;
pub use vip_probe::{VipProbeResult, probe_vip};
