//! The benchmark behind `benches/members`: grows one member to three with etcdha and with an
//! etcdctl script. Then it makes every other membership change once and measures the writer's
//! longest pause.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::Value;

use super::by_ssh::{Access, cluster_file, median};
use super::fixture::TIMEOUT;
use crate::etcd::{ClientTls, load_singly, wait_healthy};
use crate::{
    Bed, BedConfig, Binaries, EtcdRelease, HostConfig, KubeadmPki, KubeletConfig, Program, Writer,
    WriterConfig, exec, manifest,
};

const TIME_LIMIT: f64 = 1.1;
/// Two etcd election timeouts.
const PAUSE_LIMIT: Duration = Duration::from_secs(2);
const RELEASE: EtcdRelease = EtcdRelease::V3_5;
const NAMES: [&str; 5] = ["m1", "m2", "m3", "m4", "m5"];
const VALUE_BYTES: usize = 32 << 10;

/// Command-line options of the benchmark.
#[derive(Debug, Clone, Args)]
pub(crate) struct MembersOptions {
    /// The etcdha to measure
    #[arg(long, value_name = "PATH")]
    etcdha: PathBuf,
    /// How often each variant is measured
    #[arg(long, value_name = "NUMBER", default_value = "3", value_parser = clap::value_parser!(u8).range(1..=20))]
    rounds: u8,
    /// How much data the cluster holds
    #[arg(long, value_name = "NUMBER", default_value = "1024")]
    mebibytes: usize,
}

struct Fixture {
    writer: Writer,
    tls: ClientTls,
    etcdha: PathBuf,
    dir: PathBuf,
    bed: Bed,
}

/// Runs the comparison, then the other membership changes.
///
/// # Errors
/// A command fails, or a limit is exceeded.
pub(crate) fn run(options: &MembersOptions) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let fixture = runtime.block_on(Fixture::new(options))?;
    println!("{:44}     TIME  LONGEST PAUSE", "");
    let mut longest = Duration::ZERO;
    let mut change = |line: &str| -> Result<Duration> {
        let (time, pause) = fixture.measure(line, &|| fixture.etcdha(line))?;
        longest = longest.max(pause);
        Ok(time)
    };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        theirs.push(
            fixture
                .measure("1 to 3 by etcdctl", &|| fixture.grow_with_etcdctl())?
                .0,
        );
        fixture.shrink_to_one()?;
        ours.push(change("member add m2 m3 --no-restart")?);
        if round < options.rounds {
            fixture.shrink_to_one()?;
        }
    }
    // A client of m1 has to fail over to another member, so the limit does not apply here.
    fixture.measure("member add m1", &|| fixture.etcdha("member add m1"))?;
    let address = fixture.bed.host("m2").add_address()?;
    for line in [
        "member move-leader m2",
        &format!("member update m2 --address={address} --allow-quorum-risk"),
        "member replace m3 --with=m4",
        "member add m3 m5",
        "member move-leader m2",
        "member remove m2",
        "member remove m5",
    ] {
        change(line)?;
    }
    let ratio = median(ours).div_duration_f64(median(theirs));
    println!(
        "time {ratio:.2}x (bar {TIME_LIMIT}x), longest pause {longest:.2?} (bar {PAUSE_LIMIT:?})"
    );
    ensure!(
        ratio <= TIME_LIMIT && longest <= PAUSE_LIMIT,
        "a limit is exceeded"
    );
    Ok(())
}

fn url(bed: &Bed, name: &str, port: u16) -> String {
    format!("https://{}:{port}", bed.host(name).address())
}

