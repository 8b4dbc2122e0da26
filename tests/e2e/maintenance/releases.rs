//! `upgrade` and `downgrade`, from 3.4 on. `scripts/fetch later-etcd` gets 3.6 and 3.7.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use etcdha_testbed::{Binaries, EtcdRelease, Writer, WriterConfig, etcd_version, run, verify};

use super::{declare, discovered, with_kills};
use crate::guide::Guide;
use crate::kubernetes::masters::Masters;
use crate::support::json;
use crate::takeover::fixture::{NAMES, assert_has, etcdha, shell};
use crate::takeover::layouts::Layout;

/// Puts a release on all hosts, and returns the flags that name it.
pub(crate) fn install(hosts: &Masters, program: &Path) -> String {
    let version = etcd_version(program).unwrap();
    let path = format!("/opt/etcd-{version}/etcd");
    for name in NAMES {
        run(Command::new("install")
            .arg("-D")
            .arg(program)
            .arg(hosts.host(name).path(&path)))
        .unwrap();
    }
    format!("--to {version} --etcd-binary {path}")
}

pub(super) fn assert_runs(hosts: &Masters, flags: &str) {
    let version = flags.split(' ').nth(1).unwrap();
    let status = json(&hosts.run_expecting(0, &["status", "-o", "json"]).stdout);
    assert_eq!(status["versions"], serde_json::json!([version]));
    assert_has(
        &fs::read_to_string(hosts.file("etcdha.yaml")).unwrap(),
        &format!("version: {version}"),
    );
    assert_has(
        &etcdha(hosts, 0, &format!("etcd upgrade --to {version}")),
        "Nothing to do",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn from_3_4_to_the_newest_3_5_no_write_is_lost() {
    upgrade_from_3_4(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_release_follows_the_last_and_no_write_is_lost() {
    let later = ["3.6", "3.7"].map(|release| Binaries::find().later_etcd(release).unwrap());
    upgrade_from_3_4(&later).await;
}

/// Upgrades to the newest 3.5, and from there through the `later` programs and back.
async fn upgrade_from_3_4(later: &[PathBuf]) {
    let (cluster, binaries) = (discovered(Layout::Debian), Binaries::find());
    let hosts = &cluster.hosts;
    let old = format!(
        "--to {} --etcd-binary /usr/bin/etcd",
        EtcdRelease::V3_4.version()
    );
    let first = install(hosts, &binaries.debian_etcd(EtcdRelease::V3_5).unwrap());
    let second = install(hosts, &binaries.new_etcd().unwrap());
    let variables = "ETCD_LOGGER=capnslog ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true";
    for name in NAMES {
        shell(
            hosts.host(name),
            &format!("printf '%s\\n' {variables} >>/etc/default/etcd"),
        );
    }
    let urls = NAMES.map(|name| format!("http://{}:2379", hosts.host(name).address()));
    let writer = Writer::start(WriterConfig {
        rate: 5,
        ..WriterConfig::new(urls.to_vec(), None)
    })
    .await
    .unwrap();
    assert_has(
        &etcdha(hosts, 3, "etcd upgrade --to 3.6.5 --yes"),
        "can't skip",
    );
    assert_has(
        &etcdha(hosts, 3, "etcd upgrade --to 3.5.9 --yes"),
        "[release-differs]",
    );

    // The last member can't start, gets both of its files back, and the others follow it.
    etcdha(hosts, 0, "member move-leader e1 --yes");
    shell(hosts.host("e1"), "chmod 700 /opt/etcd-*");
    let encrypt = "--recipient age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let stopped = etcdha(
        hosts,
        4,
        &format!("etcd upgrade {first} --wait 20s --snapshot before {encrypt} --yes"),
    );
    assert_has(&stopped, "restart of e1 is the point of no return");
    assert_has(&etcdha(hosts, 0, "snapshot list before"), ".db.age");
    etcdha(hosts, 0, &format!("etcd downgrade {old} --yes"));
    assert_runs(hosts, &old);
    shell(hosts.host("e1"), "chmod 755 /opt/etcd-*");

    with_kills(hosts, &format!("etcd upgrade {first}"));
    assert_runs(hosts, &first);
    assert_has(
        &etcdha(hosts, 3, &format!("etcd downgrade {old} --yes")),
        "no call to lower",
    );
    let upgrade = Guide::read("start/existing-etcd.md").confirmed("etcd upgrade");
    etcdha(
        hosts,
        0,
        &upgrade.replace("3.5.30", second.split(' ').nth(1).unwrap()),
    );
    assert_runs(hosts, &second);
    if !later.is_empty() {
        later_releases(hosts, second, later);
    }
    let acked = writer.stop().acked;
    assert!(acked.len() > 20);
    verify::acked(&urls, None, &acked).await.unwrap();
}

fn later_releases(hosts: &Masters, present: String, later: &[PathBuf]) {
    let mut all = vec![present];
    all.extend(later.iter().map(|program| install(hosts, program)));
    declare(hosts, "snapshotCount: 3000");
    v2_data_is_refused(hosts, &all[1]);
    let back = all.iter().rev().skip(1).map(|it| ("etcd downgrade", it));
    for (command, flags) in all[1..].iter().map(|it| ("etcd upgrade", it)).chain(back) {
        with_kills(hosts, &format!("{command} {flags}"));
        assert_runs(hosts, flags);
    }
}

fn v2_data_is_refused(hosts: &Masters, flags: &str) {
    let (e1, upgrade) = (hosts.host("e1"), format!("etcd upgrade {flags} --yes"));
    let with_v2 = |method: &str| {
        shell(e1, "echo ETCD_ENABLE_V2=true >>/etc/default/etcd");
        etcdha(hosts, 0, "member restart --settings --yes");
        shell(
            e1,
            &format!("curl -fsX {method} http://127.0.0.1:2379/v2/keys/flannel -d value=1"),
        );
        assert_has(&etcdha(hosts, 3, &upgrade), "[flag-unsupported]");
        shell(e1, "sed -i /ENABLE_V2/d /etc/default/etcd");
        etcdha(hosts, 0, "member restart --settings --yes");
    };
    with_v2("PUT");
    assert_has(&etcdha(hosts, 3, &upgrade), "[v2-data]");
    with_v2("DELETE");
}
