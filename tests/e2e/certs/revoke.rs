//! A running member rejects a revoked client, and no other.

use std::time::Duration;

use anyhow::Result;
use etcdha_testbed::EtcdRelease;
use etcdha_testbed::etcd::{ClientTls, connect};

use crate::cluster::Cluster;
use crate::support::bed;
use crate::takeover::fixture::assert_has;

const REVOKE: &str = "certs revoke pki/clients/billing/client.crt --yes";

/// The only member can't restart without a pause.
const PAUSE: &str = "--allow-quorum-risk";

fn etcdha(cluster: &Cluster, code: i32, line: &str) -> String {
    let output = cluster.run_expecting(code, &Vec::from_iter(line.split(' ')));
    Vec::from_iter((output.stdout + &output.stderr).split_whitespace()).join(" ")
}

/// Copies an application's files, as an operator would to its host.
fn deploy(cluster: &Cluster, name: &str) -> ClientTls {
    let directory = tempfile::tempdir_in(&cluster.dir).unwrap().keep();
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|file| {
        let source = cluster.dir.join("pki/clients").join(name).join(file);
        std::fs::copy(source, directory.join(file)).unwrap();
        directory.join(file)
    });
    ClientTls { ca, cert, key }
}

async fn open(cluster: &Cluster, tls: &ClientTls) -> Result<etcd_client::Client> {
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let mut client = connect(endpoint, Some(tls), Duration::from_secs(10)).await?;
    client.get("key", None).await?;
    Ok(client)
}

/// kubeadm's member, which has neither a list nor the flags, with two applications.
async fn with_applications() -> (Cluster, [ClientTls; 2]) {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await.by_ssh();
    etcdha(&cluster, 0, "certs gen --client billing --client shop");
    let deployed = ["billing", "shop"].map(|name| deploy(&cluster, name));
    (cluster, deployed)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_client_is_refused_and_another_is_not() {
    let (cluster, [billing, shop]) = with_applications().await;
    let in_use = cluster.tls.cert.display();
    let refused = etcdha(&cluster, 3, &format!("certs revoke {in_use} --yes"));
    assert_has(&refused, "[certificate-in-use]");

    // Without the restart, the list is there and has no effect.
    assert_has(&etcdha(&cluster, 5, REVOKE), PAUSE);
    open(&cluster, &billing).await.unwrap();
    assert_has(&etcdha(&cluster, 5, "certs check"), "error P047 ");
    let found = etcdha(&cluster, 5, "doctor");
    assert_has(&found, "m1 accepts a revoked certificate");
    assert_has(&found, "etcdha certs revoke --refresh");

    etcdha(
        &cluster,
        0,
        &format!("certs revoke --refresh --yes {PAUSE}"),
    );
    assert!(open(&cluster, &billing).await.is_err());
    let log = cluster.host("m1").log("etcd");
    assert!(log.contains("revoked"), "{log}");
    etcdha(&cluster, 0, "certs check");
    let file = std::fs::read_to_string(cluster.dir.join("etcdha.yaml")).unwrap();
    assert_has(&file, "client-crl-file");

    // The application has its first certificate, and a connection that is open already.
    let mut connected = open(&cluster, &shop).await.unwrap();
    etcdha(&cluster, 0, "certs renew --yes");
    let revoke = REVOKE.replace("billing", "shop");
    etcdha(&cluster, 0, &format!("{revoke} {PAUSE}"));
    assert!(connected.get("key", None).await.is_err());
    open(&cluster, &cluster.tls).await.unwrap();
    // A repetition only probes, so it needs no pause.
    assert_has(&etcdha(&cluster, 0, &revoke), "Every member has refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_waits_for_applications_and_lets_no_revoked_one_back_in() {
    let (cluster, [billing, shop]) = with_applications().await;
    etcdha(&cluster, 0, &format!("{REVOKE} {PAUSE}"));
    let rotate = format!("certs rotate etcd-ca --yes {PAUSE}");
    let stopped = etcdha(&cluster, 5, &rotate);
    assert_has(&stopped, "Give the application shop its new files");
    open(&cluster, &shop).await.unwrap();
    assert!(open(&cluster, &billing).await.is_err());
    let [billing, new_shop] = ["billing", "shop"].map(|name| deploy(&cluster, name));
    open(&cluster, &new_shop).await.unwrap();

    etcdha(&cluster, 0, &format!("{rotate} --allow-other-clients"));
    open(&cluster, &new_shop).await.unwrap();
    assert!(open(&cluster, &shop).await.is_err());
    assert!(open(&cluster, &billing).await.is_err());

    // The list is still that of the old CA.
    let revoke = REVOKE.replace("billing", "shop");
    etcdha(&cluster, 0, &format!("{revoke} {PAUSE}"));
    assert!(open(&cluster, &new_shop).await.is_err());
}
