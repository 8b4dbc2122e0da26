//! Makes a virtual address reachable without assigning it to a link, with a route of type `local`.
//!
//! The kernel balances this node's own traffic in the OUTPUT hook, so the address need not be on a
//! link. With a local route, connections get the node's own source address, and packets that no
//! longer match a service or a connection get an immediate reset instead of being dropped. Format:
//! rtnetlink(7).

pub mod codec;
mod handle;
#[cfg(test)]
mod tests;

pub(crate) use handle::RouteError;
pub use handle::Routes;
