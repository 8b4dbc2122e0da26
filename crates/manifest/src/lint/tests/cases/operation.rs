//! Bad manifests for M100–M109, including some that still run.

use super::*;

pub(super) fn cases() -> Vec<Case> {
    let alone = member("m1", &["m1"]);
    let listen = "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.13:2379";
    let local_peer = [
        (
            "--initial-advertise-peer-urls=https://10.0.0.11",
            "--initial-advertise-peer-urls=https://127.0.0.1",
        ),
        ("m1=https://10.0.0.11", "m1=https://127.0.0.1"),
    ];
    let keys = |evidence: &mut Evidence| {
        let key = "/etc/kubernetes/pki/etcd/server.key";
        let why = Err("the key is encrypted with a passphrase".into());
        evidence.keys.insert(key.into(), why);
    };
    vec![
        text(
            "M100",
            &[("    - --advertise-client-urls=https://10.0.0.13:2379\n", "")],
        ),
        host_of("M101", &edited(&alone, &local_peer), |_| {}),
        host_of(
            "M101",
            &edited(
                &alone,
                &[(
                    "--listen-peer-urls=https://10.0.0.11",
                    "--listen-peer-urls=https://127.0.0.1",
                )],
            ),
            |_| {},
        ),
        text("M102", &[("    - --client-cert-auth=true\n", "")]),
        text("M102", &[("    - --peer-client-cert-auth=true\n", "")]),
        text_of("M103", "3.4.13", &[("etcd:3.4.13-0", "etcd:3.3.15-0")]),
        text(
            "M104",
            &[(listen, "--listen-client-urls=https://10.0.0.13:2379")],
        ),
        host("M105", keys),
    ]
}
