//! Checks that a repointed apiserver manifest uses the given etcd, and that repointing is
//! idempotent.

use etcdha_manifest::apiserver::{EtcdEndpoints, etcd_of, repoint};
use etcdha_manifest::pod::StaticPod;

pub(crate) fn run(bytes: &[u8]) {
    let text = crate::text(bytes);
    let etcd = EtcdEndpoints {
        servers: ["https://10.0.0.11:2379", "https://[fd00::12]:2379"]
            .map(|url| url.parse().expect("a URL"))
            .to_vec(),
        ca_file: "/etc/kubernetes/pki/etcd/ca.crt".to_owned(),
        cert_file: "/etc/kubernetes/pki/apiserver-etcd-client.crt".to_owned(),
        key_file: "/etc/kubernetes/pki/apiserver-etcd-client.key".to_owned(),
    };
    let Ok(after) = repoint(text, &etcd) else {
        return;
    };
    let pod = StaticPod::parse(after.as_bytes()).expect("an edited pod");
    let found = etcd_of(&pod).expect("an edited apiserver");
    assert_eq!(
        found.servers,
        ["https://10.0.0.11:2379", "https://[fd00::12]:2379"]
    );
    assert_eq!(repoint(&after, &etcd), Ok(after));
}