impl Fixture {
    async fn new(options: &MembersOptions) -> Result<Fixture> {
        // On one disk, the leader's log would wait for the learner's copy of the database.
        let hosts = NAMES.map(|name| HostConfig::named(name).disk(6 << 30));
        let bed = Bed::new(
            hosts
                .into_iter()
                .fold(BedConfig::new(Program::current()), BedConfig::host),
        )?;
        for host in bed.hosts() {
            host.start_kubelet(
                KubeletConfig::new().program("etcd", &Binaries::find().etcd(RELEASE)?),
            )?;
        }
        let (m1, endpoints) = (bed.host("m1"), NAMES.map(|name| url(&bed, name, 2379)));
        let tls = KubeadmPki::on(m1)?.client();
        m1.write_manifest("etcd.yaml", &manifest::kubeadm_etcd(m1, RELEASE))?;
        wait_healthy(&endpoints[0], Some(&tls), TIMEOUT).await?;
        let count = (options.mebibytes << 20) / VALUE_BYTES;
        load_singly(&endpoints[0], &tls, "/bench/", count, VALUE_BYTES, 32).await?;
        let dir = bed.scratch()?;
        fs::write(
            dir.join("etcdha.yaml"),
            cluster_file(&bed, Access::Mounts, NAMES.len()),
        )?;
        let fixture = Fixture {
            writer: Writer::start(WriterConfig::new(endpoints.to_vec(), Some(tls.clone()))).await?,
            etcdha: options.etcdha.canonicalize().context("find etcdha")?,
            tls,
            dir,
            bed,
        };
        fixture.etcdha("certs gen m2 m3 --on hosts")?;
        Ok(fixture)
    }

    /// Runs `work`, then prints and returns its duration and the longest write pause.
    fn measure(&self, what: &str, work: &dyn Fn() -> Result<()>) -> Result<(Duration, Duration)> {
        let begin = Instant::now();
        self.writer.reset_gaps();
        work()?;
        let (time, goal) = (begin.elapsed(), self.writer.acked() + 40);
        crate::wait::until_true("more writes", TIMEOUT, || self.writer.acked() >= goal)?;
        let pause = self.writer.report().longest_gap;
        println!(
            "{what:44} {:>6.1} s  {:>5.2} s",
            time.as_secs_f64(),
            pause.as_secs_f64()
        );
        Ok((time, pause))
    }

    fn etcdha(&self, line: &str) -> Result<()> {
        let mut command = Command::new(&self.etcdha);
        command
            .args(line.split(' '))
            .arg("--yes")
            .current_dir(&self.dir);
        exec::run(
            command
                .env_clear()
                .env("ETCDHA_STATE_DIR", self.dir.join("state")),
        )
        .map(drop)
    }

    fn shrink_to_one(&self) -> Result<()> {
        for name in ["m3", "m2"] {
            self.etcdha(&format!("member remove {name} --allow-quorum-risk"))?;
            for kept in fs::read_dir(self.bed.host(name).path("/var/lib/etcd"))? {
                fs::remove_dir_all(kept?.path())?;
            }
        }
        Ok(())
    }

    /// Retries until the command succeeds, like a script with `until`.
    fn etcdctl(&self, at: &str, line: &str) -> Result<Value> {
        let mut command = Command::new(Binaries::find().etcdctl(RELEASE)?);
        command.args(line.split(' ')).args([
            "--command-timeout=60s",
            "--endpoints",
            &url(&self.bed, at, 2379),
        ]);
        command
            .arg("--cacert")
            .arg(&self.tls.ca)
            .arg("--cert")
            .arg(&self.tls.cert)
            .arg("--key")
            .arg(&self.tls.key);
        let output = crate::wait::until(line, TIMEOUT, || {
            exec::run(&mut command).inspect_err(|_| std::thread::sleep(Duration::from_millis(200)))
        })?;
        Ok(serde_json::from_str(&output.stdout).unwrap_or_default())
    }

    /// The same steps as etcdha's plan: add a learner, write the manifest, wait until it responds,
    /// promote; finally check health and hashes.
    fn grow_with_etcdctl(&self) -> Result<()> {
        let members = NAMES.map(|name| (name.to_owned(), url(&self.bed, name, 2380)));
        for count in [2, 3] {
            let (name, peer) = &members[count - 1];
            let added = self.etcdctl(
                "m1",
                &format!("member add {name} -w=json --learner --peer-urls={peer}"),
            )?;
            let id = added["member"]["ID"]
                .as_u64()
                .context("no id of the learner")?;
            let host = self.bed.host(name);
            let text = manifest::kubeadm_etcd_joining(host, RELEASE, &members[..count]);
            // Change the pod's UID, because the kubelet remembers the last round's back-off.
            host.write_manifest(
                "etcd.yaml",
                &text.replacen(
                    "  annotations:\n",
                    &format!("  annotations:\n    member: id-{id}\n"),
                    1,
                ),
            )?;
            self.etcdctl(name, "endpoint status")?;
            self.etcdctl("m1", &format!("member promote {id:x}"))?;
        }
        self.etcdctl("m1", "endpoint health --cluster")?;
        self.etcdctl("m1", "endpoint hashkv --cluster").map(drop)
    }
}
