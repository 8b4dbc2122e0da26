//! After growing, every apiserver is pointed at every member, survives the loss of its own, and can
//! be rolled back. One whose new manifest can't work gets its old one back, and the others are left
//! alone.

use etcdha_testbed::kubernetes::Kubernetes;
use etcdha_testbed::wait;

use super::NAMES;
use crate::kubernetes::masters::{Masters, READY};

/// A CA file beside kubeadm's own.
const NEW_CA: &str = "/etc/kubernetes/pki/etcd/new-ca.crt";

/// A path that the apiserver's pod does not mount.
const OUTSIDE: &str = "/root/new-ca.crt";

pub(super) fn run(masters: &Masters) {
    all_use_all_members_and_roll_back(masters);
    only_the_one_with_a_wrong_file_is_rolled_back(masters);
    one_whose_member_leaves_asks_the_others(masters);
}

/// m3 stays a master, but its etcd member is removed.
fn one_whose_member_leaves_asks_the_others(masters: &Masters) {
    let remove = ["member", "remove", "m3", "--allow-quorum-risk", "--yes"];
    let said = masters.run_expecting(5, &remove).stderr;
    assert!(said.contains("without its member"), "{said}");
    assert_eq!(masters.servers("m3"), masters.urls(&["m1", "m2"]));
    for name in ["m1", "m2"] {
        assert!(!masters.servers(name).contains(&masters.urls(&["m3"])));
    }
    let later = masters.kubectl("m3").get_json(&["configmap", "later"]);
    assert_eq!(later.unwrap()["data"]["a"], "b");
    assert!(!masters.host("m3").manifest_path("etcd.yaml").exists());
}

fn all_use_all_members_and_roll_back(masters: &Masters) {
    let names = NAMES;
    let before = names.map(|name| masters.manifest(name));
    masters
        .kubectl("m1")
        .run(&["create", "configmap", "kept", "--from-literal=word=here"])
        .unwrap();

    masters.run_expecting(0, &["etcd", "repoint", "--dry-run"]);
    assert_eq!(
        names.map(|name| masters.manifest(name)),
        before,
        "a dry run changes nothing"
    );

    let done = masters.run_expecting(0, &["etcd", "repoint", "--yes"]);
    for other in ["m2", "m1"] {
        let seen = format!("one written through {other} is seen by it");
        assert!(done.stdout.contains(&seen), "{}", done.stdout);
    }
    assert_eq!(masters.servers("m1"), masters.urls(&["m1", "m2", "m3"]));
    assert_eq!(masters.servers("m2"), masters.urls(&["m2", "m1", "m3"]));
    assert_eq!(masters.servers("m3"), masters.urls(&["m3", "m1", "m2"]));
    for (name, before) in names.iter().zip(&before) {
        let own = format!("--etcd-servers={}", masters.servers(name));
        let restored = masters
            .manifest(name)
            .replace(&own, "--etcd-servers=https://127.0.0.1:2379");
        assert_eq!(restored, *before, "nothing else has changed");
        assert_eq!(masters.leftovers(name), Vec::<String>::new());
    }

    let again = masters.run_expecting(0, &["etcd", "repoint", "--yes"]);
    assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
    let status = masters.status();
    let version = Kubernetes::find().version().unwrap().to_string();
    for apiserver in status["apiservers"].as_array().unwrap() {
        assert_eq!(apiserver["ready"], true, "{status}");
        assert_eq!(apiserver["version"], version, "{status}");
        assert_eq!(
            apiserver["etcdServers"], apiserver["runningEtcdServers"],
            "{status}"
        );
        let servers = apiserver["etcdServers"].as_array().unwrap();
        assert_eq!(servers.len(), names.len(), "{status}");
    }

    an_apiserver_outlives_its_own_member(masters);

    masters.run_expecting(0, &["etcd", "repoint", "--servers", "previous", "--yes"]);
    assert_eq!(names.map(|name| masters.manifest(name)), before);
    for name in names {
        masters.kubectl(name).wait_ready(READY).unwrap();
        masters
            .kubectl(name)
            .get_json(&["configmap", "later"])
            .unwrap();
    }
    let back = masters.run_expecting(0, &["etcd", "repoint", "--servers", "previous", "--yes"]);
    assert!(back.stdout.contains("Nothing to do"), "{}", back.stdout);
}

