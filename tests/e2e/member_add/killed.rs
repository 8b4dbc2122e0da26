//! etcdha is killed at the beginning and at the end of every step; the same command, run again,
//! finishes the job.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use etcdha::ops::receipts::list;
use etcdha_testbed::etcd::Acked;
use etcdha_testbed::{EtcdRelease, KubeadmPki, Writer};

use super::hosts::{half_pairs, leftovers};
use super::run::{Mark, Run};
use crate::cluster::Cluster;
use crate::support::{PATIENCE, bed};

const GROW: [&str; 6] = ["member", "add", "m2", "m3", "--wait=120s", "--yes"];

/// What every step of the plan is called, as its lines on stderr say.
fn steps(cluster: &Cluster) -> Vec<String> {
    let mut dry = GROW[..5].to_vec();
    dry.extend(["--dry-run", "-o", "json"]);
    let dry = cluster.run_expecting(0, &dry);
    let plan: serde_json::Value = serde_json::from_str(&dry.stdout).unwrap();
    let steps = plan["steps"].as_array().unwrap().iter();
    steps
        .map(|step| {
            let text = |field: &str| step[field].as_str().unwrap().to_owned();
            format!("{} {}", text("what"), text("on"))
        })
        .collect()
}

/// An adopted learner is the same step, and so is one that another leader adds.
fn normal(step: &str) -> String {
    let step = step.replace("take over learner", "add learner");
    match step.rsplit_once(' ') {
        Some((what, _)) if step.starts_with("add learner") => what.to_owned(),
        _ => step,
    }
}

/// Runs until a mark of the wished kind comes that no run was killed at before, and kills there.
/// False once the run came to its end.
fn run_and_kill(cluster: &Cluster, at_start: bool, killed_at: &mut BTreeSet<String>) -> bool {
    let wished = |mark| match mark {
        Mark::Started(step) => at_start.then(|| normal(&step)),
        Mark::Done(step) => (!at_start).then(|| normal(&step)),
    };
    let mut run = Run::start(cluster, &GROW);
    while let Some(mark) = run.next() {
        if wished(mark).is_some_and(|step| killed_at.insert(step)) {
            run.kill();
            return true;
        }
    }
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(0), "{text}");
    false
}

/// A cluster that grows while a writer writes.
struct Growth {
    cluster: Cluster,
    writes: Vec<Acked>,
    writer: Writer,
}

impl Growth {
    async fn start(release: EtcdRelease) -> Growth {
        Self::of(Cluster::single(release).await).await
    }

    async fn of(cluster: Cluster) -> Growth {
        Growth {
            writes: cluster.load(500).await,
            writer: cluster.writer().await,
            cluster,
        }
    }

    /// After a kill, no certificate is there without its key.
    fn has_no_half_pair(&self) {
        for name in ["m2", "m3"] {
            assert_eq!(half_pairs(self.cluster.host(name)), [""; 0]);
        }
    }

    /// Three members vote and hold every write; the killed runs left receipts and nothing else.
    async fn has_ended_well(mut self, fewest_receipts: usize) {
        self.writer.wait_for(20, PATIENCE).await.unwrap();
        let report = self.writer.stop();
        self.writes.extend(report.acked);
        let cluster = &self.cluster;
        cluster.prove(&["m1", "m2", "m3"], &self.writes).await;
        assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
        let again = cluster.run_expecting(0, &GROW);
        assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
        assert_eq!(report.failed, [""; 0], "no write is refused");
        for name in ["m2", "m3"] {
            assert_eq!(leftovers(&cluster.host(name).root()), [""; 0]);
        }
        let state = cluster.dir.join("state");
        assert_eq!(leftovers(&state), [""; 0]);
        let receipts = fs::read_dir(state.join("receipts")).unwrap().count();
        assert!(receipts >= fewest_receipts, "{receipts} receipts");
    }
}

async fn killed_at_every_step(growth: Growth, at_start: bool) {
    let expected: BTreeSet<String> = steps(&growth.cluster)
        .iter()
        .map(|step| normal(step))
        .collect();
    let mut killed_at = BTreeSet::new();
    let mut is_grown = false;
    while run_and_kill(&growth.cluster, at_start, &mut killed_at) {
        growth.has_no_half_pair();
        is_grown |= growth.cluster.roles() == ["m1:voter", "m2:voter", "m3:voter"];
    }
    let mut missed: Vec<_> = expected.difference(&killed_at).collect();
    // Killed when the last promotion was through, the next run has nothing to do but this proof.
    missed.retain(|step| !is_grown || !step.starts_with("verify"));
    assert_eq!(missed, [""; 0], "every step was killed at");
    growth.has_ended_well(killed_at.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_killed_as_any_step_begins_is_finished_by_the_next() {
    killed_at_every_step(Growth::start(EtcdRelease::V3_5).await, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_killed_as_any_step_ends_is_finished_by_the_next() {
    // What is under way on a host when the laptop is closed ends there.
    let cluster = Cluster::single(EtcdRelease::V3_4).await.by_ssh();
    killed_at_every_step(Growth::of(cluster).await, false).await;
}

/// How many runs have left a receipt without an end.
fn unfinished(cluster: &Cluster) -> usize {
    let receipts = list(&cluster.dir.join("state/receipts")).unwrap();
    let unfinished = receipts.iter().filter(|it| it.receipt.is_unfinished());
    unfinished.count()
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_killed_at_any_moment_are_finished_by_the_last() {
    let growth = Growth::start(EtcdRelease::V3_4).await;
    // The first kills find it looking, the later ones at work: there has to be some of those, however
    // slow the machine.
    let mut run = 0;
    while run < 25 || unfinished(&growth.cluster) < 3 {
        let mut killed = growth.cluster.etcdha(&GROW);
        let mut killed = killed
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        tokio::time::sleep(Duration::from_millis(60 + 13 * run)).await;
        killed.kill().unwrap();
        killed.wait().unwrap();
        growth.has_no_half_pair();
        run += 1;
        assert!(run < 200, "no kill hit a run at work");
    }
    growth.cluster.run_expecting(0, &GROW);
    growth.has_ended_well(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_cas_are_exchanged_a_new_host_gets_both_and_a_killed_run_is_finished() {
    let cluster = Cluster::on(bed(["m1", "m2"]), EtcdRelease::V3_5)
        .await
        .by_ssh();
    let other = KubeadmPki::create(&cluster.dir.join("other")).unwrap();
    let bundle = cluster.dir.join("both.crt");
    let both = [&cluster.tls.ca, &other.ca()].map(|path| fs::read_to_string(path).unwrap());
    fs::write(&bundle, both.concat()).unwrap();
    let trust = format!("--cacert={}", bundle.display());
    let grow = [
        "member",
        "add",
        "m2",
        "--allow-two",
        "--yes",
        "--wait=120s",
        &trust,
    ];

    let mut run = Run::start(&cluster, &grow);
    run.wait_for(false, &["write the CA certificate", "m2"]);
    run.kill();
    cluster.run_expecting(0, &grow);
    let installed = cluster.host("m2").path("/etc/kubernetes/pki/etcd/ca.crt");
    assert_eq!(fs::read_to_string(installed).unwrap(), both.concat());
}
