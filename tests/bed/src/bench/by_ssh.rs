//! The benchmark behind `benches/ssh`: runs the same commands on the same hosts, once through
//! locally mounted root directories and once over ssh.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::hosts::CommonOptions;
use super::link::{Link, LinkOptions};
use crate::bed::{Bed, BedConfig};
use crate::debs::{Binaries, EtcdRelease};
use crate::etcd::wait_healthy;
use crate::exec;
use crate::kubelet::KubeletConfig;
use crate::logins::set_up_ssh;
use crate::manifest;
use crate::pki::KubeadmPki;
use crate::program::Program;

/// How much longer planning may take over ssh, once the binary has been copied.
const PLAN_LIMIT: Duration = Duration::from_millis(1500);
/// Maximum slowdown of the growth itself over ssh.
const GROWTH_LIMIT: f64 = 1.1;
/// Maximum ratio between the time to check all hosts and the time to check one.
const HOSTS_LIMIT: f64 = 2.0;

/// Number of hosts whose certificates are checked; the first three become members.
const HOSTS: usize = 20;

/// Round-trip time from a laptop to a data centre in the same country.
const ROUND_TRIP: Duration = Duration::from_millis(20);

const TIMEOUT: Duration = Duration::from_secs(120);

/// How a cluster file accesses its hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Mounts,
    Ssh,
}

impl Access {
    const BOTH: [Access; 2] = [Access::Mounts, Access::Ssh];

    /// Name of the cluster file with this many hosts. etcdha connects to every host in a file.
    pub(super) fn file(self, hosts: usize) -> String {
        match self {
            Access::Mounts => format!("mounts-{hosts}.yaml"),
            Access::Ssh => format!("ssh-{hosts}.yaml"),
        }
    }
}

/// Host counts for which a cluster file is written.
const FILES: [usize; 3] = [1, MEMBERS, HOSTS];

/// Number of hosts that are or become members.
const MEMBERS: usize = 3;

pub(super) struct Fixture {
    pub(super) etcdha: PathBuf,
    pub(super) dir: PathBuf,
    bed: Bed,
}

/// Runs all rounds, alternating between the access methods.
///
/// # Errors
/// A command fails, or a limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let fixture = runtime.block_on(Fixture::new::<HOSTS>(options, FILES))?;
    let grow = ["member", "add", "m2", "m3"];
    let (dry, yes) = (
        [&grow[..], &["--dry-run"]].concat(),
        [&grow[..], &["--yes"]].concat(),
    );
    // Warm-up: copies the binary and certificates to the hosts.
    fixture.time_command(Access::Ssh, MEMBERS, &yes)?;
    fixture.shrink(Access::Ssh)?;
    let mut plans = [Vec::new(), Vec::new()];
    let mut growths = [Vec::new(), Vec::new()];
    for _ in 0..options.rounds {
        for (index, access) in Access::BOTH.into_iter().enumerate() {
            plans[index].push(fixture.time_command(access, MEMBERS, &dry)?);
            growths[index].push(fixture.time_command(access, MEMBERS, &yes)?);
            fixture.shrink(access)?;
        }
    }
    let names: Vec<_> = (2..=HOSTS).map(|number| format!("m{number}")).collect();
    let mut issue = vec!["certs", "gen", "--on=hosts", "--yes"];
    issue.extend(names.iter().map(String::as_str));
    fixture.time_command(Access::Mounts, HOSTS, &issue)?;
    fixture.time_command(Access::Ssh, HOSTS, &["certs", "check"])?;
    check_growth(plans.map(median), growths.map(median)).and(many_hosts(&fixture, options))
}

fn row(what: &str, [first, second]: [Duration; 2]) -> f64 {
    let (first, second) = (first.as_secs_f64(), second.as_secs_f64());
    println!(
        "{what:<34}  {first:>5.2} s   {second:>5.2} s   {:>5.2}x",
        second / first
    );
    second / first
}

fn check_growth(plan: [Duration; 2], growth: [Duration; 2]) -> Result<()> {
    println!("{:34}  mounted    by ssh", "");
    row("plan of member add m2 m3", plan);
    row("member add m2 m3", growth);
    // The command's time includes planning.
    let itself = row(
        "the growth itself",
        [0, 1].map(|access| growth[access].saturating_sub(plan[access])),
    );
    ensure!(
        plan[1] <= plan[0] + PLAN_LIMIT,
        "the plan takes more than {PLAN_LIMIT:?} longer by ssh"
    );
    ensure!(
        itself <= GROWTH_LIMIT,
        "the growth takes more than {GROWTH_LIMIT}x as long by ssh"
    );
    Ok(())
}

