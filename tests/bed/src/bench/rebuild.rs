//! `restore` of a lost master against the same steps in a script, until a new pod runs on the worker.
//! Each measurement has fresh hosts.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::hosts::{CommonOptions, Hosts};
use crate::kubernetes::{Kubectl, kubeadm_init};
use crate::wait;

const TIMEOUT: Duration = Duration::from_secs(240);

/// Saves a backup, and the copies that the script needs besides its snapshot.
const BACK_UP: &str = r#"set -e
etcdha discover m1
etcdha snapshot keygen backup.key
etcdha snapshot save backups/ --recipient "$(sed -n 's/^# public key: //p' backup.key)"
ssh m1 sudo tar -C / -c etc/kubernetes/pki root/kubeadm.yaml >files.tar
"#;

const BY_HAND: &str = "set -e
ssh m1 sudo tar -C / -x <files.tar
etcdha snapshot restore backups/ --identity backup.key --name m1 --yes \\
    --bump-revision 1000000000 --mark-compacted
ssh m1 sudo kubeadm init --config /root/kubeadm.yaml \\
    --ignore-preflight-errors=DirAvailable--var-lib-etcd \\
    --skip-phases=upload-config,bootstrap-token,addon,show-join-command
";

const BY_RESTORE: &str = "etcdha restore backups/ --identity backup.key --yes";

/// Measures both ways, and prints the medians.
///
/// # Errors
/// A way fails, or `restore` is the slower one.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let mut times = [Vec::new(), Vec::new()];
    println!("WAY       COMMANDS  UNTIL A POD RUNS");
    for _ in 0..options.rounds {
        let ways = [("by hand", BY_HAND), ("restore", BY_RESTORE)];
        for ((name, script), times) in ways.into_iter().zip(&mut times) {
            let [commands, all] = measure(options, script)?.map(|it| it.as_secs_f64());
            println!("{name}  {commands:>6.1} s  {all:>6.1} s");
            times.push(all);
        }
    }
    let [peer, own] = times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times.get(times.len() / 2).copied().unwrap_or_default()
    });
    println!(
        "medians: {peer:.1} s by hand, {own:.1} s with restore, {:.2}x; limit 1.0x",
        own / peer
    );
    ensure!(own <= peer, "restore is slower than the script");
    Ok(())
}

/// Returns the time until the script has ended, and until the cluster works.
fn measure(options: &CommonOptions, script: &str) -> Result<[Duration; 2]> {
    let hosts = Hosts::new(options, &["m1", "w1"])?;
    let (m1, w1) = (hosts.bed.host("m1"), hosts.bed.host("w1"));
    kubeadm_init(m1, "")?.worker(w1)?;
    run_pod(&hosts, "before")?;
    hosts.shell(BACK_UP)?;
    m1.power_off()?;
    for directory in [
        "/etc/kubernetes",
        "/var/lib/etcd",
        "/var/lib/etcdha",
        "/var/lib/kubelet",
    ] {
        if m1.path(directory).exists() {
            fs::remove_dir_all(m1.path(directory))?;
        }
    }
    m1.power_on()?;
    wait::until("ssh", TIMEOUT, || hosts.shell("ssh m1 true"))?;
    let begin = Instant::now();
    hosts.shell(script)?;
    let commands = begin.elapsed();
    run_pod(&hosts, "after")?;
    Ok([commands, begin.elapsed()])
}

/// A pod of a Deployment needs the controller manager, the scheduler and the worker's kubelet.
fn run_pod(hosts: &Hosts, name: &str) -> Result<()> {
    let kubectl = Kubectl::admin(hosts.bed.host("m1"))?;
    let images = hosts
        .bed
        .host("w1")
        .check(&["ctr", "-n=k8s.io", "images", "ls", "-q"])?
        .stdout;
    let image = images
        .lines()
        .find(|it| it.contains("/pause:"))
        .unwrap_or_default();
    let create = ["create", "deployment", name, "--image", image];
    wait::until("the API", TIMEOUT, || kubectl.run(&create))?;
    kubectl.run(&["rollout", "status", "deployment", name, "--timeout=4m"])?;
    Ok(())
}
