//! One member becomes three although the operator can reach no host: bundles are copied to the
//! hosts and their instructions are followed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use etcdha_formats::bundle::Bundle;
use etcdha_testbed::{Bed, BedConfig, EtcdRelease, Host, HostConfig, capture};

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::support::{PROGRAM, TIMEOUT, binary};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];
const APPLY: &str = "bundle apply /srv/own --yes";
const KEY: &str = "/etc/kubernetes/pki/etcd/peer.key";
const CA: &str = "/etc/kubernetes/pki/etcd/ca.crt";

fn command(host: &Host, line: &str) -> Command {
    let mut command = host.command(binary()).unwrap();
    command.args(line.split_whitespace());
    command
}

fn on(host: &Host, code: i32, line: &str) -> String {
    let output = capture(&mut command(host, line)).unwrap();
    let text = output.stdout + &output.stderr;
    assert_eq!(
        output.status.code(),
        Some(code),
        "{line} on {}: {text}",
        host.name()
    );
    text
}

/// Applies the bundle, and runs the first command that it names.
fn apply_and_run_next_command(host: &Host) {
    let text = on(host, 0, APPLY);
    let next = text
        .lines()
        .find_map(|line| line.strip_prefix("  etcdha "))
        .unwrap();
    on(
        host,
        0,
        &format!("{} --yes", next.split('#').next().unwrap()),
    );
}

fn assert_untouched(host: &Host) {
    assert!(!host.path(KEY).exists() && !host.path("/etc/etcdha/etcdha.yaml").exists());
}

fn mistakes_change_nothing(m2: &Host, m3: &Host) {
    fs::copy(m3.path("/srv/own"), m2.path("/srv/other")).unwrap();
    assert!(on(m2, 3, "bundle apply /srv/other --yes").contains("[bundle-of-another]"));
    on(m2, 0, "bundle apply /srv/own --dry-run");
    assert_untouched(m2);
    let mut first = Run::of(command(m2, APPLY), TIMEOUT);
    first.wait_for(false, &["etcdha.yaml"]);
    assert!(on(m2, 3, APPLY).contains("[locked]"));
    assert!(first.end().0.success());
    on(m2, 0, "undo --yes");
    assert_untouched(m2);

    fs::write(m2.path(CA), include_str!("../data/pki/cfssl-ca.pem")).unwrap();
    assert!(on(m2, 3, &format!("{APPLY} --force")).contains("another CA"));
    fs::remove_file(m2.path(CA)).unwrap();
    assert_untouched(m2);
    fs::write(m2.path("/etc/etcdha/etcdha.yaml"), "somebody's").unwrap();
    assert!(on(m2, 3, APPLY).contains("[file-exists]"));
    on(m2, 0, &format!("{APPLY} --force"));
}

/// The host uses a name that the certificates of the next bundle lack.
fn a_name_in_use_is_not_replaced(cluster: &Cluster, host: &Host) {
    let declared = fs::read_to_string(cluster.dir.join("etcdha.yaml")).unwrap();
    let bring = |file: &str| {
        cluster.write_file(file);
        cluster.run_expecting(0, &["certs", "renew", "m3", "--on=operator", "--yes"]);
        cluster.write_file(&declared);
        cluster.run_expecting(0, &["bundle", "create", "m3"]);
        fs::copy(
            cluster.dir.join("bundles/prod-m3.tar.gz"),
            host.path("/srv/own"),
        )
        .unwrap();
    };
    let replace = format!("{APPLY} --force");
    bring(&declared.replace("pki:\n", "pki:\n  extraNames: [etcd.test]\n"));
    on(host, 0, &replace);
    let variables = host.path("/etc/etcd/etcd.env");
    fs::create_dir_all(variables.parent().unwrap()).unwrap();
    fs::write(
        variables,
        "ETCD_LISTEN_CLIENT_URLS=https://etcd.test:2379\n",
    )
    .unwrap();
    bring(&declared);
    let text = on(host, 3, &replace);
    for words in ["[name-dropped]", "m3 uses etcd.test"] {
        assert!(text.contains(words), "{text}");
    }
}

