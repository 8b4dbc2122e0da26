//! `member promote` finishes a growth that was abandoned.

use std::fs;

use etcdha_testbed::{EtcdRelease, run, wait};

use super::run::Run;
use crate::cluster::Cluster;
use crate::operator::expect_code;
use crate::support::{TIMEOUT, bed};

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_learner_gets_its_vote() {
    let cluster = Cluster::on(bed(["m1", "m2"]), EtcdRelease::V3_5).await;
    let writes = cluster.load(200).await;
    let mut add = Run::start(&cluster, &["member", "add", "m2", "--allow-two", "--yes"]);
    add.wait_for(false, &["wait until started"]);
    add.kill();
    cluster.run_expecting(0, &["abandon", "--yes"]);
    assert_eq!(cluster.roles(), ["m1:voter", "m2:learner"]);

    let promote = ["member", "promote", "m2", "--allow-two"];
    wait::until("the learner to start", TIMEOUT, || {
        run(cluster.etcdha(&promote).arg("--dry-run"))
    })
    .unwrap();

    // In a directory without a cluster file, the endpoints take its place.
    let elsewhere = cluster.dir.join("elsewhere");
    fs::create_dir(&elsewhere).unwrap();
    let mut command = cluster.etcdha(&promote);
    command.current_dir(elsewhere).args([
        format!("--endpoints={}", cluster.all_endpoints().join(",")),
        format!("--cacert={}", cluster.tls.ca.display()),
        format!("--cert={}", cluster.tls.cert.display()),
        format!("--key={}", cluster.tls.key.display()),
        "--yes".to_owned(),
    ]);
    let output = expect_code(command, 0, &promote);
    assert!(
        output.stderr.contains("There is no cluster file"),
        "{output:?}"
    );
    assert!(output.stdout.contains("m2 votes."), "{output:?}");
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter"]);
    cluster.verify(&["m1", "m2"], &writes).await;
}
