//! `apply` against the commands that it replaces, until three masters and a worker are Ready. Each
//! measurement has fresh hosts.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

use super::hosts::{CommonOptions, Hosts, NODES};
use super::ratios::Times;
use super::stopwatch::{Reading, Stopwatch};
use crate::kubernetes::{
    Api, ApiClients, ETCD, JoinCommand, KUBEADM_CONFIG, Kubectl, Kubernetes, kubeadm_init,
};
use crate::wait;

const LIMIT: f64 = 0.5;

/// The longest time without a write through the first master's apiserver, while the cluster grows.
const PAUSE_LIMIT: Duration = Duration::from_secs(2);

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

/// Command-line options of this benchmark.
#[derive(Debug, Clone, Args)]
pub(crate) struct ApplyOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Where the hosts start from
    #[arg(long, value_delimiter = ',', default_value = "bare-hosts,one-master")]
    from: Vec<Start>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Start {
    BareHosts,
    OneMaster,
}

/// Does the work, and returns a stopwatch that has run since it began. It gets the command that joins the first master, if there
/// is one.
type Way = fn(&Hosts, Option<&JoinCommand>) -> Result<Stopwatch>;

/// Measures both cases, and prints the medians.
///
/// # Errors
/// A way fails, or a limit is exceeded.
pub(crate) fn run(options: &ApplyOptions) -> Result<()> {
    let mut missed = Vec::new();
    for &start in &options.from {
        let (name, ways): (_, [Way; 2]) = match start {
            Start::BareHosts => (
                "bare hosts",
                [
                    |hosts, _| bare_by_kubeadm(hosts),
                    |hosts, _| bare_by_apply(hosts),
                ],
            ),
            Start::OneMaster => (
                "one master",
                [growth_by_hand, |hosts, _| growth_by_apply(hosts)],
            ),
        };
        let [mut times, mut busy, mut pauses] = <[[Times; 2]; 3]>::default();
        for _ in 0..options.common.rounds {
            for (index, way) in ways.into_iter().enumerate() {
                let (reading, pause) = measure(&options.common, start, way)?;
                let time = reading.time;
                busy[index].0.push(reading.busy);
                println!("{name}, {}: {time:.1?}", ["by hand", "apply"][index]);
                times[index].0.push(time);
                pauses[index].0.extend(pause);
            }
        }
        let ([peer, own], [peer_pause, pause]) = (times, pauses);
        let ratios = own.against(&peer);
        println!("From {name}: by hand {peer}, apply {own}, {ratios}; target {LIMIT}x");
        let ([peer_busy, own_busy], least) = (&busy, busy[1].against(&peer));
        println!(
            "Processors busy: by hand {peer_busy}, apply {own_busy}, {least} of the time by hand"
        );
        missed.extend((ratios.median() > LIMIT).then(|| format!("the time from {name}")));
        if start == Start::OneMaster {
            println!("Pause on m1: by hand {peer_pause}, apply {pause}; target {PAUSE_LIMIT:?}");
            missed.extend((pause.median() > PAUSE_LIMIT).then(|| "the pause".to_owned()));
        }
    }
    ensure!(missed.is_empty(), "missed: {}", missed.join(", "));
    Ok(())
}

/// Returns the time, and the longest pause of a client of the first master if that was there before.
fn measure(options: &CommonOptions, start: Start, way: Way) -> Result<(Reading, Option<Duration>)> {
    let hosts = Hosts::new(options, &NODES)?;
    let (mut join, mut client) = (None, None);
    if start == Start::OneMaster {
        let m1 = hosts.bed.host("m1");
        join.insert(kubeadm_init(m1, "")?)
            .worker(hosts.bed.host("w1"))?;
        client = Some(ApiClients::start_like_kubectl(Api::new(m1, &[m1]))?);
    }
    let stopwatch = way(&hosts, join.as_ref())?;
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
    Ok((stopwatch.read()?, client.map(|it| it.longest_gap())))
}

fn discover(hosts: &Hosts) -> Result<()> {
    let [m2, m3] = ["m2", "m3"].map(|name| hosts.bed.host(name).address());
    hosts.shell(&format!(
        "etcdha discover m1 --member m2={m2} --member m3={m3}"
    ))
}

fn bare_by_kubeadm(hosts: &Hosts) -> Result<Stopwatch> {
    let ([m1, m2, m3, w1], stopwatch) =
        (NODES.map(|name| hosts.bed.host(name)), Stopwatch::start()?);
    let join = kubeadm_init(m1, &format!("controlPlaneEndpoint: {}:6443", m1.address()))?;
    join.master(m2)?;
    join.master(m3)?;
    join.worker_without_waiting(w1)?;
    Ok(stopwatch)
}

pub(super) fn bare_by_apply(hosts: &Hosts) -> Result<Stopwatch> {
    let m1 = hosts.bed.host("m1");
    crate::kubernetes::write_kubeadm_config(m1, "")?;
    let init = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nskipPhases: [addon/coredns]\n---\n";
    // The cluster gets the release of the hosts' kubeadm, which may be the previous one.
    let config = std::fs::read_to_string(m1.path(KUBEADM_CONFIG))?;
    let config = config.replace("\nkubernetesVersion:", "\n# kubernetesVersion:");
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
    let stopwatch = Stopwatch::start()?;
    hosts.etcdha("apply --yes")?;
    Ok(stopwatch)
}

fn growth_by_hand(hosts: &Hosts, join: Option<&JoinCommand>) -> Result<Stopwatch> {
    let [m2, m3] = ["m2", "m3"].map(|name| hosts.bed.host(name));
    let join = join.context("there is no master")?;
    let stopwatch = Stopwatch::start()?;
    discover(hosts)?;
    hosts.shell(ENDPOINT_BY_HAND)?;
    join.master(m2)?;
    join.master(m3)?;
    hosts.shell("etcdha frontend install --yes")?;
    // Like `apply`, this restarts the first member so that it can't bootstrap a second cluster.
    hosts.shell("etcdha member add m1 --yes")?;
    Ok(stopwatch)
}

fn growth_by_apply(hosts: &Hosts) -> Result<Stopwatch> {
    let stopwatch = Stopwatch::start()?;
    discover(hosts)?;
    hosts.etcdha("apply --yes")?;
    Ok(stopwatch)
}
