//! A test host: configuration, boot, the programs that run on it, and fault injection.

mod agent;
mod boot;
mod config;
mod daemon;
mod faults;
mod isolation;
mod kubernetes;
mod machine;
mod other_releases;
mod pods;
mod service;
mod sshd;
mod systemd;
mod vm;

pub(crate) use boot::enter;
pub use config::HostConfig;
pub use daemon::Daemon;
pub use machine::Host;
pub use vm::VirtualMachine;
