//! The pods of a stock master: with its kubelet down, when a new one crashes, and after a power
//! cut.

use std::fs::File;
use std::os::unix::fs::FileExt;

use etcdha_testbed::wait;

use super::masters::{Masters, READY};

const REPOINT: [&str; 3] = ["etcd", "repoint", "--yes"];

#[test]
fn the_pods_of_a_stock_master_are_replaced_or_explained() {
    let masters = Masters::stock(&["m1"]);
    a_pod_is_left_running_while_the_kubelet_is_down(&masters);
    an_apiserver_that_crashes_is_quoted(&masters);
    masters.run_expecting(0, &["status"]);
    a_restore_after_a_power_cut_restarts_the_kubelet(&masters);
    masters.run_expecting(0, &["status"]);
}

fn a_pod_is_left_running_while_the_kubelet_is_down(masters: &Masters) {
    let m1 = masters.host("m1");
    let (old, pid) = (masters.manifest("m1"), masters.apiserver_pid("m1"));
    m1.check(&["systemctl", "stop", "kubelet"]).unwrap();
    let failed = masters.run_expecting(1, &[&REPOINT[..], &["--wait=5s"]].concat());
    let reason = "the kubelet on m1 is not running";
    assert!(failed.stderr.contains(reason), "{}", failed.stderr);
    assert_eq!(masters.manifest("m1"), old);
    assert_eq!(masters.apiserver_pid("m1"), pid);
    m1.check(&["systemctl", "start", "kubelet"]).unwrap();
}

fn an_apiserver_that_crashes_is_quoted(masters: &Masters) {
    // The link leaves the pod's volume and comes back: it passes the checks but dangles in the pod.
    let (link, outside) = ("/etc/kubernetes/pki/etcd/link.crt", "/root/ca.crt");
    let (m1, old) = (masters.host("m1"), masters.manifest("m1"));
    m1.check(&["ln", "-s", "/etc/kubernetes/pki/etcd/ca.crt", outside])
        .unwrap();
    m1.check(&["ln", "-s", outside, link]).unwrap();
    let flags = ["--wait=60s", "--etcd-cafile", link];
    let output = masters
        .run_expecting(1, &[&REPOINT[..], &flags].concat())
        .stderr;
    let is_quote = |line: &str| line.contains("kube-apiserver on m1 logged") && line.contains(link);
    assert!(output.lines().any(is_quote), "{output}");
    assert_eq!(masters.manifest("m1"), old);
}

fn a_restore_after_a_power_cut_restarts_the_kubelet(masters: &Masters) {
    let (m1, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    kubectl.run(&["create", "configmap", "kept"]).unwrap();
    masters.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    m1.power_off().unwrap();
    let database = m1.path("/var/lib/etcd/member/snap/db");
    let database = File::options().write(true).open(database).unwrap();
    database.write_all_at(&[0xff; 8192], 0).unwrap();
    drop(database);
    m1.power_on().unwrap();
    // A pod that the kubelet has not started yet would not be in the way.
    let has_crashed = || {
        m1.container_log("etcd", "etcd")
            .contains("invalid database")
    };
    wait::until_true("etcd to crash", READY, has_crashed).unwrap();

    let restore = ["restore", "etcd.db", "--yes"];
    let output = masters.run_expecting(0, &restore).stderr;
    let warning = output
        .lines()
        .find(|it| it.contains("restarting the kubelet"));
    assert!(
        warning.is_some_and(|it| it.starts_with("warning: ")),
        "{output}"
    );
    kubectl.get_json(&["configmap", "kept"]).unwrap();
}
