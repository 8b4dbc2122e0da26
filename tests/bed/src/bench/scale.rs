//! How the time, traffic and memory of `apply` and `doctor` grow from 10 workers to 100.
//!
//! The master is a real one. The workers run systemd and sshd, but a script takes the place of their
//! kubelet, because two processors can't carry a hundred of those.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::hosts::{CommonOptions, Hosts};
use super::ratios::Times;
use crate::host::{Host, HostConfig};
use crate::kubernetes::{Kubectl, kubeadm_init};
use crate::wait;

const SIZES: [usize; 2] = [10, 100];

const GROWTH_LIMIT: f64 = 10.0;

/// The first copies etcdha to the workers. The last installs their front ends and restarts their
/// kubelets. Those front ends load the processors that all hosts share, so nothing is measured after it.
const COMMANDS: [&str; 3] = ["doctor", "apply --dry-run", "apply --yes"];

/// The exit code of a command that has done its work and found problems, such as the missing runtime.
const PROBLEMS_FOUND: i32 = 5;

const ENDPOINT: &str = "api.internal:6443";

/// Gives a worker the files of a join, and starts its kubelet.
const JOIN: &str = include_str!("../../light-worker/join");

/// Registers the Node as ready, and renews its Lease.
const KUBELET: &str = include_str!("../../light-worker/kubelet");

/// The seconds, megabytes of traffic and mebibytes of memory of one command.
type Cost = [f64; 3];

/// Measures both sizes on fresh hosts, and prints the medians.
///
/// # Errors
/// A command fails, or a limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let mut medians = Vec::new();
    for workers in SIZES {
        let rounds = (0..options.rounds).map(|_| measure(options, workers));
        let rounds = rounds.collect::<Result<Vec<_>>>()?;
        for (index, command) in COMMANDS.iter().enumerate() {
            let median = [0, 1, 2].map(|measure| {
                let mut values = Vec::from_iter(rounds.iter().map(|it| it[index][measure]));
                values.sort_by(f64::total_cmp);
                values[values.len() / 2]
            });
            let times = rounds
                .iter()
                .map(|it| Duration::from_secs_f64(it[index][0]));
            let (times, [_, traffic, memory]) = (Times(times.collect()), median);
            println!("{command}, {workers} workers: {times}, {traffic:.1} MB, {memory:.0} MiB");
            medians.push(median);
        }
    }
    let (small, large) = medians.split_at(COMMANDS.len());
    let mut is_met = true;
    for ((command, small), large) in COMMANDS.iter().zip(small).zip(large) {
        let growth @ [time, traffic, memory] = [0, 1, 2].map(|it| large[it] / small[it]);
        println!("{command}: time {time:.1}x, traffic {traffic:.1}x, memory {memory:.1}x");
        is_met &= growth.iter().all(|it| *it <= GROWTH_LIMIT);
    }
    ensure!(is_met, "something has grown more than {GROWTH_LIMIT}-fold");
    Ok(())
}

fn measure(options: &CommonOptions, workers: usize) -> Result<Vec<Cost>> {
    let names = Vec::from_iter((1..=workers).map(|number| format!("w{number}")));
    let light = names.iter().map(|name| HostConfig::workstation(name));
    let hosts = Hosts::of(options, light.chain([HostConfig::systemd("m1")]))?;
    let m1 = hosts.bed.host("m1");
    // Each front end checks the apiserver every second, and these keys take the least processor time.
    kubeadm_init(m1, "encryptionAlgorithm: ECDSA-P256")?;
    let kubectl = Kubectl::admin(m1)?;
    kubectl.run(&[
        "-n=kube-system",
        "delete",
        "daemonset,configmap",
        "kube-proxy",
    ])?;
    hosts.shell("etcdha discover m1")?;
    let file = fs::read_to_string(hosts.operator.path("etcdha.yaml"))?;
    let mut members = "\nmembers:\n".to_owned();
    for name in &names {
        let worker = hosts.bed.host(name);
        join(worker, m1)?;
        let address = worker.address();
        let entry = format!("name: {name}, address: {address}, ssh: {name}, roles: [worker]");
        writeln!(members, "  - {{{entry}}}")?;
    }
    let file = format!(
        "{}apiserver: {{controlPlaneEndpoint: '{ENDPOINT}'}}\nfrontend: {{vip: 169.254.247.1}}\n",
        file.replace("\nmembers:\n", &members)
    );
    hosts.operator.write("etcdha.yaml", &file)?;
    wait::until("all Nodes to be ready", Duration::from_secs(120), || {
        let rows = kubectl.run(&["get", "nodes"])?.stdout;
        ensure!(rows.matches(" Ready ").count() == workers + 1, "{rows}");
        Ok(())
    })?;
    hosts.use_link()?;
    let mut costs = Vec::new();
    for command in COMMANDS {
        let found @ [time, traffic, memory] = cost(&hosts, command)?;
        eprintln!("  {workers} workers, {command}: {time:.1} s, {traffic:.2} MB, {memory:.0} MiB");
        costs.push(found);
    }
    // A run that skips hosts would be fast for the wrong reason.
    for name in &names {
        let script = format!("grep -q {ENDPOINT} /run/kubelet-server");
        hosts.bed.host(name).check(&["sh", "-c", &script])?;
    }
    Ok(costs)
}

fn join(worker: &Host, master: &Host) -> Result<()> {
    for file in ["/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/pki/ca.key"] {
        worker.write(file, &fs::read_to_string(master.path(file))?)?;
    }
    worker.write("/usr/local/bin/light-kubelet", KUBELET)?;
    let addresses = [master, worker].map(|host| host.address().to_string());
    let [master, own] = addresses.each_ref().map(String::as_str);
    worker.check(&["sh", "-c", JOIN, "join", master, own])?;
    Ok(())
}

fn cost(hosts: &Hosts, arguments: &str) -> Result<Cost> {
    let etcdha = hosts.operator.etcdha(&Vec::from_iter(arguments.split(' ')));
    let memory = hosts.bed.scratch()?.join("memory");
    let mut command = Command::new("/usr/bin/time");
    command
        .args(["--quiet", "--format=%M", "--output"])
        .arg(&memory);
    command
        .arg(etcdha.get_program())
        .args(etcdha.get_args())
        .env_clear();
    command.envs(
        etcdha
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let (begin, bytes) = (Instant::now(), hosts.link.bytes());
    let output = command.output().context("run etcdha under GNU time")?;
    let (time, bytes) = (begin.elapsed(), hosts.link.bytes() - bytes);
    let progress = String::from_utf8_lossy(&output.stderr);
    ensure!(
        matches!(output.status.code(), Some(0 | PROBLEMS_FOUND)),
        "{arguments} has failed: {progress}"
    );
    if std::env::var_os(super::PROFILE).is_some() {
        eprintln!("{progress}{}", String::from_utf8_lossy(&output.stdout));
    }
    let kibibytes: f64 = fs::read_to_string(memory)?.trim().parse()?;
    Ok([time.as_secs_f64(), bytes as f64 / 1e6, kibibytes / 1024.0])
}
