//! Starts a stock cluster from saved disks, so that `kubeadm init` and `kubeadm join` run only for the
//! first test that needs it.
//!
//! Invariant: the cluster is one whose hosts have all lost their power once, and are ready again.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{JoinCommand, Kubectl, kubeadm_init};
use crate::bed::{Bed, BedConfig};
use crate::host::Host;
use crate::wait;

/// A master is ready within 30 s; much later on a machine that is busy with other tests.
const READY: Duration = Duration::from_secs(240);
/// The code that sets a cluster up. A change to it makes the saved disks obsolete.
const SOURCES: [&str; 3] = [
    include_str!("cluster.rs"),
    include_str!("kubeadm.rs"),
    include_str!("saved_cluster.rs"),
];
/// The components that elect a leader, as their Leases are named.
const ELECTED: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];

/// A cluster from a plain `kubeadm init` and `kubeadm join`. The bed's first hosts are its masters, and
/// the next ones its workers. Any further hosts are new, and have not joined.
#[derive(Debug, Clone, Copy, Hash)]
pub struct StockCluster {
    /// The number of masters, which is at least one.
    pub masters: usize,
    /// The number of workers.
    pub workers: usize,
    /// Whether the first master's address is the `controlPlaneEndpoint`. kubeadm accepts no second
    /// master without one.
    pub has_endpoint: bool,
}

impl StockCluster {
    /// Starts the hosts, and returns them with the command by which more can join.
    ///
    /// # Errors
    /// kubeadm fails, or a node does not become ready.
    pub fn start(self, config: BedConfig) -> Result<(Bed, JoinCommand)> {
        let count = self.masters + self.workers;
        let bed = Bed::from_saved_disks(config, count, (self, SOURCES), |it| self.set_up(it))?;
        let nodes = &bed.hosts()[..count];
        for master in &nodes[..self.masters] {
            Kubectl::admin(master)?.wait_ready(READY)?;
        }
        let join = JoinCommand::issue(&nodes[0])?;
        wait_until_at_work(nodes)?;
        Ok((bed, join))
    }

    fn set_up(self, nodes: &[Host]) -> Result<()> {
        let (masters, workers) = nodes.split_at(self.masters);
        let first = &masters[0];
        let endpoint = format!("controlPlaneEndpoint: {}:6443", first.address());
        let join = kubeadm_init(first, if self.has_endpoint { &endpoint } else { "" })?;
        masters[1..].iter().try_for_each(|it| join.master(it))?;
        join.workers(&Vec::from_iter(workers))?;
        wait_until_at_work(nodes)?;

        // After a boot, nobody would lead until the former leaders' Leases have expired.
        for master in masters {
            master.check(&["pkill", "-STOP", "kube-controller|kube-sched"])?;
        }
        let kubectl = Kubectl::admin(first)?;
        let delete =
            |what: &[&str]| kubectl.run(&[&["delete", "-n", "kube-system"], what].concat());
        delete(&["lease", ELECTED[0], ELECTED[1]])?;
        // These would expire on the saved disks, so each start issues new ones.
        delete(&["secret", "kubeadm-certs"])?;
        delete(&[
            "secret",
            "--field-selector=type=bootstrap.kubernetes.io/token",
        ])
        .map(drop)
    }
}

/// Waits until the leaders are elected, and each node has reported since its boot and runs kube-proxy.
fn wait_until_at_work(nodes: &[Host]) -> Result<()> {
    let kubectl = Kubectl::admin(&nodes[0])?;
    for node in nodes {
        let boot = node.check(&["cat", "/proc/sys/kernel/random/boot_id"])?;
        let expected = format!("{} True", boot.stdout.trim());
        let fields = r#"--output=jsonpath={.status.nodeInfo.bootID} {.status.conditions[?(@.type=="Ready")].status}"#;
        wait::until(&format!("{} to be ready", node.name()), READY, || {
            node.check(&["pgrep", "-x", "kube-proxy"])?;
            let found = kubectl.run(&["get", "node", node.name(), fields])?.stdout;
            ensure!(
                found == expected,
                "its Node has {found}, and not {expected}"
            );
            Ok(())
        })?;
    }
    wait::until("the leaders to be elected", READY, || {
        kubectl.run(&["get", "-n", "kube-system", "lease", ELECTED[0], ELECTED[1]])
    })
    .map(drop)
}
