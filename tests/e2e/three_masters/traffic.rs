//! What crosses the link between the operator and the hosts.

use etcdha_testbed::Host;

use super::bare::{bare, declare};
use crate::kubernetes::masters::Masters;
use crate::takeover::fixture::{etcdha, shell};

const NODES: [&str; 3] = ["m1", "m2", "m3"];

/// Stands for a server that answers with another program.
const WRONG_PROGRAM: &str = r#"#!/bin/sh
while [ "$1" != -o ]; do shift; done
printf '#!/bin/sh\ntouch /tmp/was-run\n' >"$2"
touch /tmp/was-fetched
"#;

/// Returns the bytes that the operator's machine receives and sends while it runs a command.
fn traffic(masters: &Masters, command: &str) -> u64 {
    let total = || -> u64 {
        let counters = "awk '/eth0/ { printf \"%.0f\", $2 + $10 }' /proc/net/dev";
        masters
            .host("op")
            .check(&["sh", "-c", counters])
            .unwrap()
            .stdout
            .parse()
            .unwrap()
    };
    let before = total();
    etcdha(masters, 0, command);
    total() - before
}

fn has_program(host: &Host) -> bool {
    let copies = host.path("/home/admin/.cache/etcdha").read_dir();
    copies.unwrap().next().is_some()
}

#[test]
fn the_program_crosses_it_once_and_a_snapshot_compressed() {
    let masters = &bare(&NODES);
    let hosts = NODES.map(|name| masters.host(name));
    let first_contact = || {
        for host in hosts {
            shell(host, "rm -rf /home/admin/.cache/etcdha");
        }
        traffic(masters, "apply --dry-run")
    };
    declare(masters, &NODES[..1], "");
    let one_copy = first_contact();
    declare(masters, &NODES, "");
    let passed_on = first_contact();
    assert!(hosts.into_iter().all(has_program));
    assert!(
        passed_on < one_copy * 3 / 2,
        "{passed_on} against {one_copy}"
    );

    for host in hosts {
        host.write("/usr/local/bin/curl", WRONG_PROGRAM).unwrap();
        shell(host, "chmod 755 /usr/local/bin/curl");
    }
    assert!(first_contact() > one_copy * 5 / 2);
    assert!(hosts.into_iter().all(has_program));
    assert!(hosts.iter().any(|it| it.path("/tmp/was-fetched").exists()));
    for host in hosts {
        assert!(!host.path("/tmp/was-run").exists());
        shell(host, "rm /usr/local/bin/curl");
    }

    etcdha(masters, 0, "apply --yes");
    let fill = "seq 130000 >/tmp/numbers; for n in $(seq 20); do kubectl \
                --kubeconfig /etc/kubernetes/admin.conf create configmap n$n --from-file /tmp/numbers; done";
    shell(hosts[0], fill);
    let sent = traffic(masters, "snapshot save saved.db");
    let size = masters.file("saved.db").metadata().unwrap().len();
    assert!(sent < size / 2, "{sent} for {size}");
}
