//! `doctor`, and `exporter` with the shipped rules in a real Prometheus.

use std::fs;
use std::process::Stdio;

use anyhow::{Result, ensure};
use etcdha_testbed::{Binaries, Host, capture, wait};
use serde_json::Value;

use super::discovered;
use crate::kubernetes::masters::Masters;
use crate::support::{TIMEOUT, json};
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::takeover::layouts::Layout;

const CONFIG: &str = "global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [/root/alerts.yml]
scrape_configs: [{job_name: etcdha, static_configs: [{targets: ['127.0.0.1:9379']}]}]
";

/// The report, and its urgent findings. A busy machine's disk is really slow, so hosts are left
/// out.
fn doctor(hosts: &Masters) -> (Value, Vec<Value>) {
    let output = capture(&mut hosts.etcdha(&[
        "doctor",
        "-o",
        "json",
        "--drill-metrics",
        "drill.prom",
        "--html",
        "page.html",
    ]))
    .unwrap();
    let report = json(&output.stdout);
    assert_eq!(
        output.status.code(),
        Some(if report["healthy"] == true { 0 } else { 5 })
    );
    let mut urgent = report["findings"].as_array().unwrap().clone();
    urgent.retain(|it| it["danger"] != "notice" && it["area"] != "hosts");
    (report, urgent)
}

fn has_result(prometheus: &Host, query: &str) -> Result<()> {
    let url = "http://127.0.0.1:9090/api/v1/query";
    let answer = prometheus
        .check(&[
            "curl",
            "-fsS",
            url,
            "--data-urlencode",
            &format!("query={query}"),
        ])?
        .stdout;
    ensure!(json(&answer)["data"]["result"][0].is_object(), "{answer}");
    Ok(())
}

fn backups_are_examined(hosts: &Masters) -> Value {
    let (report, urgent) = doctor(hosts);
    assert!(
        urgent.is_empty() && report["toleratesFailures"] == 1,
        "{report}"
    );
    assert_has(
        &report.to_string(),
        "snapshot schedule install --backup-key",
    );
    let install = "snapshot schedule install /var/backups/etcd --continuous --yes";
    etcdha(hosts, 0, install);
    capture(&mut hosts.etcdha(&[
        "snapshot",
        "drill",
        "missing.db",
        "--metrics-file",
        "drill.prom",
    ]))
    .unwrap();
    let (report, urgent) = doctor(hosts);
    assert_eq!(report["snapshots"][0]["succeeded"], true);
    assert_has(&urgent[0].to_string(), "has failed");
    report
}

#[test]
fn faults_are_ranked_and_an_alert_fires() {
    let cluster = discovered(Layout::Kubespray);
    let (hosts, op) = (&cluster.hosts, cluster.hosts.host("op"));
    let report = backups_are_examined(hosts);
    let mut exporter = hosts
        .etcdha(&["exporter", "--interval", "3s"])
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    op.write(
        "/root/alerts.yml",
        include_str!("../../../monitoring/alerts.yml"),
    )
    .unwrap();
    op.write("/root/prometheus.yml", CONFIG).unwrap();
    let program = op.install(&Binaries::find().prometheus().unwrap()).unwrap();
    let flags = [
        "--config.file=/root/prometheus.yml",
        "--storage.tsdb.path=/root/data",
    ];
    let _prometheus = op
        .spawn(
            "prometheus",
            &[program.to_str().unwrap(), flags[0], flags[1]],
        )
        .unwrap();
    let wait_for = |query: &str| wait::until(query, TIMEOUT, || has_result(op, query)).unwrap();
    let dashboard = json(include_str!("../../../monitoring/dashboard.json"));
    let targets = dashboard["panels"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|it| it["targets"].as_array().unwrap());
    for query in targets
        .map(|it| it["expr"].as_str().unwrap())
        .filter(|it| !it.contains("apiserver"))
    {
        wait_for(&query.replace("$cluster", report["cluster"].as_str().unwrap()));
    }
    assert!(has_result(op, "ALERTS{alertstate='firing'}").is_err());
    // A follower that hangs records nothing more.
    shell(
        hosts.host("e3"),
        "systemctl kill --signal=STOP etcdha-follow; sed -i \
         's/\"updatedAt\": \"[0-9]*/\"updatedAt\": \"2020/' /var/lib/etcdha/schedule/*.json",
    );
    wait_for("ALERTS{alertname='EtcdhaFollowerLags', node='e3'}");
    let put = "/usr/local/bin/etcdctl --endpoints https://127.0.0.1:2379 --cacert ca.pem --cert \
             admin-e2.pem --key admin-e2-key.pem put a b";
    shell(
        hosts.host("e2"),
        &format!(
            "echo ETCD_QUOTA_BACKEND_BYTES=1000 >>/etc/etcd.env; systemctl restart etcd; cd \
             /etc/ssl/etcd/ssl; ! {put}"
        ),
    );
    wait_for("ALERTS{alertname='EtcdhaAlarm', alertstate='firing', member='etcd2'}");
    exporter.kill().unwrap();
    exporter.wait().unwrap();

    // e1 has the CA that the cluster file names.
    hosts.host("e1").power_off().unwrap();
    let (report, urgent) = doctor(hosts);
    assert!(
        urgent[0]["danger"] == "critical" && urgent.last().unwrap()["area"] == "backups",
        "{report}"
    );
    assert!(
        urgent.iter().all(|it| it["area"] != "certificates")
            && report["certificates"][0].is_object(),
        "{report}"
    );
    assert_has(
        &fs::read_to_string(hosts.file("page.html")).unwrap(),
        "<code>etcdha etcd defrag --nospace</code>",
    );
    for name in ["e2", "e3"] {
        shell(hosts.host(name), "systemctl stop etcd");
    }
    assert_has(&etcdha(hosts, 5, "doctor"), "etcdha node repair e2");
}