/// All hosts share this machine's CPUs. Without network latency, only CPU contention is measured,
/// as the plain ssh baseline shows.
fn many_hosts(fixture: &Fixture, options: &CommonOptions) -> Result<()> {
    let rounds = options.rounds;
    let compare = |what: &str, measure: &dyn Fn(usize) -> Result<Duration>| -> Result<f64> {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            times[0].push(measure(1)?);
            times[1].push(measure(HOSTS)?);
        }
        Ok(row(what, times.map(median)))
    };
    let check = |hosts| fixture.time_command(Access::Ssh, hosts, &["certs", "check"]);
    println!("{:34}   1 host  {HOSTS} hosts", "");
    compare("ssh HOST true, no delay", &|hosts| {
        fixture.time_logins(hosts)
    })?;
    compare("certs check, no delay", &check)?;
    let round_trip = fixture.use_link(options.link, ROUND_TRIP)?;
    let ratio = compare(
        &format!("certs check, round trip of {round_trip:?}"),
        &check,
    )?;
    ensure!(
        ratio <= HOSTS_LIMIT,
        "{HOSTS} hosts take more than {HOSTS_LIMIT}x as long as one"
    );
    Ok(())
}

pub(super) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

impl Fixture {
    /// Starts `N` hosts with one member, and writes a cluster file for each number of hosts in `files`.
    pub(super) async fn new<const N: usize>(
        options: &CommonOptions,
        files: [usize; 3],
    ) -> Result<Self> {
        let etcdha = options.etcdha.canonicalize();
        let etcdha = etcdha.with_context(|| format!("find {}", options.etcdha.display()))?;
        let names: [String; N] = std::array::from_fn(|index| format!("m{}", index + 1));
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
        wait_healthy(&endpoint, Some(&tls), TIMEOUT).await?;
        let dir = bed.scratch()?;
        let home = dir.join("home");
        fs::create_dir(&home).context("make the operator's directory")?;
        set_up_ssh(&bed.hosts().iter().collect::<Vec<_>>(), &home)?;
        for (access, hosts) in Access::BOTH
            .into_iter()
            .flat_map(|access| files.map(|hosts| (access, hosts)))
        {
            let text = cluster_file(&bed, access, hosts);
            fs::write(dir.join(access.file(hosts)), text).context("write a file")?;
        }
        Ok(Self { etcdha, dir, bed })
    }

    /// Runs etcdha to completion and returns the elapsed time.
    fn time_command(&self, access: Access, hosts: usize, args: &[&str]) -> Result<Duration> {
        let mut command = Command::new(&self.etcdha);
        command.args(["--config", &access.file(hosts)]).args(args);
        self.as_operator(&mut command);
        let begin = Instant::now();
        exec::run(&mut command)?;
        Ok(begin.elapsed())
    }

    /// Gives a command the operator's directory and ssh, and nothing of this environment.
    pub(super) fn as_operator(&self, command: &mut Command) {
        let home = self.dir.join("home");
        command
            .env_clear()
            .env(
                "PATH",
                format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", home.display()),
            )
            .env("ETCDHA_STATE_DIR", self.dir.join("state"))
            .current_dir(&self.dir);
    }

    /// Logs in to this many hosts in parallel and returns the elapsed time.
    fn time_logins(&self, hosts: usize) -> Result<Duration> {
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

    /// Sends ssh through a link. Returns its round trip, which is `usual` unless the options have one.
    pub(super) fn use_link(&self, mut options: LinkOptions, usual: Duration) -> Result<Duration> {
        if options.delay == 0 {
            options.delay = usual.as_millis().try_into()?;
        }
        let link = Link::new(options);
        let file = self.dir.join("home/config");
        let mut config = fs::read_to_string(&file)?;
        for host in self.bed.hosts() {
            let port = link.relay(Ipv4Addr::LOCALHOST.into(), (host.address(), 22).into())?;
            let direct = format!("HostName {}\n", host.address());
            config = config.replace(&direct, &format!("HostName 127.0.0.1\n Port {port}\n"));
        }
        fs::write(file, config).context("write ssh's configuration")?;
        Ok(Duration::from_millis(options.delay.into()))
    }

    /// Shrinks the cluster back to one member. The next growth numbers its manifests by the backups
    /// that this leaves, and each access has its own. With the same manifest again and again, the
    /// kubelet's back-off would be measured.
    fn shrink(&self, access: Access) -> Result<()> {
        for name in ["m3", "m2"] {
            let remove = ["member", "remove", name, "--allow-quorum-risk", "--yes"];
            self.time_command(access, MEMBERS, &remove)?;
        }
        Ok(())
    }
}

pub(super) fn cluster_file(bed: &Bed, access: Access, hosts: usize) -> String {
    let m1 = bed.host("m1");
    let ca = |name: &str| {
        let path = Path::new("/etc/kubernetes/pki/etcd").join(name);
        match access {
            Access::Mounts => m1.path(path).display().to_string(),
            Access::Ssh => format!("m1:{}", path.display()),
        }
    };
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: bench\netcd: {{version: 3.5.16}}\n\
         pki: {{ca: {{cert: '{}', key: '{}'}}}}\nmembers:\n",
        ca("ca.crt"),
        ca("ca.key")
    );
    for host in &bed.hosts()[..hosts] {
        let reached = match access {
            Access::Mounts => format!("root: {}", host.root().display()),
            Access::Ssh => format!("ssh: {}", host.name()),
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
