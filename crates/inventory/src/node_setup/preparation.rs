//! What `node prepare` needs to know about a host.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_model::NodeName;
use etcdha_model::host::{Module, Setting, SwapPolicy};

/// A host whose kernel and names are to be prepared for Kubernetes.
#[derive(Clone, Debug)]
pub struct HostToPrepare {
    pub name: NodeName,
    pub runs_pods: bool,
    pub kernel: KernelState,
    /// What the host resolves the names of the nodes to.
    pub names: Vec<ResolvedName>,
    /// True if some node's name does not resolve to that node's address.
    pub has_name_problems: bool,
    /// The contents of etcdha's list of the modules to load at boot.
    pub modules: Option<Vec<u8>>,
    /// The contents of etcdha's file of kernel settings.
    pub settings: Option<Vec<u8>>,
    pub fstab: Vec<u8>,
    /// The contents of `/etc/hosts`.
    pub hosts: Option<Vec<u8>>,
    /// The permission bits of the files that exist.
    pub modes: BTreeMap<&'static str, u32>,
    /// The files that lead to a device. A link to `/dev/null` masks a file (sysctl.d(5)).
    pub masked: Vec<&'static str>,
}

/// The modules, settings and swap of a host, now and after its next boot.
#[derive(Clone, Debug, Default)]
pub struct KernelState {
    /// The active swap devices and files.
    pub swaps: Vec<String>,
    /// The lines of `/etc/fstab` that enable swap at boot.
    pub fstab_swaps: Vec<String>,
    /// The other units of systemd that do.
    pub swap_units: Vec<String>,
    pub swap_policy: SwapPolicy,
    pub modules: Vec<Module>,
    pub settings: Vec<Setting>,
}

/// A name of the node `owner`, with the addresses that a host finds for it.
#[derive(Clone, Debug)]
pub struct ResolvedName {
    pub name: String,
    pub owner: NodeName,
    pub addresses: Vec<IpAddr>,
}

/// Lists the swap that is enabled at boot (fstab(5)).
pub const FSTAB: &str = "/etc/fstab";

/// The drop-in that extends `NO_PROXY`. It comes last, so that it takes precedence.
pub const BYPASS_DROP_IN: &str = "/etc/systemd/system/kubelet.service.d/zz-etcdha-no-proxy.conf";
