//! `etcdha restore` on real members: after a disaster, after kills, and when it
//! fails.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use etcdha_testbed::{EtcdRelease, wait};

use super::all_lost::{BUMP, Fixture, NAMES};
use crate::member_add::run::StepEvent;
use crate::operator::Access;
use crate::support::{TIMEOUT, json};

#[tokio::test(flavor = "multi_thread")]
async fn all_data_is_lost_and_comes_back() {
    let fixture = Fixture::new(EtcdRelease::V3_5).await;
    fixture.lose_all_data();
    let dry = ["restore", "etcd.db", "--dry-run"];
    let dry = fixture.cluster.run_expecting(0, &dry);
    assert!(dry.stdout.contains("clients list again"), "{}", dry.stdout);
    for name in NAMES {
        assert_eq!(fixture.leftovers(name).len(), 0);
    }

    let restored = fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["-o", "json"]));
    let report = json(&restored.stdout);
    assert_eq!(report["result"], "restored");
    assert_eq!(report["revision"], fixture.revision + BUMP);
    println!(
        "recovery: {} s, down {} s",
        report["recoverySeconds"], report["downSeconds"]
    );
    fixture.assert_restored(&NAMES).await;
    fixture.old_watches_fail().await;
    assert_eq!(
        fixture.cluster.roles(),
        ["m1:voter", "m2:voter", "m3:voter"]
    );

    // A second run does not overwrite what was written since.
    let again = fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["-o", "json"]));
    assert_eq!(json(&again.stdout)["result"], "unchanged");
    let mut client = fixture.client("m2").await;
    assert_eq!(client.get("after", None).await.unwrap().count(), 1);

    a_second_loss_is_repaired_from_the_other_members(&fixture);
    assert_eq!(client.get("after", None).await.unwrap().count(), 1);
}

