//! The rules of `node check`, their ids and their names.

use crate::NodeName;

crate::rules! {
    /// A rule that a host can break.
    table "# Findings of `etcdha node check`\n\nIds are stable. An error keeps etcd or Kubernetes from running there, or \
             endangers the\ncluster; a warning is about something that will or may.\n";

    /// A node can't be reached.
    Unreached "N001" "unreached";
    /// Swap is on, and the kubelet does not start.
    SwapOn "N002" "swap-on";
    /// Swap is off, and comes back when the host restarts.
    SwapReturns "N003" "swap-returns";
    /// A kernel module that pods or services need is not loaded.
    ModuleMissing "N004" "module-missing";
    /// A kernel module is loaded, but will not be after a reboot.
    ModuleNotKept "N005" "module-not-kept";
    /// A kernel setting is not what Kubernetes needs.
    SettingWrong "N006" "setting-wrong";
    /// A kernel setting is correct, but will not be after a reboot.
    SettingNotKept "N007" "setting-not-kept";
    /// Another program listens on a port of etcd.
    PortTaken "N008" "port-taken";
    /// A node does not reach a port of another one: a firewall, or no route.
    PortClosed "N009" "port-closed";
    /// fsync is slow, which causes leader elections in etcd.
    SlowDisk "N010" "slow-disk";
    /// A clock differs from those of the other nodes.
    ClockDiffers "N011" "clock-differs";
    /// A node resolves another node's name to a wrong address, or can't resolve it while others
    /// can.
    NameDiffers "N012" "name-differs";
    /// No kubelet runs where static pods are to run.
    NoKubelet "N013" "no-kubelet";
    /// No container runtime runs where pods are to run.
    NoRuntime "N014" "no-runtime";
    /// A host where no etcd runs has the data of a member.
    Leftovers "N015" "leftovers";
    /// Two nodes have the same machine id: one was cloned from the other.
    SameMachineId "N016" "same-machine-id";
    /// containerd and the kubelet use different cgroup drivers. A host that has not joined is
    /// compared with a master. Other runtimes are not checked.
    CgroupDriverDiffers "N017" "cgroup-driver-differs";
    /// A host where etcd is to run as a service lacks etcd's program or its user.
    NoEtcd "N018" "no-etcd";
}

/// A rule that a node violates.
pub type Finding = crate::Finding<Rule, NodeName>;
