//! What can happen to a cluster while `restore` runs, and how it is rolled back.

use std::fs;

use etcdha_testbed::EtcdRelease;
use etcdha_testbed::etcd::{load, wait_healthy};
use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::all_lost::{Fixture, NAMES};
use crate::cluster_recover::etcd_flag;
use crate::member_add::run::Run;
use crate::support::TIMEOUT;

const REPLACE: [&str; 2] = ["--replace-running", "--ssh-timeout=3s"];

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_loses_no_write_and_brings_the_majority_back() {
    let mut fixture = Fixture::new(EtcdRelease::V3_5).await;
    let etcd = etcd_flag();
    let recover = ["recover", "rescued.db", &etcd, "--yes"];
    for args in [fixture.restore(&[]), recover.to_vec()] {
        a_quorum_returns_before_the_members_stop(&mut fixture, &args).await;
    }
    a_host_dies_in_the_restore(&fixture).await;
    clients_write_and_a_host_dies_before_the_undo(&fixture).await;
}

/// Does not wait: a rollback ends only when the members serve.
async fn serve_old_data(fixture: &Fixture, names: &[&str]) {
    for name in names {
        let last = fixture.later.last().unwrap().key.as_str();
        let answer = fixture.client(name).await.get(last, None).await.unwrap();
        assert_eq!(answer.count(), 1, "{name}");
    }
}

async fn a_quorum_returns_before_the_members_stop(fixture: &mut Fixture, args: &[&str]) {
    let cluster = &fixture.cluster;
    let pairs = [("m1", "m2"), ("m1", "m3"), ("m2", "m3")];
    let pairs = pairs.map(|(one, other)| (cluster.host(one), cluster.host(other)));
    for (one, other) in pairs {
        one.partition(other).unwrap();
    }
    let args = [args, &["--timeout=2s"]].concat();
    let mut run = Run::of(cluster.etcdha(&args), TIMEOUT * 2);
    // The run blocks at its next line of output.
    run.wait_for(true, &["make its new data", "m1"]);
    for (one, other) in pairs {
        one.heal_partition(other).unwrap();
    }
    let (endpoint, tls) = (&cluster.endpoints(&["m2"])[0], Some(&cluster.tls));
    wait_healthy(endpoint, tls, TIMEOUT).await.unwrap();
    let prefix = format!("late/{}/", args[1]);
    let late = load(endpoint, tls, &prefix, 1, 10).await.unwrap();
    let (status, output) = run.end();
    assert_eq!(status.code(), Some(1), "{output}");
    assert!(output.contains("a client's write at term"), "{output}");
    fixture.later.extend(late);
    fixture.assert_unchanged().await;
}

async fn a_host_dies_in_the_restore(fixture: &Fixture) {
    let mut run = fixture.start(&REPLACE);
    run.wait_for(true, &["wait until no etcd runs"]);
    run.while_suspended(|| fixture.cluster.host("m3").kill_all());
    let (status, output) = run.end();
    assert_eq!(status.code(), Some(4), "{output}");
    only_m3_is_down(&output);
    serve_old_data(fixture, &["m1", "m2"]).await;

    fixture.cluster.host("m3").start().unwrap();
    fixture.cluster.run_expecting(0, &["undo", "--yes"]);
    serve_old_data(fixture, &["m3"]).await;
    fixture.assert_unchanged().await;
}

fn only_m3_is_down(output: &str) {
    for name in NAMES {
        let is_down = output.contains(&format!("{name} does not serve"));
        assert_eq!(is_down, name == "m3", "{output}");
    }
    assert!(output.contains("when m3 can be changed again"), "{output}");
}

async fn clients_write_and_a_host_dies_before_the_undo(fixture: &Fixture) {
    const SELINUX: &str = "security.selinux";
    const LABEL: &[u8] = b"system_u:object_r:container_var_lib_t:s0\0";
    let cluster = &fixture.cluster;
    let data = cluster.host("m1").path("/var/lib/etcd");
    setxattr(&data, SELINUX, LABEL, XattrFlags::empty()).unwrap();

    let mut run = fixture.start(&REPLACE);
    run.wait_for(true, &["wait until 3 members of the new cluster serve"]);
    run.kill();
    for path in ["member", "member/snap/db", "member/wal"] {
        let mut label = [0; 100];
        let length = getxattr(data.join(path), SELINUX, &mut label[..]).unwrap();
        assert_eq!(&label[..length], LABEL, "{path}");
    }
    let (endpoints, tls) = (cluster.endpoints(&NAMES), Some(&cluster.tls));
    for endpoint in &endpoints {
        wait_healthy(endpoint, tls, TIMEOUT).await.unwrap();
    }
    let precious = load(&endpoints[0], tls, "precious/", 20, 10).await.unwrap();
    for name in NAMES {
        cluster.assert_has_writes(name, &precious).await;
    }

    cluster.host("m3").kill_all();
    let undone = cluster.run_expecting(4, &["undo", "--yes", "--ssh-timeout=3s"]);
    let output = format!("{}{}", undone.stdout, undone.stderr);
    assert!(output.contains("m1: the cluster loses"), "{output}");
    only_m3_is_down(&output);
    serve_old_data(fixture, &["m1", "m2"]).await;
    cluster.host("m3").start().unwrap();
    cluster.run_expecting(0, &["undo", "--yes"]);
    serve_old_data(fixture, &NAMES).await;

    for name in NAMES {
        let [kept] = &fixture.leftovers(name)[..] else {
            panic!("{name}: {:?}", fixture.leftovers(name))
        };
        assert!(kept.display().to_string().contains(".etcdha-undone-"));
        let log = kept.join("member/wal/0000000000000000-0000000000000000.wal");
        let at = memchr::memmem::find(&fs::read(log).unwrap(), precious[19].key.as_bytes());
        assert!(at.is_some(), "{name}");
    }
}
