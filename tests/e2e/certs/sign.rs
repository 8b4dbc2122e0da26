//! A running member accepts a client whose certificate was requested and signed in two steps.

use etcdha_testbed::EtcdRelease;
use etcdha_testbed::etcd::{ClientTls, connect};

use crate::cluster::Cluster;
use crate::support::{TIMEOUT, bed};

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_request_lets_its_client_in() {
    let cluster = Cluster::on(bed(["m1"]), EtcdRelease::V3_5).await;
    let stem = "pki/nodes/m1/etcd/healthcheck-client";
    let request = ["certs", "csr", "m1", "--kind=healthcheck-client", "--yes"];
    cluster.run_expecting(0, &request);
    cluster.run_expecting(0, &["certs", "sign", &format!("{stem}.csr"), "--yes"]);

    let tls = ClientTls {
        ca: cluster.tls.ca.clone(),
        cert: cluster.dir.join(format!("{stem}.crt")),
        key: cluster.dir.join(format!("{stem}.key")),
    };
    let endpoint = &cluster.endpoints(&["m1"])[0];
    let mut client = connect(endpoint, Some(&tls), TIMEOUT).await.unwrap();
    client.put("key", "value", None).await.unwrap();
    let answer = client.get("key", None).await.unwrap();
    assert_eq!(answer.kvs()[0].value(), b"value");
}