/// m1 loses its own member; its apiserver keeps serving. The member is back at the end.
fn an_apiserver_outlives_its_own_member(masters: &Masters) {
    let etcd = std::fs::read_to_string(masters.host("m1").manifest_path("etcd.yaml")).unwrap();
    masters.host("m1").remove_manifest("etcd.yaml").unwrap();
    wait::until("m1's etcd to be gone", READY, || {
        let pod = masters.host("m1").pod("etcd")?;
        anyhow::ensure!(pod.is_none(), "found {pod:?}");
        Ok(())
    })
    .unwrap();
    masters.kubectl("m1").wait_ready(READY).unwrap();
    let kept = masters
        .kubectl("m1")
        .get_json(&["configmap", "kept"])
        .unwrap();
    assert_eq!(kept["data"]["word"], "here");
    masters
        .kubectl("m1")
        .run(&["create", "configmap", "later", "--from-literal=a=b"])
        .unwrap();
    // A rollback would point m1's apiserver at a member that is down.
    let refused = masters.run_expecting(3, &["etcd", "repoint", "--servers", "previous", "--yes"]);
    assert!(
        refused.stderr.contains("refused [etcd-server-unusable]"),
        "{}",
        refused.stderr
    );
    masters
        .host("m1")
        .write_manifest("etcd.yaml", &etcd)
        .unwrap();
    wait::until("m1's etcd to be back", READY, || {
        masters.run_quietly(&["etcd", "repoint", "--servers", "previous", "--dry-run"])
    })
    .unwrap();
}

fn only_the_one_with_a_wrong_file_is_rolled_back(masters: &Masters) {
    let names = NAMES;
    for name in names {
        let host = masters.host(name);
        let ca = host.path("/etc/kubernetes/pki/etcd/ca.crt");
        std::fs::copy(ca, host.path(NEW_CA)).unwrap();
    }
    // On m2 it is a link that leaves the pod's volume and comes back: the file passes the checks,
    // and is missing in the pod.
    let m2 = masters.host("m2");
    m2.check(&["ln", "-s", "/etc/kubernetes/pki/etcd/ca.crt", OUTSIDE])
        .unwrap();
    m2.check(&["ln", "-sf", OUTSIDE, NEW_CA]).unwrap();
    let before = names.map(|name| masters.manifest(name));
    let third = masters.apiserver_pid("m3");

    let repoint = [
        "etcd",
        "repoint",
        "--yes",
        "--wait=60s",
        "--etcd-cafile",
        NEW_CA,
    ];
    let failed = masters.run_expecting(4, &repoint);
    // The step's number depends on whether a controller manager has restarted before it.
    let undone = Vec::from_iter(failed.stderr.lines().filter(|line| line.starts_with('↶')));
    assert!(
        matches!(undone[..], [line] if line.contains("write kube-apiserver.yaml") && line.ends_with("m2")),
        "{}",
        failed.stderr
    );
    assert!(
        failed.stderr.contains("readiness of the apiserver of m2"),
        "{}",
        failed.stderr
    );
    // m1 was done and works; m2 is as before; m3 was not begun.
    assert_eq!(masters.servers("m1"), masters.urls(&["m1", "m2", "m3"]));
    assert_eq!(masters.manifest("m2"), before[1]);
    assert_eq!(masters.manifest("m3"), before[2]);
    assert_eq!(masters.apiserver_pid("m3"), third, "it was not restarted");
    for name in names {
        masters.kubectl(name).wait_ready(READY).unwrap();
    }

    // Once the file is fixed, the run continues. The same manifest crashed before, so it gets an
    // attempt number: otherwise the kubelet would back off for minutes.
    m2.check(&["cp", "--remove-destination", OUTSIDE, NEW_CA])
        .unwrap();
    masters.run_expecting(0, &["etcd", "repoint", "--yes", "--etcd-cafile", NEW_CA]);
    assert!(masters.manifest("m2").contains("etcdha.dev/attempt: \"2\""));
    for name in names {
        assert!(
            masters
                .manifest(name)
                .contains(&format!("--etcd-cafile={NEW_CA}"))
        );
        masters.kubectl(name).wait_ready(READY).unwrap();
    }
}
