//! A running cluster, and a cluster file that does not say where the other hosts' files are.

use etcdha_testbed::EtcdRelease;

use crate::cluster::Cluster;

/// Run from a third machine, etcdha would set up members without `root:` on that machine, and add
/// learners that never start.
#[tokio::test(flavor = "multi_thread")]
async fn no_learner_is_added_for_a_host_that_is_not_here() {
    let cluster = Cluster::single(EtcdRelease::V3_5).await;
    let file = cluster.file(EtcdRelease::V3_5, "");
    let m1 = format!("  root: {}", cluster.host("m1").root().display());
    let lines = file
        .lines()
        .filter(|line| !line.starts_with("  root:") || *line == m1);
    let lines: Vec<_> = lines.collect();
    cluster.write_file(&(lines.join("\n") + "\n"));

    for (arguments, id) in [
        (
            &["member", "add", "m2", "--allow-two", "--yes"][..],
            "host-unproven",
        ),
        (&["member", "add", "--yes"], "hosts-share-root"),
    ] {
        let run = cluster.run_expecting(3, arguments);
        assert!(run.stderr.contains(&format!("[{id}]")), "{}", run.stderr);
    }
    let listed = cluster
        .run_expecting(0, &["member", "list", "-o", "json"])
        .stdout;
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["members"].as_array().unwrap().len(), 1, "{listed}");
}
