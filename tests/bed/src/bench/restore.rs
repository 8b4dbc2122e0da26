//! `restore` of three running masters against a script that runs etcdutl on all of them at once. It
//! measures the time in which no apiserver takes a write.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use super::ratios::Times;
use crate::debs::Binaries;
use crate::etcd::{ClientTls, load};
use crate::host::Host;
use crate::kubernetes::{Api, ApiClients, Kubectl};
use crate::wait;

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
const TIMEOUT: Duration = Duration::from_secs(600);
const LIMIT: f64 = 0.3;
const MEMORY_LIMIT_MIB: u64 = 256;
const VALUE_BYTES: usize = 10_000;

/// The snapshot is copied to the hosts while the cluster still serves.
const BY_HAND: &str = r#"set -e
on_all() {
    for host in m1 m2 m3; do
        ssh $host sudo "$1" <${2:-/dev/null} & started="$started $!"
    done
    for pid in $started; do wait $pid; done
    started=
}
on_all 'dd of=/root/etcd.db status=none' etcd.db
on_all 'sh /root/stop'
on_all 'sh /root/restore'
"#;

const STOP: &str = "set -e
mv /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/manifests/etcd.yaml /root
while pgrep -x etcd || pgrep -x kube-apiserver; do sleep 0.2; done >/dev/null
";

/// The highest resident size is only ever raised, so the last reading counts.
const BY_RESTORE: &str = "set -e
etcdha restore etcd.db --replace-running --yes --verbose >restore.log 2>&1 &
while grep VmHWM /proc/$!/status >>memory 2>/dev/null; do sleep 0.5; done
wait $! || { cat restore.log >&2; exit 1; }
";

/// Command-line options of this benchmark.
#[derive(Debug, Clone, Args)]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// The sizes of the database, in ascending order
    #[arg(
        long,
        value_name = "MB",
        value_delimiter = ',',
        default_value = "100,1000"
    )]
    sizes: Vec<usize>,
}

/// Measures both ways in turn on one cluster, and prints the medians for each size, and how long
/// each step of the last restore took.
///
/// # Errors
/// A way fails, or a limit is exceeded.
pub(crate) fn run(options: &RestoreOptions) -> Result<()> {
    let hosts = Hosts::new(&options.common, &NODES)?;
    bare_by_apply(&hosts)?;
    let masters = MASTERS.map(|name| hosts.bed.host(name));
    install_script(&masters)?;
    let (mut loaded, mut missed) = (0, Vec::new());
    println!("SIZE     WAY      WITHOUT AN API  COMMANDS");
    for &size in &options.sizes {
        fill(masters[0], size, size.saturating_sub(loaded))?;
        loaded = size;
        let mut gaps = <[Times; 2]>::default();
        for _ in 0..options.common.rounds {
            let ways = [("by hand", BY_HAND), ("restore", BY_RESTORE)];
            for ((name, script), gaps) in ways.into_iter().zip(&mut gaps) {
                let [gap, commands] = measure(&hosts, &masters, script)?;
                println!("{size:>4} MB  {name}  {gap:>14.1?}  {commands:>8.1?}");
                gaps.0.push(gap);
            }
        }
        let ([peer, own], memory) = (gaps, peak_memory_mib(&hosts)?);
        let ratios = own.against(&peer);
        println!(
            "By hand {peer}, restore {own}, {ratios}; target {LIMIT}x; {memory} MiB of memory"
        );
        println!("{}", hosts.shell_output("grep ': done in' restore.log")?);
        missed.extend(
            (ratios.median() > LIMIT || memory > MEMORY_LIMIT_MIB).then(|| size.to_string()),
        );
    }
    ensure!(
        missed.is_empty(),
        "a limit is exceeded with {} MB",
        missed.join(" and ")
    );
    Ok(())
}

fn install_script(masters: &[&Host]) -> Result<()> {
    let peer_url = |host: &Host| format!("https://{}:2380", host.address());
    let peers = masters
        .iter()
        .map(|host| format!("{}={}", host.name(), peer_url(host)));
    let peers = Vec::from_iter(peers).join(",");
    for host in masters {
        let etcdutl = host.install(&Binaries::find().etcdutl()?)?;
        let restore = format!(
            "set -e
rm -r /var/lib/etcd
{} snapshot restore /root/etcd.db --data-dir /var/lib/etcd --name {} \\
    --initial-cluster {peers} --initial-advertise-peer-urls {} \\
    --bump-revision 1000000000 --mark-compacted
mv /root/etcd.yaml /root/kube-apiserver.yaml /etc/kubernetes/manifests
",
            etcdutl.display(),
            host.name(),
            peer_url(host)
        );
        host.write("/root/stop", STOP)?;
        host.write("/root/restore", &restore)?;
    }
    Ok(())
}

/// Returns the files with which a master's apiserver reaches etcd.
pub(super) fn client_tls(master: &Host) -> ClientTls {
    let file = |name| master.path(format!("/etc/kubernetes/pki/{name}"));
    ClientTls {
        ca: file("etcd/ca.crt"),
        cert: file("apiserver-etcd-client.crt"),
        key: file("apiserver-etcd-client.key"),
    }
}

/// Adds keys beside those of Kubernetes, so that the apiservers do not have to read them.
fn fill(master: &Host, size: usize, megabytes: usize) -> Result<()> {
    let tls = client_tls(master);
    let (endpoint, prefix) = (
        format!("https://{}:2379", master.address()),
        format!("/bench/{size}/"),
    );
    let count = megabytes * 1_000_000 / VALUE_BYTES;
    let loading = load(&endpoint, Some(&tls), &prefix, count, VALUE_BYTES);
    tokio::runtime::Runtime::new()?.block_on(loading).map(drop)
}

/// Returns the longest time without a write, and that of the commands.
fn measure(hosts: &Hosts, masters: &[&Host], script: &str) -> Result<[Duration; 2]> {
    let wait_for_all = || {
        masters
            .iter()
            .try_for_each(|host| Kubectl::admin(host)?.wait_ready(TIMEOUT))
    };
    wait_for_all()?;
    // Each writer uses the same names.
    Kubectl::admin(masters[0])?.run(&[
        "delete",
        "configmaps",
        "--selector=by=writer",
        "--wait=false",
    ])?;
    hosts.shell("rm -f etcd.db*; etcdha snapshot save etcd.db")?;
    let clients = ApiClients::start_like_kubectl(Api::new(masters[0], masters))?;
    let wait_for_write = || {
        let before = clients.acked();
        wait::until_true("a write", TIMEOUT, || clients.acked() > before)
    };
    wait_for_write()?;
    let begin = Instant::now();
    hosts.shell(script)?;
    let commands = begin.elapsed();
    wait_for_write()?;
    wait_for_all()?;
    let gap = clients.longest_gap();
    for host in masters {
        host.check(&["sh", "-c", "rm -rf /var/lib/etcd.etcdha-before-*"])?;
    }
    Ok([gap, commands])
}

fn peak_memory_mib(hosts: &Hosts) -> Result<u64> {
    let readings = hosts.shell_output("cat memory; rm memory")?;
    let kib = readings
        .split_whitespace()
        .filter_map(|word| word.parse::<u64>().ok());
    Ok(kib.max().unwrap_or_default() / 1024)
}
