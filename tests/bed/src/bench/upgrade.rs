//! `apply` against kubeadm's documented procedure, until three masters and a worker run the next minor
//! release. Each measurement has fresh hosts, which get their packages from apt.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use super::ratios::Times;
use crate::kubernetes::{Installer, Kubectl, Kubernetes};
use crate::wait;

const LIMIT: f64 = 0.6;

/// The steps of Kubernetes' page "Upgrading kubeadm clusters", without pauses. Commands are repeated,
/// because a new kubelet restarts its master's apiserver. The hosts have no CoreDNS.
const BY_HAND: &str = r#"set -e
kubectl() { until ssh m1 sudo kubectl --kubeconfig /etc/kubernetes/admin.conf "$@"; do sleep 1; done; }
install() {
    ssh $node "sudo apt-mark unhold $* && sudo apt-get update &&
        sudo apt-get install --yes $(printf "'%s=${NEW#v}-*' " "$@") && sudo apt-mark hold $*"
}
for node in m1 m2 m3 w1; do
    ssh $node sudo sed -i s/${OLD%.*}/${NEW%.*}/ /etc/apt/sources.list.d/kubernetes.list
    install kubeadm
    if [ $node = m1 ]; then
        ssh $node sudo kubeadm upgrade apply $NEW --yes \
            --ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration
    else
        until ssh $node sudo kubeadm upgrade node; do sleep 1; done
    fi
    kubectl drain $node --ignore-daemonsets
    install kubelet kubectl
    ssh $node 'sudo systemctl daemon-reload && sudo systemctl restart kubelet'
    kubectl uncordon $node
done
kubectl -n kube-system rollout status daemonset kube-proxy
"#;

/// Measures both ways, and prints the medians.
///
/// # Errors
/// A way fails, or the limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let mut times = <[Times; 2]>::default();
    for _ in 0..options.rounds {
        for (is_by_hand, times) in [true, false].into_iter().zip(&mut times) {
            let time = measure(options, is_by_hand)?;
            println!(
                "{}: {time:.1?}",
                if is_by_hand { "by hand" } else { "apply" }
            );
            times.0.push(time);
        }
    }
    let [peer, own] = times;
    let ratios = own.against(&peer);
    println!("Upgrade: by hand {peer}, apply {own}, {ratios}; target {LIMIT}x");
    ensure!(ratios.median() <= LIMIT, "missed: the time of the upgrade");
    Ok(())
}

fn measure(options: &CommonOptions, is_by_hand: bool) -> Result<Duration> {
    let (hosts, kubernetes) = (Hosts::new(options, &NODES)?, Kubernetes::find());
    let (old, new) = (kubernetes.previous().version()?, kubernetes.version()?);
    for name in NODES {
        kubernetes.install_previous(hosts.bed.host(name), Installer::Apt)?;
    }
    bare_by_apply(&hosts)?;
    let begin = Instant::now();
    if is_by_hand {
        hosts.shell(&format!("OLD={old} NEW={new}\n{BY_HAND}"))?;
    } else {
        let file = fs::read_to_string(hosts.operator.path("etcdha.yaml"))?;
        let file = format!("{file}\nkubernetes: {{version: {new}}}\n");
        hosts.operator.write("etcdha.yaml", &file)?;
        hosts.etcdha("apply --yes")?;
    }
    wait::until("all to be ready", Duration::from_secs(240), || {
        for name in &NODES[..3] {
            Kubectl::admin(hosts.bed.host(name))?.is_ready()?;
        }
        let rows = Kubectl::admin(hosts.bed.host("m1"))?
            .run(&["get", "nodes"])?
            .stdout;
        let is_done = |row: &&str| row.contains(" Ready ") && row.ends_with(&new.to_string());
        ensure!(
            rows.lines().filter(is_done).count() == NODES.len(),
            "{rows}"
        );
        Ok(())
    })?;
    Ok(begin.elapsed())
}
