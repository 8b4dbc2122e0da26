//! `restore` on masters that have lost files, but not their data.

use std::fs;

use etcdha_testbed::wait;
use serde_json::{Value, json};

use super::apply::{ENCRYPTION, read};
use super::total_loss::{APISERVER, is_back, refused, stock};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;

/// Returns the section's command number `index`, for the backups of these tests.
fn documented(index: usize) -> String {
    let line = Guide::read("emergency/restore.md")
        .section("A host has lost files")
        .commands("restore")
        .remove(index);
    line.replace("s3://etcd-backups/prod/", "backups/")
}

fn restore(masters: &Masters, command: &str) -> Value {
    let arguments = [words(command), vec!["--yes", "-o", "json"]].concat();
    let output = masters.run_expecting(0, &arguments);
    assert!(!output.stderr.contains("another run"), "{output:?}");
    let result = json(&output.stdout);
    assert_eq!(result["kind"], "FileRestoreResult", "{result}");
    result
}

fn delete(masters: &Masters, host: &str, paths: &str) {
    let script = format!("cd /etc/kubernetes && rm -rf {paths}");
    masters.host(host).check(&["sh", "-c", &script]).unwrap();
}

fn doctor_advises(masters: &Masters, command: &str) {
    let report = masters.run_expecting(5, &["doctor"]).stdout;
    let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
    let first = report.split_once("fix: ").unwrap().1;
    assert!(first.starts_with(&format!("etcdha {command}")), "{report}");
}

#[test]
fn a_single_master_gets_its_files_from_the_backup_and_loses_no_write() {
    let (masters, before) = &stock(&["m1", "w1"]);
    let (m1, kubectl) = (masters.host("m1"), masters.kubectl("m1"));
    kubectl.run(&words("create configmap later")).unwrap();
    assert_eq!(restore(masters, &documented(0))["result"], "unchanged");

    delete(masters, "m1", "pki");
    doctor_advises(masters, "restore BACKUP --identity FILE --files-only");
    refused(masters, 3, &documented(0), "[shared-file-missing]");
    masters.run_expecting(0, &words(&format!("{} --dry-run", documented(1))));
    assert!(!m1.path("/etc/kubernetes/pki/ca.key").exists());
    // The command that would otherwise replace the data finds that it need not.
    let plain = documented(1).replace(" --files-only", "");
    assert_eq!(restore(masters, &plain)["masters"], json!(["m1"]));
    kubectl.get_json(&["configmap", "later"]).unwrap();

    delete(masters, "m1", "pki/apiserver.key");
    doctor_advises(masters, "restore --files-only");
    restore(masters, &documented(0));

    // An interrupted kubeadm leaves such files.
    let emptied = ["admin.conf", "pki/front-proxy-client.crt"];
    let emptied = emptied.map(|name| format!("/etc/kubernetes/{name}"));
    for path in &emptied {
        m1.write(path, "").unwrap();
    }
    restore(masters, &documented(0));
    assert!(emptied.iter().all(|path| !read(m1, path).is_empty()));

    // A full disk can empty any file.
    let manifest = read(m1, APISERVER);
    let shared = "pki/ca.key pki/sa.pub pki/etcd/ca.crt pki/etcd/ca.key manifests/etcd.yaml \
                  manifests/kube-scheduler.yaml";
    let shared = words(shared)
        .into_iter()
        .map(|name| format!("/etc/kubernetes/{name}"));
    let shared: Vec<_> = shared.chain([ENCRYPTION.to_owned()]).collect();
    let contents = || Vec::from_iter(shared.iter().map(|path| read(m1, path)));
    let sound = contents();
    for path in shared
        .iter()
        .map(String::as_str)
        .chain(["/etc/kubernetes/pki/etcd/peer.key"])
    {
        m1.write(path, "").unwrap();
    }
    doctor_advises(
        masters,
        "node repair --set-aside m1, then: etcdha restore BACKUP --identity FILE --files-only",
    );
    // Files that are merely empty come back without the first command, too.
    restore(masters, &plain);
    assert!(contents() == sound, "the files are not as they were");

    delete(masters, "m1", &format!("{ENCRYPTION} *"));
    wait::until("the pods to stop", READY, || {
        m1.check(&["sh", "-c", "! pgrep -x etcd"])
    })
    .unwrap();
    doctor_advises(masters, "restore BACKUP --identity FILE --files-only");
    restore(masters, &documented(1));
    assert_eq!(read(m1, APISERVER), manifest);
    assert!(read(m1, "/etc/kubernetes/kubelet.conf").contains("kubelet-client-current.pem"));
    kubectl.get_json(&["configmap", "later"]).unwrap();
    is_back(masters, before, &["m1", "w1"]);
    assert_eq!(restore(masters, &documented(1))["result"], "unchanged");
}

