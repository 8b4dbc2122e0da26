//! Keys of etcd's v2 API, which are in no snapshot, and are never dropped unasked.

use std::fs;
use std::process::Command;

use etcdha_testbed::{EtcdRelease, capture, wait};

use crate::cluster::Cluster;
use crate::cluster_recover::etcd_flag;
use crate::support::{TIMEOUT, bed, json};

const RESTORE: [&str; 3] = ["restore", "etcd.db", "--yes"];
const NAMED: &str = "keys of the v2 API (/service)";

/// Sends a request to the v2 API, and returns whether it has succeeded.
fn v2(cluster: &Cluster, method: &str, key: &str) -> bool {
    let mut curl = Command::new("curl");
    curl.args([
        "--fail",
        "--noproxy",
        "*",
        "--max-time",
        "10",
        "--request",
        method,
    ])
    .arg("--cacert")
    .arg(&cluster.tls.ca)
    .arg("--cert")
    .arg(&cluster.tls.cert)
    .arg("--key")
    .arg(&cluster.tls.key)
    .arg(format!("{}/v2/keys/{key}", cluster.endpoints(&["m1"])[0]));
    capture(&mut curl).unwrap().status.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_the_v2_api_are_not_dropped_unasked() {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await;
    let cluster = cluster.by_ssh();
    let host = cluster.host("m1");
    let manifest = fs::read_to_string(host.manifest_path("etcd.yaml")).unwrap();
    let with_v2 = manifest.replace("    - etcd\n", "    - etcd\n    - --enable-v2=true\n");
    host.write_manifest("etcd.yaml", &with_v2).unwrap();
    wait::until_true("the v2 API", TIMEOUT, || v2(&cluster, "PUT", "gone")).unwrap();
    assert!(v2(&cluster, "DELETE", "gone"));
    assert!(v2(&cluster, "PUT", "service/pg/config?value=sync"));

    let saved = cluster.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    assert!(saved.stderr.contains(NAMED), "{saved:?}");
    let report = json(&cluster.run_expecting(5, &["doctor", "-o", "json"]).stdout);
    assert!(report["findings"].to_string().contains(NAMED), "{report}");
    // The cluster is still at the snapshot's revision.
    let refused = cluster.run_expecting(3, &RESTORE).stderr;
    assert!(refused.contains("[cluster-lives]"), "{refused}");
    assert!(refused.contains(NAMED), "{refused}");

    // A damaged database keeps the member down while its host runs.
    host.kill_all();
    let database = host.path("/var/lib/etcd/member/snap/db");
    fs::write(database, vec![0xff; 1 << 16]).unwrap();
    host.start().unwrap();
    let etcd = etcd_flag();
    let recover = ["recover", "rescued.db", &etcd, "--yes"];
    let refused = cluster.run_expecting(3, &recover).stderr;
    assert!(refused.contains("[v2-data]"), "{refused}");
    assert!(refused.contains(NAMED), "{refused}");
    let save_only = [&recover[..], &["--save-only", "-o", "json"]].concat();
    let saved = cluster.run_expecting(0, &save_only);
    assert_eq!(json(&saved.stdout)["complete"], false);

    let dropping = [&recover[..], &["--drop-v2-keys"]].concat();
    let report = cluster.run_expecting(0, &dropping).stdout;
    assert!(report.contains(NAMED), "{report}");
    assert!(
        !report.contains("No acknowledged write was lost"),
        "{report}"
    );
    assert!(v2(&cluster, "GET", ""));
    assert!(!v2(&cluster, "GET", "service"));
}
