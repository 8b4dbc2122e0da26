//! The front end's text files other than manifests: blocks of `/etc/hosts`, and configurations of
//! haproxy, keepalived and nginx for users who prefer them to balancing in the kernel.
//!
//! Invariant: pure, text in and text out. The same cluster file gives the same bytes, and the first
//! line of every configuration marks it as written by etcdha, so that it can be recognised later.

mod drain;
mod haproxy;
pub mod hosts;
pub mod hosts_lines;
mod keepalived;
mod keepalived_lvs;
pub mod lint;
mod nginx;
mod setup;
#[cfg(test)]
mod tests;
mod unit;

pub use drain::with_drained;
pub use haproxy::{Runner, render_haproxy};
pub use keepalived::{render_keepalived, render_keepalived_director};
pub use keepalived_lvs::render_keepalived_lvs;
pub use nginx::render_nginx;
pub use setup::{LvsSetup, ProxySetup, Server, SetupError, VrrpSetup};
pub use unit::{proxy_config_name, proxy_config_path, proxy_unit_name, render_proxy_unit};

/// The first line of every file.
pub const MARK: &str =
    "# Written by etcdha render frontend; changes are lost when it is run again.\n";

/// True if etcdha generated this text.
pub fn is_ours(text: &str) -> bool {
    text.starts_with(MARK)
}