#[test]
fn masters_get_their_files_from_each_other_also_after_a_kill() {
    let (masters, before) = &stock(&["m1", "m2", "m3", "w1"]);
    let address = |name| masters.host(name).address();
    fs::remove_file(masters.file("etcdha.yaml")).unwrap();
    let discover = format!(
        "discover admin@{} --member m2={} --member m3={}",
        address("m1"),
        address("m2"),
        address("m3")
    );
    masters.run_expecting(0, &words(&discover));
    masters.run_expecting(0, &["apply", "--yes"]);

    // The cluster file names the CA of m1.
    delete(masters, "m1", "pki");
    delete(
        masters,
        "m2",
        "manifests/etcd.yaml manifests/kube-apiserver.yaml",
    );
    // m1 must not get these from m2.
    for name in ["sa.key", "etcd/ca.crt"] {
        let path = format!("/etc/kubernetes/pki/{name}");
        masters.host("m2").write(&path, "").unwrap();
    }
    doctor_advises(masters, "restore --files-only");
    let plain = documented(1).replace(" --files-only", "");
    let arguments = [words(&plain), vec!["--yes", "--output=wide"]].concat();
    let mut run = masters.start(&arguments);
    run.wait_for(true, &["restart kubelet"]);
    run.kill();
    // No file is missing now, and the same command must still leave the data alone.
    wait::until("the lock", READY, || {
        let output = masters
            .etcdha(&[words(&plain), vec!["--dry-run"]].concat())
            .output()?;
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() || text.contains("[locked]"),
            "{text}"
        );
        anyhow::ensure!(output.status.success(), "{text}");
        Ok(())
    })
    .unwrap();
    restore(masters, &plain);

    let manifest = read(masters.host("m2"), APISERVER);
    assert!(manifest.contains("--max-requests-inflight=444"));
    assert!(manifest.contains(&format!("--advertise-address={}", address("m2"))));
    is_back(masters, before, &["m1", "m2", "m3", "w1"]);
    masters.wait_proven();
    assert_eq!(restore(masters, &documented(0))["result"], "unchanged");

    a_member_in_doubt_and_a_removed_one_get_no_manifest(masters);
    the_last_master_gets_its_manifest_and_is_then_recovered(masters);
}

fn lose_etcd_manifest(masters: &Masters, host: &str) {
    delete(masters, host, "manifests/etcd.yaml");
    wait::until("etcd to stop", READY, || {
        masters.host(host).check(&["sh", "-c", "! pgrep -x etcd"])
    })
    .unwrap();
}

fn a_member_in_doubt_and_a_removed_one_get_no_manifest(masters: &Masters) {
    let m3 = masters.host("m3");
    let etcdctl = |command: &str| {
        masters
            .etcdctl(&masters.urls(&["m1"]), &words(command))
            .stdout
    };
    m3.check(&words("cp -r /var/lib/etcd /var/lib/old"))
        .unwrap();
    etcdctl("put word later");
    lose_etcd_manifest(masters, "m3");
    m3.check(&words("touch /var/lib/old/member/snap/db"))
        .unwrap();
    refused(
        masters,
        3,
        &documented(0),
        "To keep /var/lib/etcd, rename /var/lib/old/member",
    );
    m3.check(&words("mv /var/lib/old/member /var/lib/old/unwanted"))
        .unwrap();

    let members = etcdctl("member list");
    let listed = members.lines().find(|it| it.contains(", m3,")).unwrap();
    etcdctl(&format!(
        "member remove {}",
        listed.split_once(',').unwrap().0
    ));
    let command = format!("{} --yes", documented(0));
    let output = masters.run_expecting(5, &words(&command));
    assert!(output.stderr.contains("m3 is left alone"), "{output:?}");
    assert!(!m3.path("/etc/kubernetes/manifests/etcd.yaml").exists());
}

fn the_last_master_gets_its_manifest_and_is_then_recovered(masters: &Masters) {
    lose_etcd_manifest(masters, "m1");
    for name in ["m2", "m3"] {
        masters.host(name).power_off().unwrap();
    }
    let command = format!("{} --yes", documented(1));
    let output = masters.run_expecting(5, &words(&command)).stdout;
    let output = Vec::from_iter(output.split_whitespace()).join(" ");
    assert!(output.contains("is lost, run etcdha recover"), "{output}");
    masters.run_expecting(0, &words("recover --without m2,m3 --yes"));
    let read = masters.etcdctl(&masters.urls(&["m1"]), &words("get word"));
    assert_eq!(read.stdout, "word\nlater\n");
}
