//! An etcd without backups follows `doctor`'s advice. From then on no command leaves its data
//! unencrypted, and a rebuild tells the cluster's own backups from forged ones.

use std::fs;

use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_inventory::backup_files::sign;
use etcdha_model::KeyAlgorithm;
use etcdha_pki::PrivateKey;
use etcdha_testbed::{BedConfig, Binaries, EtcdRelease, HostConfig, capture};

use crate::kubernetes::masters::Masters;
use crate::support::{PROGRAM, json};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const NAMES: [&str; 3] = ["e1", "e2", "e3"];
const MARK: &str = "a-value-that-must-not-leak";
const RESTORE: &str = "restore backups/ --identity backup.key --install-etcd etcd";

/// Runs a script on the operator's machine, and returns its output.
fn at_home(hosts: &Masters, script: &str) -> String {
    let mut command = hosts.operator().command("sh");
    let ended = capture(command.args(["-ec", &format!("PATH=$PWD:$PATH; {script}")])).unwrap();
    assert!(ended.status.success(), "{script}\n{ended:?}");
    ended.stdout
}

/// Returns the hosts, and the beginning of an application's command line.
fn cluster_without_backups() -> (Masters, String) {
    let configs = NAMES.into_iter().map(HostConfig::workstation);
    let hosts = Masters::booted(configs.fold(BedConfig::new(PROGRAM), BedConfig::host));
    let (binaries, release) = (Binaries::find(), EtcdRelease::V3_5);
    fs::copy(binaries.etcd(release).unwrap(), hosts.file("etcd")).unwrap();
    fs::copy(binaries.etcdctl(release).unwrap(), hosts.file("etcdctl")).unwrap();
    let addresses = NAMES.map(|name| hosts.host(name).address().to_string());
    etcdha(&hosts, 0, &format!("init {}", addresses.join(" ")));
    at_home(
        &hosts,
        "rm -f backup.key; sed -i '/^backup:/,/^$/d' etcdha.yaml",
    );
    etcdha(&hosts, 0, "apply --yes --install-etcd etcd");
    etcdha(&hosts, 0, "certs rotate etcd-ca --yes");
    let left = at_home(&hosts, "find . -maxdepth 1 -name '*.db*'");
    assert_eq!(left, "", "the working directory has got a snapshot");
    let issued = hosts.run_expecting(0, &["certs", "gen", "--client", "billing"]);
    let client = issued
        .stdout
        .lines()
        .last()
        .unwrap()
        .replace("endpoint health", "");
    (hosts, client)
}

fn assert_nothing_is_unencrypted(hosts: &Masters) {
    assert_eq!(at_home(hosts, &format!("grep -rls {MARK} . ~ || true")), "");
    for name in NAMES {
        shell(
            hosts.host(name),
            &format!("! grep -rq {MARK} /var/backups/etcd"),
        );
    }
}

fn the_advice_encrypts_the_backups(hosts: &Masters) {
    let advice = "snapshot schedule install --backup-key backup.key";
    let report = capture(&mut hosts.etcdha(&["doctor", "-o", "json"])).unwrap();
    assert_has(&report.stdout, advice);
    assert_has(&etcdha(hosts, 0, &format!("{advice} --yes")), "Keep a copy");
    assert_has(&etcdha(hosts, 0, "apply --yes"), "Nothing to do");
    let report = capture(&mut hosts.etcdha(&["doctor", "-o", "json"])).unwrap();
    assert!(!report.stdout.contains("--backup-key"), "{}", report.stdout);
    etcdha(hosts, 0, "snapshot verify --identity backup.key");
}

fn commands_save_like_the_schedule(hosts: &Masters) {
    // It stops while both CAs are trusted, because there is an application.
    let rotated = etcdha(hosts, 5, "certs rotate etcd-ca --yes");
    etcdha(hosts, 0, "certs rotate etcd-ca --yes");
    assert_has(&rotated, "Snapshot: e1:/var/backups/etcd/");
    for name in NAMES {
        shell(hosts.host(name), "systemctl stop etcd");
    }
    let recovered = etcdha(hosts, 0, "recover --etcd-binary ./etcd --yes");
    assert_has(&recovered, "The encrypted backup e1:/var/backups/etcd/");
    assert_nothing_is_unencrypted(hosts);

    etcdha(hosts, 0, "snapshot save plain.db --unencrypted");
    at_home(hosts, &format!("grep -q {MARK} plain.db; rm plain.db*"));
}

fn forgeries_are_refused(hosts: &Masters, name: &str) {
    let name = format!("backups/{name}.json");
    let genuine = fs::read_to_string(hosts.file(&name)).unwrap();
    let forger = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
    let mut forged = [(); 3].map(|()| SnapshotRecord::parse(genuine.as_bytes()).unwrap());
    forged[0].signatures = vec![sign(&forged[0].statement(), "etcd CA", &forger).unwrap()];
    forged[1].cluster.id = "1".to_owned();
    forged[2].signatures.clear();
    let reasons = [
        "is not known as",
        "does not match",
        "no known key has signed",
    ];
    for (record, reason) in forged.iter().zip(reasons) {
        let text = String::from_utf8(record.to_json().unwrap()).unwrap();
        hosts.operator().write(&name, &text).unwrap();
        let refused = etcdha(hosts, 3, &format!("{RESTORE} --yes"));
        assert_has(&refused, "[backup-origin-unproven]");
        assert_has(&refused, reason);
    }
    assert!(!hosts.host("e1").path("/etc/etcd").exists());
    // Without a signature, it looks like a backup of an earlier release.
    for flag in ["--allow-unproven-origin", "--state-dir elsewhere"] {
        let plan = etcdha(hosts, 0, &format!("{RESTORE} --dry-run {flag}"));
        assert_has(&plan, "The origin of the backup is unproven");
    }
    hosts.operator().write(&name, &genuine).unwrap();
}

#[test]
fn backups_become_encrypted_and_only_the_cluster_s_own_rebuild_it() {
    let (hosts, client) = &cluster_without_backups();
    at_home(hosts, &format!("{client} put word {MARK}"));
    the_advice_encrypts_the_backups(hosts);
    commands_save_like_the_schedule(hosts);
    let saved = json(
        &hosts
            .run_expecting(0, &["snapshot", "save", "backups/", "-o", "json"])
            .stdout,
    );
    assert_nothing_is_unencrypted(hosts);

    let reinstall = "systemctl disable --now etcd etcdha-snapshot.timer
        rm -r /var/lib/etcd* /etc/etcd* /etc/systemd/system/etcd* /usr/local/bin/etcd /var/backups/etcd
        systemctl daemon-reload; userdel etcd";
    for name in NAMES {
        shell(hosts.host(name), reinstall);
    }
    forgeries_are_refused(
        hosts,
        saved["path"].as_str().unwrap().rsplit('/').next().unwrap(),
    );
    let rebuilt = etcdha(hosts, 0, &format!("{RESTORE} --yes"));
    assert_has(&rebuilt, "signed by the cluster's etcd CA");
    assert_has(&at_home(hosts, &format!("{client} get word")), MARK);
}
