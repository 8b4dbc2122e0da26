//! etcdha is killed at the beginning and at the end of every step; the same command, run again,
//! finishes the job.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;
use std::time::Duration;

use etcdha_testbed::etcd::Acked;
use etcdha_testbed::{EtcdRelease, KubeadmPki, Writer};
use etcdha_workflow::receipts::store::list;

use super::hosts::{certs_without_key, leftovers};
use super::run::{Run, StepEvent};
use crate::cluster::{Cluster, GROW_WITHOUT_RESTART as GROW};
use crate::support::{TIMEOUT, bed};

/// The name of every step of the plan, as printed on stderr.
fn steps(cluster: &Cluster) -> Vec<String> {
    let mut dry = GROW[..6].to_vec();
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

/// Normalizes a step's name: adopting a learner, or adding it through another leader, is the same
/// step.
fn normalize(step: &str) -> String {
    let step = step.replace("take over learner", "add learner");
    match step.rsplit_once(' ') {
        Some((what, _)) if step.starts_with("add learner") => what.to_owned(),
        _ => step,
    }
}

/// Runs until a step that was not seen before starts (or ends, unless `at_start`), and kills the
/// run there. Returns false if the run finished instead.
fn run_and_kill(cluster: &Cluster, at_start: bool, seen: &mut BTreeSet<String>) -> bool {
    let step_of = |event| match event {
        StepEvent::Started(step) => at_start.then(|| normalize(&step)),
        StepEvent::Done(step) => (!at_start).then(|| normalize(&step)),
    };
    let mut run = Run::start(cluster, &GROW);
    while let Some(event) = run.next() {
        if step_of(event).is_some_and(|step| seen.insert(step)) {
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

    /// Asserts that no certificate exists without its key after a kill.
    fn assert_no_cert_without_key(&self) {
        for name in ["m2", "m3"] {
            assert_eq!(certs_without_key(self.cluster.host(name)), [""; 0]);
        }
    }

    /// Three members vote and hold every write; the killed runs left receipts and nothing else.
    async fn assert_finished(mut self, fewest_receipts: usize) {
        self.writer.wait_for(20, TIMEOUT).await.unwrap();
        let report = self.writer.stop();
        self.writes.extend(report.acked);
        let cluster = &self.cluster;
        cluster.verify(&["m1", "m2", "m3"], &self.writes).await;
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
        .map(|step| normalize(step))
        .collect();
    let mut seen = BTreeSet::new();
    let mut is_grown = false;
    while run_and_kill(&growth.cluster, at_start, &mut seen) {
        growth.assert_no_cert_without_key();
        is_grown |= growth.cluster.roles() == ["m1:voter", "m2:voter", "m3:voter"];
    }
    let mut missed: Vec<_> = expected.difference(&seen).collect();
    // If it was killed after the last promotion, the next run only has this verification to do.
    missed.retain(|step| !is_grown || !step.starts_with("verify"));
    assert_eq!(missed, [""; 0], "every step was seen");
    assert!(seen.len() >= 2, "{seen:?}");
    growth.assert_finished(seen.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_killed_as_any_step_begins_is_finished_by_the_next() {
    killed_at_every_step(Growth::start(EtcdRelease::V3_5).await, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_killed_as_any_step_ends_is_finished_by_the_next() {
    // Work in progress on a host stops when the laptop disconnects.
    let cluster = Cluster::single(EtcdRelease::V3_4).await.by_ssh();
    killed_at_every_step(Growth::of(cluster).await, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undoing_the_takeover_of_a_learner_leaves_nothing_in_the_way() {
    let growth = Growth::start(EtcdRelease::V3_5).await;
    for step in ["wait until started", "take over learner"] {
        let mut run = Run::start(&growth.cluster, &GROW);
        run.wait_for(true, &[step]);
        run.kill();
    }
    growth.cluster.run_expecting(0, &["undo", "--yes"]);
    growth.cluster.run_expecting(0, &GROW);
    growth.assert_finished(2).await;
}

/// How many runs have left an unfinished receipt.
fn unfinished(cluster: &Cluster) -> usize {
    let receipts = list(&cluster.dir.join("state/receipts")).unwrap();
    let unfinished = receipts.iter().filter(|it| it.receipt.is_unfinished());
    unfinished.count()
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_killed_at_any_moment_are_finished_by_the_last() {
    let growth = Growth::start(EtcdRelease::V3_4).await;
    // The first kills hit it while it observes, the later ones while it applies the plan. There
    // must be some of the latter, however slow the machine is.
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
        growth.assert_no_cert_without_key();
        run += 1;
        assert!(run < 200, "no kill hit a run at work");
    }
    growth.cluster.run_expecting(0, &GROW);
    growth.assert_finished(1).await;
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
