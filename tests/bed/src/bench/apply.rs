//! `apply` against the commands that it replaces, until three masters and a worker are Ready. Each
//! measurement has fresh hosts.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use super::PROFILE;
use super::ratios::Ratios;
use crate::bed::{Bed, BedConfig};
use crate::host::HostConfig;
use crate::kubernetes::{ETCD, KUBEADM_CONFIG, Kubectl, Kubernetes, kubeadm_init};
use crate::operator::Operator;
use crate::program::Program;
use crate::{exec, wait};

const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

/// What gives a running cluster its endpoint without `apply`, as the operator types it.
const ENDPOINT_BY_HAND: &str = r#"set -e
cat >>etcdha.yaml <<'END'
apiserver: {controlPlaneEndpoint: "api.internal:6443"}
frontend: {vip: 169.254.247.1}
END
etcdha config upload --yes
ssh m1 sudo sh -e <<'END'
export KUBECONFIG=/etc/kubernetes/admin.conf
kubectl -n kube-system get configmap kubeadm-config -o jsonpath='{.data.ClusterConfiguration}' >/root/cluster.yaml
mv /etc/kubernetes/pki/apiserver.crt /etc/kubernetes/pki/apiserver.key /root/
kubeadm init phase certs apiserver --config /root/cluster.yaml
END
etcdha frontend install --as systemd --yes
ssh m1 sudo sh -e <<'END'
export KUBECONFIG=/etc/kubernetes/admin.conf
edit='s|server: https://.*|server: https://api.internal:6443|'
kubectl -n kube-public get configmap cluster-info -o yaml | sed "$edit" | kubectl replace -f -
kubectl -n kube-system get configmap kube-proxy -o yaml | sed "$edit" | kubectl replace -f -
kubectl -n kube-system rollout restart daemonset kube-proxy
END
ssh w1 sudo sh -e <<'END'
sed -i 's|server: https://.*|server: https://api.internal:6443|' /etc/kubernetes/kubelet.conf
systemctl restart kubelet
END
"#;

/// Command-line options of the benchmarks of `apply` and of a rebuild.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApplyOptions {
    /// The etcdha to measure
    #[arg(long, value_name = "PATH")]
    pub(super) etcdha: PathBuf,
    /// How often each way is measured
    #[arg(long, value_name = "NUMBER", default_value = "3", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(super) rounds: u8,
}

pub(super) struct Hosts {
    operator: Operator,
    pub(super) bed: Bed,
}

/// Sets the scene up, does the work, and returns when the work began.
type Way = fn(&Hosts) -> Result<Instant>;

/// Measures both cases, and prints the medians.
///
/// # Errors
/// A way fails, or a limit is exceeded.
pub(crate) fn run(options: &ApplyOptions) -> Result<()> {
    let cases: [(&str, [Way; 2], f64); 2] = [
        ("bare hosts", [bare_by_kubeadm, bare_by_apply], 0.7),
        ("one master", [growth_by_hand, growth_by_apply], 0.8),
    ];
    let mut missed = Vec::new();
    println!("FROM        BY HAND   APPLY     RATIO (RANGE)            TARGET");
    for (name, ways, limit) in cases {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..options.rounds {
            for (way, times) in ways.iter().zip(&mut times) {
                times.push(measure(options, *way)?);
            }
            let [peer, own] = times
                .each_ref()
                .map(|times| times.last().map_or(0.0, Duration::as_secs_f64));
            println!("  a round  {peer:>5.1} s   {own:>5.1} s");
        }
        let ratios = Ratios::of(times[1].iter().copied().zip(times[0].iter().copied()));
        let [peer, own] = times.map(|mut times| {
            times.sort_unstable();
            times
                .get(times.len() / 2)
                .map_or(0.0, Duration::as_secs_f64)
        });
        println!("{name}  {peer:>5.1} s   {own:>5.1} s   {ratios}   {limit}x");
        missed.extend((ratios.median() > limit).then_some(name));
    }
    ensure!(missed.is_empty(), "too slow from {}", missed.join(" and "));
    Ok(())
}