/// The disk fills up, or the power fails, at each of the two steps of `bundle apply`.
fn faults_are_recovered_from(host: &Host) {
    let until = |has_begun, step| {
        let mut run = Run::of(command(host, APPLY), TIMEOUT);
        run.wait_for(has_begun, &[step]);
        run
    };
    host.fill_disk().unwrap();
    on(host, 1, APPLY);
    host.free_disk().unwrap();
    let run = until(false, "etcdha.yaml");
    host.fill_disk().unwrap();
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(1), "{text}");
    host.free_disk().unwrap();
    assert_untouched(host);
    for step in ["etcdha.yaml", "certificates"] {
        let _run = until(true, step);
        host.kill_all();
        host.start().unwrap();
    }
    // The power may also fail after the last step, which leaves the next run nothing to do.
    fs::remove_file(host.path(CA)).ok();
    on(host, 0, APPLY);
    let receipts = fs::read_dir(host.path("/var/lib/etcdha/receipts")).unwrap();
    let last = receipts.map(|it| it.unwrap().path()).max().unwrap();
    let mut receipt = crate::support::json(&fs::read_to_string(&last).unwrap());
    receipt.as_object_mut().unwrap().remove("result").unwrap();
    fs::write(last, receipt.to_string()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_by_bundles_alone() {
    let hosts = NAMES.map(|name| {
        HostConfig::named(name)
            .root_disk(700 << 20)
            .private("/srv")
            .private("/etc/etcdha")
            .private("/etc/etcd")
    });
    let bed = Bed::new(
        hosts
            .into_iter()
            .fold(BedConfig::new(PROGRAM), BedConfig::host),
    );
    let cluster = Cluster::on(bed.unwrap(), EtcdRelease::V3_5).await;
    let file = cluster.file(
        EtcdRelease::V3_5,
        "frontend: {vip: 169.254.247.1, plane: nft}\n",
    );
    let lines = file
        .split_inclusive('\n')
        .filter(|line| !line.contains("root: "));
    cluster.write_file(&lines.collect::<String>());
    let writer = cluster.writer().await;
    cluster.run_expecting(0, &["certs", "gen", "--yes"]);
    cluster.run_expecting(0, &["bundle", "create"]);
    cluster.run_expecting(
        0,
        &[
            "bundle",
            "create",
            "m1",
            "--frontend=pod",
            "--ca=pki/nodes/m1/etcd/ca.crt",
        ],
    );
    let [m1, m2, m3] = NAMES.map(|name| {
        let bundle = cluster.dir.join(format!("bundles/prod-{name}.tar.gz"));
        fs::copy(bundle, cluster.host(name).path("/srv/own")).unwrap();
        cluster.host(name)
    });
    mistakes_change_nothing(m2, m3);
    faults_are_recovered_from(m3);
    let kubeadms = fs::read(m1.path(KEY)).unwrap();
    apply_and_run_next_command(m1);
    assert!(m1.manifest_path("etcdha-frontend.yaml").exists());
    assert!(
        fs::read(m1.path(KEY)).unwrap() == kubeadms,
        "valid pairs stay"
    );

    for host in [m2, m3] {
        apply_and_run_next_command(host);
        assert!(on(host, 0, APPLY).contains("Nothing to do"));
        assert_eq!(host.path(KEY).metadata().unwrap().mode() & 0o777, 0o600);
        let bundle = Bundle::decode(&fs::read(host.path("/srv/own")).unwrap()).unwrap();
        let preview = bundle.files.iter().find(|file| file.is_preview).unwrap();
        assert_eq!(
            fs::read_to_string(host.path(&preview.path)).unwrap(),
            String::from_utf8_lossy(&preview.contents)
        );
    }
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);
    cluster.verify(&NAMES, &writer.stop().acked).await;
    assert!(on(m1, 0, "member add m1 --yes").contains("m1 was restarted"));
    a_name_in_use_is_not_replaced(&cluster, m3);

    let receipts = fs::read_dir(m2.path("/var/lib/etcdha/receipts")).unwrap();
    let receipts = receipts.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let last = receipts
        .filter(|name| name.ends_with("bundle-apply.json"))
        .max()
        .unwrap();
    let last = format!("/var/lib/etcdha/receipts/{last}");
    assert!(
        !fs::read_to_string(m2.path(&last))
            .unwrap()
            .contains("PRIVATE KEY")
    );
    assert!(on(m2, 3, &format!("undo {last} --yes")).contains("m2 votes"));
}