/// A member that loses its data again is not restored from the snapshot while the others have moved
/// on.
fn a_second_loss_is_repaired_from_the_other_members(fixture: &Fixture) {
    let (cluster, m3) = (&fixture.cluster, fixture.cluster.host("m3"));
    let is_refused = || {
        let refused = cluster.run_expecting(3, &fixture.restore(&["--wait=10s"]));
        for words in ["[restored-before]", "etcdha member replace m3"] {
            assert!(refused.stderr.contains(words), "{refused:?}");
        }
    };
    // A leader that remembers m3's progress sends it no data.
    cluster.run_expecting(0, &["member", "move-leader", "m1", "--yes"]);
    cluster.wait_healthy();
    fixture.lose("m3");
    // Its host is back, and its etcd is not.
    let cert = m3.path("/etc/kubernetes/pki/etcd/peer.crt");
    let good = fs::read(&cert).unwrap();
    fs::write(&cert, "no certificate").unwrap();
    m3.start().unwrap();
    is_refused();

    m3.kill_all();
    fs::write(&cert, good).unwrap();
    m3.start().unwrap();
    let has_begun = || m3.path("/var/lib/etcd/member/wal").is_dir();
    wait::until_true("a new log with the old ids", TIMEOUT, has_begun).unwrap();
    is_refused();
    cluster.run_expecting(0, &["member", "replace", "m3", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_is_replaced_only_on_request_and_its_data_is_kept() {
    let fixture = Fixture::new(EtcdRelease::V3_5).await;
    let refused = fixture.cluster.run_expecting(3, &fixture.restore(&[]));
    assert!(
        refused.stderr.contains("[cluster-lives]"),
        "{}",
        refused.stderr
    );
    assert!(
        refused
            .stderr
            .contains("revisions after the snapshot would be lost")
            || refused
                .stderr
                .contains("1 revision after the snapshot would be lost"),
        "{}",
        refused.stderr
    );
    let small = ["--replace-running", "--bump-revision=5", "--mark-compacted"];
    let refused = fixture.cluster.run_expecting(3, &fixture.restore(&small));
    assert!(
        refused.stderr.contains("[bump-too-small]"),
        "{}",
        refused.stderr
    );
    let refused = fixture
        .cluster
        .run_expecting(3, &fixture.restore(&["--without=m3"]));
    assert!(
        refused.stderr.contains("[left-out-lives]"),
        "{}",
        refused.stderr
    );
    fixture.assert_unchanged().await;

    let report = fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["--replace-running", "-o", "json"]));
    let report = json(&report.stdout);
    assert_eq!(report["oldData"].as_array().unwrap().len(), 3, "{report}");
    fixture.assert_restored(&NAMES).await;
    for name in NAMES {
        let kept = fixture.leftovers(name);
        assert!(kept[0].join("member/snap/db").is_file(), "{kept:?}");
        assert_eq!(kept.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_behind_a_link_is_swapped_where_it_lies() {
    let fixture = Fixture::with_access(EtcdRelease::V3_5, Access::Mounts).await;
    let [link, disk] = fixture.link_data("m2");
    let host = fixture.cluster.host("m2");
    let is_link = || fs::symlink_metadata(host.path(link)).unwrap().is_symlink();
    fixture.assert_unchanged().await;

    fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["--replace-running"]));
    fixture.assert_restored(&NAMES).await;
    assert!(is_link() && host.path(disk).join("member/snap/db").is_file());
    let kept = fixture.leftovers("m2");
    assert!(kept[0].join("member/snap/db").is_file(), "{kept:?}");
    let beside = format!("{}.etcdha-before-", host.path(disk).display());
    assert!(
        kept[0].display().to_string().starts_with(&beside),
        "{kept:?}"
    );
    // Seen from this machine, the link would lead here.
    assert!(!Path::new(disk).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_lost_for_good_is_left_out() {
    let fixture = Fixture::new(EtcdRelease::V3_5).await;
    fixture.lose_all_data();
    fixture.cluster.host("m3").kill_all();
    let restored = fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["--without", "m3"]));
    assert!(
        restored.stderr.contains("Two members vote")
            || restored.stdout.contains("Two members vote"),
        "{}{}",
        restored.stdout,
        restored.stderr
    );
    fixture.assert_restored(&["m1", "m2"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_can_not_start_has_everything_put_back() {
    let fixture = Fixture::new(EtcdRelease::V3_5).await;
    let manifests: Vec<_> = NAMES.map(|name| manifest(&fixture, name)).into();
    let cert = fixture
        .cluster
        .host("m2")
        .path("/etc/kubernetes/pki/etcd/peer.crt");
    let good = fs::read(&cert).unwrap();
    fs::write(&cert, "no certificate").unwrap();
    let words = ["--replace-running", "--wait=15s"];
    let failed = fixture.cluster.run_expecting(1, &fixture.restore(&words));
    assert!(
        failed.stderr.contains("m2 does not serve")
            && failed
                .stderr
                .contains("apart from that, everything is as before"),
        "{}",
        failed.stderr
    );
    fs::write(&cert, good).unwrap();
    let now: Vec<_> = NAMES.map(|name| manifest(&fixture, name)).into();
    assert_eq!(now, manifests);
    fixture.assert_unchanged().await;
}

fn manifest(fixture: &Fixture, name: &str) -> String {
    let path = fixture.cluster.host(name).manifest_path("etcd.yaml");
    fs::read_to_string(path).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_detected_before_anything_stops() {
    let fixture = Fixture::with_access(EtcdRelease::V3_5, Access::Ssh).await;
    fixture.cluster.host("m3").fill_disk().unwrap();
    let refused = fixture
        .cluster
        .run_expecting(3, &fixture.restore(&["--replace-running"]));
    assert!(
        refused.stderr.contains("[disk-space]"),
        "{}",
        refused.stderr
    );
    assert!(refused.stderr.contains("m3"), "{}", refused.stderr);
    fixture.cluster.host("m3").free_disk().unwrap();
    fixture.assert_unchanged().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_run_can_be_undone_before_verification_and_not_after() {
    let fixture = Fixture::new(EtcdRelease::V3_5).await;
    let mut run = fixture.start(&["--replace-running"]);
    run.wait_for(true, &["wait until 3 members of the new cluster serve"]);
    run.kill();
    fixture.cluster.run_expecting(0, &["undo", "--yes"]);
    fixture.assert_unchanged().await;

    fixture
        .cluster
        .run_expecting(0, &fixture.restore(&["--replace-running"]));
    fixture.assert_restored(&NAMES).await;
    let refused = fixture.cluster.run_expecting(3, &["undo", "--yes"]);
    assert!(
        refused.stderr.contains("[no-way-back]"),
        "{}",
        refused.stderr
    );
}

/// The name of every step of the plan, as printed on stderr.
fn steps(fixture: &Fixture) -> BTreeSet<String> {
    let dry = ["restore", "etcd.db", "--dry-run", "-o", "json"];
    let plan = json(&fixture.cluster.run_expecting(0, &dry).stdout);
    let steps = plan["steps"].as_array().unwrap().iter();
    steps
        .map(|step| {
            let text = |field: &str| step[field].as_str().unwrap().to_owned();
            format!("{} {}", text("what"), text("on"))
        })
        .collect()
}

/// Runs until a step that was not seen before starts (or ends, unless `at_start`), and kills the
/// run there. Returns false if the run finished instead.
fn run_and_kill(fixture: &Fixture, at_start: bool, seen: &mut BTreeSet<String>) -> bool {
    let step_of = |event| match event {
        StepEvent::Started(step) => at_start.then_some(step),
        StepEvent::Done(step) => (!at_start).then_some(step),
    };
    let mut run = fixture.start(&[]);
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

async fn killed_at_every_step(fixture: Fixture, at_start: bool) {
    fixture.lose_all_data();
    let expected = steps(&fixture);
    let mut seen = BTreeSet::new();
    while run_and_kill(&fixture, at_start, &mut seen) {}
    let mut missed: Vec<_> = expected.difference(&seen).collect();
    // After a kill that follows the wait, the members serve, and the next run only has to verify.
    missed.retain(|step| at_start || !step.starts_with("verify: HashKV"));
    assert_eq!(missed, [""; 0], "every step was seen");
    assert!(seen.len() >= 2, "{seen:?}");
    fixture.assert_restored(&NAMES).await;
    let again = fixture.cluster.run_expecting(0, &fixture.restore(&[]));
    assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
    // A host that was replaced since has no marker. Writing it is no second restore.
    let states = [fixture.cluster.dir.join("state"), "/var/lib/etcdha".into()];
    let m1 = fixture.cluster.host("m1");
    let markers = states.map(|state| m1.path(state.join("backups/restored.json")));
    assert!(markers.iter().any(|it| fs::remove_file(it).is_ok()));
    let again = fixture.cluster.run_expecting(0, &fixture.restore(&[]));
    assert!(again.stdout.contains("later writes were kept"), "{again:?}");
    for name in NAMES {
        let left = fixture.leftovers(name);
        let is_old = |path: &std::path::PathBuf| path.display().to_string().contains("before-");
        assert!(left.iter().all(is_old), "{left:?}");
        let aside = fixture.cluster.host(name).path("/etc/kubernetes/manifests");
        wait::until_true("the manifest", TIMEOUT, || aside.join("etcd.yaml").exists()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_killed_as_any_step_begins_is_finished_by_the_next() {
    killed_at_every_step(
        Fixture::with_access(EtcdRelease::V3_5, Access::Mounts).await,
        true,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_killed_as_any_step_ends_is_finished_by_the_next() {
    let fixture = Fixture::with_access(EtcdRelease::V3_4, Access::Ssh).await;
    killed_at_every_step(fixture, false).await;
}
