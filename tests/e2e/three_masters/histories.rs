//! Disasters in which the newest backup, or the hosts' present state, is not the one to go by.

use std::fs;
use std::time::Duration;

use etcdha_testbed::kubernetes::kubeadm_init;
use etcdha_testbed::wait;

use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;
use crate::takeover::fixture::{assert_has, etcdha, shell};

const PAGES: [&str; 2] = ["emergency/restore.md", "emergency/deleted.md"];

/// Writes the cluster file for the hosts that have joined, and makes a key. Returns its recipient.
fn discover(masters: &Masters) -> String {
    let _ = fs::remove_file(masters.file("etcdha.yaml"));
    etcdha(
        masters,
        0,
        &format!("discover admin@{}", masters.host("m1").address()),
    );
    let _ = fs::remove_file(masters.file("backup.key"));
    let key = json(&etcdha(masters, 0, "snapshot keygen backup.key -o json"));
    key["recipient"].as_str().unwrap().to_owned()
}

/// Returns the page's command that has this flag.
fn documented(flag: &str) -> String {
    let pages = PAGES.into_iter().map(Guide::read);
    let mut commands = pages.flat_map(|page| page.commands("restore"));
    commands.find(|it| it.contains(flag)).unwrap() + " --yes"
}

#[test]
fn a_deleted_namespace_and_an_emptied_cluster_come_back_from_the_masters_own_disk() {
    let masters = &Masters::initialized(&["m1"]);
    let m1 = masters.host("m1");
    let kubectl = |line: &str| masters.kubectl("m1").run(&words(line));
    let recipient = discover(masters);
    let backup = format!(
        "backup: {{location: /srv/backups, continuous: true, keep: {{last: 1}}, \
         recipients: [{recipient}]}}\n"
    );
    let file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    fs::write(masters.file("etcdha.yaml"), file + &backup).unwrap();
    etcdha(masters, 0, "snapshot schedule install --yes");

    masters.record_writes();
    kubectl("create namespace shop").unwrap();
    kubectl("create configmap prices --namespace=shop").unwrap();
    kubectl("delete namespace shop").unwrap();
    let command = documented("--before-delete");
    let dry_run = command.replace("--yes", "--dry-run");
    wait::until("the follower to save the deletion", READY, || {
        std::thread::sleep(Duration::from_secs(2));
        let output = etcdha_testbed::capture(&mut masters.etcdha(&words(&dry_run)))?;
        anyhow::ensure!(output.stderr.contains("The deletion of"), "{output:?}");
        Ok(())
    })
    .unwrap();
    let said = masters.run_expecting(0, &words(&command));
    assert_has(&said.stdout, "this cluster's own");
    let first_lines = Vec::from_iter(said.stderr.lines().take(3)).join(" ");
    assert_has(&first_lines, "bring back only");
    kubectl("create configmap stock --namespace=shop").unwrap();
    kubectl("get configmap prices --namespace=shop").unwrap();

    shell(m1, "systemctl start etcdha-snapshot");
    m1.power_off().unwrap();
    fs::remove_dir_all(m1.path("/var/lib/etcd/member")).unwrap();
    // The restore has made etcd refuse to start empty, which a stock master does not.
    let manifest = m1.manifest_path("etcd.yaml");
    let text = fs::read_to_string(&manifest).unwrap();
    fs::write(manifest, text.replace("-state=existing", "-state=new")).unwrap();
    m1.power_on().unwrap();
    let get = "kubectl --kubeconfig=/etc/kubernetes/super-admin.conf get namespace kube-system";
    wait::until("an empty cluster", READY, || m1.check(&words(get))).unwrap();
    assert_has(&etcdha(masters, 5, "doctor"), "--before-empty-start");
    for _ in 0..3 {
        // Names have whole seconds, and the job prunes whatever its exit code is.
        shell(m1, "sleep 1; systemctl start etcdha-snapshot || true");
    }
    assert_has(&etcdha(masters, 5, "status"), "has started empty");
    let refused = etcdha(masters, 3, "restore --identity backup.key --yes");
    assert_has(&refused, "[cluster-started-empty]");
    let restored = etcdha(masters, 0, &documented("--before-empty-start"));
    assert_has(&restored, "before it started empty");
    kubectl("get configmap stock --namespace=shop").unwrap();
    masters.assert_works();
    shell(m1, "systemctl start etcdha-snapshot");
    assert!(!etcdha(masters, 0, "status").contains("started empty"));
}

#[test]
fn nodes_that_have_joined_after_the_snapshot_come_back() {
    let masters = &Masters::initialized(&["m1", "m2", "w1"]);
    discover(masters);
    masters.record_writes();
    etcdha(masters, 0, "snapshot save backups/");
    masters.join().worker(masters.host("w1")).unwrap();
    masters.join().master(masters.host("m2")).unwrap();
    discover(masters);

    let restored = etcdha(masters, 0, "restore backups/ --replace-running --yes");
    assert_has(&restored, "no Node for m2, w1.");
    masters.assert_works();
    let label = "get nodes --selector=node-role.kubernetes.io/control-plane --output=name";
    let marked = masters.kubectl("m1").run(&words(label)).unwrap().stdout;
    assert_eq!(marked, "node/m1\nnode/m2\n");

    // This is the state in which a restore of an earlier release left the worker.
    masters.kubectl("m1").run(&words("delete node w1")).unwrap();
    assert_has(&masters.what_fails(), "w1 to read its Node");
    assert_has(&etcdha(masters, 5, "status"), "etcdha node repair w1");
    etcdha(masters, 0, "node repair w1 --yes");
    masters.assert_works();
}

#[test]
fn after_a_new_kubeadm_init_the_advice_brings_the_old_keys_back() {
    let masters = &Masters::initialized(&["m1", "w1"]);
    let m1 = masters.host("m1");
    masters.join().worker(masters.host("w1")).unwrap();
    let recipient = discover(masters);
    masters.record_writes();
    etcdha(
        masters,
        0,
        &format!("snapshot save backups/ --recipient {recipient}"),
    );
    shell(m1, "kubeadm reset --force");
    kubeadm_init(m1, "").unwrap();

    let restore = "restore backups/ --identity backup.key --replace-running --yes";
    let refused = etcdha(masters, 3, restore);
    assert_has(&refused, "[backup-of-other-cluster]");
    assert_has(&refused, "run kubeadm reset on every master");
    // Earlier releases did this unasked.
    let forced = etcdha(masters, 5, &format!("{restore} --from-other-cluster"));
    assert_has(&forced, "the kubelet of w1 has not renewed");
    assert_has(&masters.what_fails(), "to read its Node");

    shell(m1, "kubeadm reset --force");
    etcdha(masters, 0, restore);
    masters.assert_works_across_a_reboot();
}
