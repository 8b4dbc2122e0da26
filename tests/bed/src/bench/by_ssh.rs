//! The race behind `benches/ssh`: the same commands on hosts whose root directories are mounted here, and on the same hosts from a
//! laptop that can log in there.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::distance::relay;
use crate::bed::{Bed, BedConfig};
use crate::debs::{Binaries, EtcdRelease};
use crate::etcd::wait_healthy;
use crate::exec;
use crate::kubelet::KubeletConfig;
use crate::logins::open_logins;
use crate::manifest;
use crate::pki::KubeadmPki;
use crate::program::Program;

/// How much longer a plan may take by ssh, once the program is there.
const PLAN_BAR: Duration = Duration::from_millis(1500);
/// How much longer the growth itself may take.
const GROWTH_BAR: f64 = 1.1;
/// What looking at all hosts may take of looking at one.
const HOSTS_BAR: f64 = 2.0;

/// Hosts whose certificates are looked at; the first three become members.
const HOSTS: usize = 20;

/// From a laptop to a data centre in the same country.
const ROUND_TRIP: Duration = Duration::from_millis(20);

const PATIENCE: Duration = Duration::from_secs(120);

/// What the race is told on its command line.
#[derive(Debug, Clone, Args)]
pub(crate) struct SshOptions {
    /// The etcdha to measure
    #[arg(long, value_name = "PATH")]
    etcdha: PathBuf,
    /// How often each way is measured
    #[arg(long, value_name = "NUMBER", default_value = "3", value_parser = clap::value_parser!(u8).range(1..=20))]
    rounds: u8,
}

/// How a cluster file has its hosts reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Mounts,
    Ssh,
}

impl Way {
    const BOTH: [Way; 2] = [Way::Mounts, Way::Ssh];

    /// The file with so many hosts: every host of a file is reached.
    fn file(self, hosts: usize) -> String {
        match self {
            Way::Mounts => format!("mounts-{hosts}.yaml"),
            Way::Ssh => format!("ssh-{hosts}.yaml"),
        }
    }
}

/// Files with so many hosts are there.
const FILES: [usize; 3] = [1, MEMBERS, HOSTS];

/// Hosts that are or become members.
const MEMBERS: usize = 3;

struct Field {
    etcdha: PathBuf,
    dir: PathBuf,
    bed: Bed,
}

/// Runs all rounds, the ways in turn.
///
/// # Errors
/// A command fails, or a bar is missed.
pub(crate) fn run(options: &SshOptions) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let field = runtime.block_on(Field::make(options))?;
    let grow = ["member", "add", "m2", "m3"];
    let (dry, yes) = (
        [&grow[..], &["--dry-run"]].concat(),
        [&grow[..], &["--yes"]].concat(),
    );
    // Brings the program to the hosts, and certificates.
    field.took(Way::Ssh, MEMBERS, &yes)?;
    field.shrink()?;
    let mut plans = [Vec::new(), Vec::new()];
    let mut growths = [Vec::new(), Vec::new()];
    for _ in 0..options.rounds {
        for (place, way) in Way::BOTH.into_iter().enumerate() {
            plans[place].push(field.took(way, MEMBERS, &dry)?);
            growths[place].push(field.took(way, MEMBERS, &yes)?);
            field.shrink()?;
        }
    }
    let names: Vec<_> = (2..=HOSTS).map(|number| format!("m{number}")).collect();
    let mut issue = vec!["certs", "gen", "--hosts", "--yes"];
    issue.extend(names.iter().map(String::as_str));
    field.took(Way::Mounts, HOSTS, &issue)?;
    field.took(Way::Ssh, HOSTS, &["certs", "check"])?;
    judge_growth(plans.map(median), growths.map(median)).and(many_hosts(&field, options.rounds))
}

fn row(what: &str, [first, second]: [Duration; 2]) -> f64 {
    let (first, second) = (first.as_secs_f64(), second.as_secs_f64());
    println!(
        "{what:<34}  {first:>5.2} s   {second:>5.2} s   {:>5.2}x",
        second / first
    );
    second / first
}

fn judge_growth(plan: [Duration; 2], growth: [Duration; 2]) -> Result<()> {
    println!("{:34}  mounted    by ssh", "");
    row("plan of member add m2 m3", plan);
    row("member add m2 m3", growth);
    // The command makes its plan first.
    let itself = row(
        "the growth itself",
        [0, 1].map(|way| growth[way].saturating_sub(plan[way])),
    );
    ensure!(
        plan[1] <= plan[0] + PLAN_BAR,
        "the plan takes more than {PLAN_BAR:?} longer by ssh"
    );
    ensure!(
        itself <= GROWTH_BAR,
        "the growth takes more than {GROWTH_BAR}x as long by ssh"
    );
    Ok(())
}

