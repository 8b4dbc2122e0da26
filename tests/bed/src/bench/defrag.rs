//! `defrag` against `etcdctl defrag --cluster`, as a worker that writes through its front end sees
//! it.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use etcd_client::{Client, DeleteOptions, Txn, TxnOp};

use super::apply::bare_by_apply;
use super::hosts::{CommonOptions, Hosts, NODES};
use crate::debs::Binaries;
use crate::etcd::{ClientTls, connect};
use crate::kubernetes::{Api, ApiClients, ETCD, Kubectl};
use crate::wait;

const LIMIT: f64 = 0.25;
const DEADLINE: Duration = Duration::from_secs(300);
const PKI: &str = "/etc/kubernetes/pki/etcd";

/// Measures both tools on one cluster.
///
/// # Errors
/// One of them fails, or the limit is exceeded.
pub(crate) fn run(options: &CommonOptions) -> Result<()> {
    let hosts = Hosts::new(options, &NODES)?;
    bare_by_apply(&hosts)?;
    tokio::runtime::Runtime::new()?.block_on(compare(&hosts))
}

async fn compare(hosts: &Hosts) -> Result<()> {
    let m1 = hosts.bed.host("m1");
    let [ca, cert, key] = ["ca.crt", "peer.crt", "peer.key"].map(|it| m1.path(PKI).join(it));
    let mut client = connect(
        &format!("https://{}:2379", m1.address()),
        Some(&ClientTls { ca, cert, key }),
        DEADLINE,
    )
    .await?;
    let etcdctl = m1.install(&Binaries::find().etcdctl(ETCD)?)?;
    let peer = format!(
        "ssh m1 sudo {} --cacert {PKI}/ca.crt --cert {PKI}/peer.crt --key {PKI}/peer.key \
         --command-timeout 5m defrag --cluster",
        etcdctl.display()
    );
    fill(&client, "/kept/", 512 << 20).await?;
    println!("TOOL     LONGEST GAP  FAILED WRITES");
    let mut gaps = Vec::new();
    for (name, command) in [("etcdctl", &*peer), ("etcdha", "etcdha etcd defrag --yes")] {
        fill(&client, "/dropped/", 1 << 30).await?;
        client
            .delete("/dropped/", Some(DeleteOptions::new().with_prefix()))
            .await?;
        hosts.shell("etcdha etcd compact --keep-revisions 0 --yes")?;
        wait::until("a healthy cluster", DEADLINE, || {
            hosts.shell("etcdha status")
        })?;
        // Each writer uses the same names.
        Kubectl::admin(m1)?.run(&["delete", "configmaps", "--selector=by=writer"])?;
        let clients =
            ApiClients::start_like_kubectl(Api::like_kubelet_of(m1, hosts.bed.host("w1"))?)?;
        clients.wait_for(2, DEADLINE).await?;
        hosts.shell(command)?;
        clients.wait_for(2, DEADLINE).await?;
        ensure!(
            client.status().await?.db_size() < 3 << 28,
            "{name} has not defragmented m1"
        );
        let gap = clients.longest_gap().as_secs_f64();
        println!("{name:<7}  {gap:>9.2} s  {}", clients.failed().len());
        gaps.push(gap);
    }
    let ratio = gaps[1] / gaps[0];
    println!("ratio {ratio:.2}x, limit {LIMIT}x");
    ensure!(ratio <= LIMIT, "the gap is too long");
    Ok(())
}

/// Writes values of the size of a large object until the database has `bytes`.
async fn fill(client: &Client, prefix: &str, bytes: i64) -> Result<()> {
    for batch in 0..2048 {
        let put = |number| TxnOp::put(format!("{prefix}{batch}/{number}"), vec![7; 10_000], None);
        let write = || async {
            Ok(client
                .clone()
                .txn(Txn::new().and_then(Vec::from_iter((0..100).map(put))))
                .await?)
        };
        wait::until_async("a write", DEADLINE, write).await?;
        if client.clone().status().await?.db_size() >= bytes {
            return Ok(());
        }
    }
    bail!("the database does not grow")
}