fn measure(options: &ApplyOptions, way: Way) -> Result<Duration> {
    let hosts = Hosts::new(&options.etcdha)?;
    let begin = way(&hosts)?;
    wait::until("all to be ready", Duration::from_secs(240), || {
        for name in &NODES[..3] {
            Kubectl::admin(hosts.bed.host(name))?.is_ready()?;
        }
        let rows = Kubectl::admin(hosts.bed.host("m2"))?
            .run(&["get", "nodes"])?
            .stdout;
        ensure!(rows.matches(" Ready ").count() == NODES.len(), "{rows}");
        Ok(())
    })?;
    Ok(begin.elapsed())
}

impl Hosts {
    pub(super) fn new(etcdha: &Path) -> Result<Self> {
        Self::named(etcdha, &NODES)
    }

    pub(super) fn named(etcdha: &Path, names: &[&str]) -> Result<Self> {
        let config = BedConfig::new(Program::current()).systemd_hosts(names);
        let bed = Bed::new(config.host(HostConfig::workstation("op")))?;
        Ok(Self {
            operator: Operator::new(&bed, "op", etcdha)?,
            bed,
        })
    }

    pub(super) fn shell(&self, script: &str) -> Result<()> {
        self.shell_output(script).map(drop)
    }

    pub(super) fn shell_output(&self, script: &str) -> Result<String> {
        Ok(exec::run(self.operator.command("sh").args(["-c", script]))?.stdout)
    }

    /// Runs `apply`. With `ETCDHA_BENCH_PROFILE`, it also prints how long each step has taken.
    fn apply(&self) -> Result<()> {
        if std::env::var_os(PROFILE).is_none() {
            return self.shell("etcdha apply --yes");
        }
        eprintln!(
            "{}",
            self.shell_output("etcdha apply --yes -v 2>&1 >/dev/null")?
        );
        Ok(())
    }

    fn discover(&self) -> Result<()> {
        let [m2, m3] = ["m2", "m3"].map(|name| self.bed.host(name).address());
        self.shell(&format!(
            "etcdha discover m1 --member m2={m2} --member m3={m3}"
        ))
    }
}

fn bare_by_kubeadm(hosts: &Hosts) -> Result<Instant> {
    let ([m1, m2, m3, w1], begin) = (NODES.map(|name| hosts.bed.host(name)), Instant::now());
    let join = kubeadm_init(m1, &format!("controlPlaneEndpoint: {}:6443", m1.address()))?;
    join.master(m2)?;
    join.master(m3)?;
    join.worker_without_waiting(w1)?;
    Ok(begin)
}

pub(super) fn bare_by_apply(hosts: &Hosts) -> Result<Instant> {
    let m1 = hosts.bed.host("m1");
    crate::kubernetes::write_kubeadm_config(m1, "")?;
    let init = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nskipPhases: [addon/coredns]\n---\n";
    let config = std::fs::read_to_string(m1.path(KUBEADM_CONFIG))?;
    hosts
        .operator
        .write("kubeadm.yaml", &format!("{init}{config}"))?;
    let entry = |name: &str| {
        let roles = if name == "w1" {
            ", roles: [worker]"
        } else {
            ""
        };
        format!(
            "- {{name: {name}, address: {}, ssh: {name}{roles}}}\n",
            hosts.bed.host(name).address()
        )
    };
    let file = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: {}}}\n\
         kubeadm: {{config: kubeadm.yaml}}\nmembers:\n{}",
        Kubernetes::find().etcd_tag(ETCD)?,
        NODES.map(entry).concat()
    );
    hosts.operator.write("etcdha.yaml", &file)?;
    let begin = Instant::now();
    hosts.apply()?;
    Ok(begin)
}

fn growth_by_hand(hosts: &Hosts) -> Result<Instant> {
    let [m1, m2, m3, w1] = NODES.map(|name| hosts.bed.host(name));
    let join = kubeadm_init(m1, "")?;
    join.worker(w1)?;
    let begin = Instant::now();
    hosts.discover()?;
    hosts.shell(ENDPOINT_BY_HAND)?;
    join.master(m2)?;
    join.master(m3)?;
    hosts.shell("etcdha frontend install --yes")?;
    // Like `apply`, this restarts the first member so that it can't bootstrap a second cluster.
    hosts.shell("etcdha member add m1 --yes")?;
    Ok(begin)
}

fn growth_by_apply(hosts: &Hosts) -> Result<Instant> {
    kubeadm_init(hosts.bed.host("m1"), "")?.worker(hosts.bed.host("w1"))?;
    let begin = Instant::now();
    hosts.discover()?;
    hosts.apply()?;
    Ok(begin)
}
