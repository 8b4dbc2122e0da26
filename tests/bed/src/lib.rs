//! A test bed for etcdha: hosts on one machine, a stand-in for the kubelet, and workloads.
//!
//! [`Bed`] builds test hosts ([`Host`]) from network, mount, UTS and PID namespaces, joined by a
//! bridge in its own namespace. [`kubelet`] runs static pods on them as the kubelet would, and
//! [`kubernetes`] runs the real kubelet and a real control plane. A host with
//! [`HostConfig::systemd`] boots Debian instead, ready for a plain `kubeadm init`, and an
//! [`Operator`] reaches it with ssh and sudo. [`Writer`] records every write that etcd
//! acknowledged, and [`verify`] checks them. [`works`] says whether a whole cluster works.
//!
//! Invariant: nothing that a bed creates outlives it. Processes die with the process that created
//! the bed, however it is killed. What the kernel keeps (namespaces, links, mounts, directories) is
//! named after the bed's slot, so the next bed can find it in a free slot and sweep it. Needs root.

mod bed;
mod bench;
mod cgroups;
pub mod cli;
mod clock;
mod debs;
mod demo;
pub mod documents;
pub mod etcd;
mod exec;
mod front;
mod host;
mod host_init;
pub mod kubelet;
pub mod kubernetes;
mod logins;
pub mod manifest;
mod net;
mod offline;
mod operator;
mod paced;
pub mod pki;
mod proc;
mod program;
mod registers;
mod registry;
mod saved_disks;
mod syscall_kill;
pub mod verify;
pub mod wait;
mod watcher;
pub mod works;
mod writer;

pub use bed::{Bed, BedConfig};
pub use debs::{Binaries, EtcdRelease, etcd_version, require_tool};
pub use exec::{Output, capture, run};
pub use host::{Daemon, Host, HostConfig, VirtualMachine};
pub use kubelet::{ContainerStatus, KubeletConfig, PodStatus, Status};
pub use logins::set_up_ssh;
pub use offline::go_offline;
pub use operator::Operator;
pub use paced::PacedLines;
pub use pki::{KubeadmPki, Leaf};
pub use program::{Program, entry};
pub use registers::{Registers, RegistersReport};
pub use registry::sweep;
pub use syscall_kill::{Call, kill_at_syscall};
pub use watcher::Watcher;
pub use writer::{Writer, WriterConfig, WriterReport};
