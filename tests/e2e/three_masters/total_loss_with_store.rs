//! The whole promise of the backups: three masters are lost while a client writes, and one command
//! brings the cluster back on other hosts from a continuous backup in a store.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use etcdha_testbed::wait;

use super::apply::discover_as_documented;
use super::total_loss::{is_back, stock};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::snapshot::store_server::{KEY_ID, SECRET, StoreServer};
use crate::support::json;

/// A segment is closed after ten seconds, and then has to be uploaded.
const MAY_BE_LOST: Duration = Duration::from_secs(10 + 3);

fn declare_as_documented(masters: &Masters, store: &StoreServer) {
    let key = masters.run_expecting(0, &words("snapshot keygen backup.key -o json"));
    let section = Guide::read("guides/backups.md")
        .block("backup:")
        .replace("age1…", json(&key.stdout)["recipient"].as_str().unwrap())
        .replace("etcd-backups/", "etcd/")
        .replace(
            "https://s3.example.com",
            &format!("http://{}", store.address()),
        );
    let file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    let credentials =
        format!("[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n");
    let operator = masters.operator();
    operator.write("etcdha.yaml", &(file + &section)).unwrap();
    operator.write("s3-credentials", &credentials).unwrap();
    let private = Permissions::from_mode(0o600);
    fs::set_permissions(masters.file("s3-credentials"), private).unwrap();
}

#[test]
fn three_masters_come_back_elsewhere_with_all_but_the_last_seconds() {
    let (masters, before) = &stock(&["m1", "m2", "m3", "m4", "m5", "m6", "w1"]);
    let store = StoreServer::beside(masters, "m1");
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();
    discover_as_documented(masters);
    declare_as_documented(masters, &store);
    masters.run_expecting(0, &["apply", "--yes"]);

    let (begin, mut written) = (Instant::now(), Vec::new());
    while begin.elapsed() < 2 * MAY_BE_LOST {
        let name = format!("write-{}", written.len());
        let create = ["create", "secret", "generic", &name];
        masters.kubectl("m2").run(&create).unwrap();
        written.push((name, Instant::now()));
    }
    let lost_at = Instant::now();
    for name in ["m1", "m2", "m3"] {
        masters.host(name).power_off().unwrap();
    }
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();

    let page = Guide::read("emergency/restore.md").section("All hosts are lost");
    let mut line = page
        .commands("restore")
        .remove(1)
        .replace("etcd-backups/", "etcd/");
    for number in 4..=6 {
        let address = masters.host(&format!("m{number}")).address().to_string();
        line = line.replace(&format!("10.0.0.1{number}"), &address);
    }
    let arguments: Vec<_> = line.split_whitespace().chain(["--yes"]).collect();
    let mut restore = masters.etcdha(&arguments);
    let output = restore.envs(store.variables()).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let list = masters.kubectl("m5").run(&words("get secrets -o name"));
    let list = list.unwrap().stdout;
    let is_kept = |name: &str| list.lines().any(|it| it == format!("secret/{name}"));
    let first_lost = written.iter().find(|(name, _)| !is_kept(name));
    let lost = first_lost.map(|(_, at)| lost_at - *at).unwrap_or_default();
    println!(
        "of {} writes, those of the last {lost:.1?} are lost",
        written.len()
    );
    assert!(lost < MAY_BE_LOST, "{lost:?}");
    is_back(masters, before, &["m4", "m5", "m6", "w1"]);
    masters.wait_proven();
    let follows = words("systemctl is-active etcdha-follow");
    masters.host("m6").check(&follows).unwrap();

    // Alone, an old master has no quorum, so its apiserver never answers.
    masters.host("m1").power_on().unwrap();
    let is_noticed = || {
        let status = masters.etcdha(&["status"]).output().unwrap();
        String::from_utf8_lossy(&status.stdout).contains("m1 has left the cluster")
    };
    wait::until_true("status to notice the old master", READY, is_noticed).unwrap();
}