/// All hosts share this machine's processors. Without a network to wait for, that is all that is measured, as ssh alone shows.
fn many_hosts(field: &Field, rounds: u8) -> Result<()> {
    let compare = |what: &str, measure: &dyn Fn(usize) -> Result<Duration>| -> Result<f64> {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            times[0].push(measure(1)?);
            times[1].push(measure(HOSTS)?);
        }
        Ok(row(what, times.map(median)))
    };
    let check = |hosts| field.took(Way::Ssh, hosts, &["certs", "check"]);
    println!("{:34}   1 host  {HOSTS} hosts", "");
    compare("ssh HOST true, no delay", &|hosts| field.logins(hosts))?;
    compare("certs check, no delay", &check)?;
    field.move_away()?;
    let ratio = compare(
        &format!("certs check, round trip of {ROUND_TRIP:?}"),
        &check,
    )?;
    ensure!(
        ratio <= HOSTS_BAR,
        "{HOSTS} hosts take more than {HOSTS_BAR}x as long as one"
    );
    Ok(())
}

pub(super) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

impl Field {
    async fn make(options: &SshOptions) -> Result<Self> {
        let etcdha = options.etcdha.canonicalize();
        let etcdha = etcdha.with_context(|| format!("find {}", options.etcdha.display()))?;
        let names: [String; HOSTS] = std::array::from_fn(|place| format!("m{}", place + 1));
        let bed = BedConfig::new(Program::current());
        let bed = Bed::new(bed.hosts(names.each_ref().map(String::as_str)))?;
        let release = EtcdRelease::V3_5;
        let etcd = Binaries::find().etcd(release)?;
        for host in &bed.hosts()[..MEMBERS] {
            host.start_kubelet(KubeletConfig::new().program("etcd", &etcd))?;
        }
        let m1 = bed.host("m1");
        let tls = KubeadmPki::on(m1)?.client();
        m1.write_manifest("etcd.yaml", &manifest::kubeadm_etcd(m1, release))?;
        let endpoint = format!("https://{}:2379", m1.address());
        wait_healthy(&endpoint, Some(&tls), PATIENCE).await?;
        let dir = bed.scratch()?;
        let home = dir.join("home");
        fs::create_dir(&home).context("make the operator's directory")?;
        open_logins(&bed.hosts().iter().collect::<Vec<_>>(), &home)?;
        for (way, hosts) in Way::BOTH
            .into_iter()
            .flat_map(|way| FILES.map(|hosts| (way, hosts)))
        {
            let text = cluster_file(&bed, way, hosts);
            fs::write(dir.join(way.file(hosts)), text).context("write a file")?;
        }
        Ok(Self { etcdha, dir, bed })
    }

    /// Runs etcdha to its end, and returns how long that took.
    fn took(&self, way: Way, hosts: usize, words: &[&str]) -> Result<Duration> {
        let mut command = Command::new(&self.etcdha);
        let home = self.dir.join("home");
        command
            .args(["--config", &way.file(hosts)])
            .args(words)
            .env_clear()
            .env(
                "PATH",
                format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", home.display()),
            )
            .env("ETCDHA_STATE_DIR", self.dir.join("state"))
            .current_dir(&self.dir);
        let begin = Instant::now();
        exec::run(&mut command)?;
        Ok(begin.elapsed())
    }

    /// Logs in to so many hosts at once, and returns how long that took.
    fn logins(&self, hosts: usize) -> Result<Duration> {
        let (begin, mut running) = (Instant::now(), Vec::new());
        for host in &self.bed.hosts()[..hosts] {
            let mut ssh = Command::new(self.dir.join("home/ssh"));
            running.push(ssh.args(["-n", host.name(), "true"]).spawn()?);
        }
        for mut ssh in running {
            ensure!(ssh.wait()?.success(), "a login failed");
        }
        Ok(begin.elapsed())
    }

    /// From now on every host is a [`ROUND_TRIP`] away.
    fn move_away(&self) -> Result<()> {
        let file = self.dir.join("home/config");
        let mut config = fs::read_to_string(&file)?;
        for host in self.bed.hosts() {
            let port = relay((host.address(), 22).into(), ROUND_TRIP)?;
            let near = format!("HostName {}\n", host.address());
            config = config.replace(&near, &format!("HostName 127.0.0.1\n Port {port}\n"));
        }
        fs::write(file, config).context("write ssh's configuration")
    }

    /// Back to one member.
    fn shrink(&self) -> Result<()> {
        for name in ["m3", "m2"] {
            let remove = ["member", "remove", name, "--allow-quorum-risk", "--yes"];
            self.took(Way::Mounts, MEMBERS, &remove)?;
        }
        Ok(())
    }
}

pub(super) fn cluster_file(bed: &Bed, way: Way, hosts: usize) -> String {
    let m1 = bed.host("m1");
    let ca = |name: &str| {
        let path = Path::new("/etc/kubernetes/pki/etcd").join(name);
        match way {
            Way::Mounts => m1.path(path).display().to_string(),
            Way::Ssh => format!("m1:{}", path.display()),
        }
    };
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: bench\netcd: {{version: 3.5.16}}\n\
         pki: {{ca: {{cert: '{}', key: '{}'}}}}\nmembers:\n",
        ca("ca.crt"),
        ca("ca.key")
    );
    for host in &bed.hosts()[..hosts] {
        let reached = match way {
            Way::Mounts => format!("root: {}", host.root().display()),
            Way::Ssh => format!("ssh: {}", host.name()),
        };
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "- {{name: {}, address: {}, {reached}}}",
            host.name(),
            host.address()
        );
    }
    text
}
