//! Files that are written to a host must be readable by the user that runs its etcd.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};

use crate::harness::{Sandbox, expect};

const GEN: &str = "certs gen --on hosts --yes";
const DIRECTORY: &str = "m1/etc/kubernetes/pki/etcd";
const ETCD: u32 = 4711;

fn host_with_a_user_for_etcd() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: external\n\
         etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 203.0.113.1, root: m1}\n",
    );
    sandbox.file("m1/etc/hostname", "m1\n");
    sandbox.file(
        "m1/etc/passwd",
        "root:x:0:0::/:/bin/sh\netcd:x:4711:4711::/:/bin/false\n",
    );
    sandbox
}

fn owner(sandbox: &Sandbox, name: &str) -> u32 {
    let path = sandbox.path().join(DIRECTORY).join(name);
    fs::metadata(path).unwrap().uid()
}

#[test]
fn new_keys_belong_to_the_user_of_the_service() {
    let sandbox = host_with_a_user_for_etcd();
    expect(0, sandbox.run(GEN));
    assert_eq!(owner(&sandbox, "server.key"), ETCD);
    assert_eq!(owner(&sandbox, "peer.key"), ETCD);
    assert_eq!(owner(&sandbox, "healthcheck-client.key"), 0);
    let directory = fs::metadata(sandbox.path().join(DIRECTORY)).unwrap();
    assert_eq!((directory.gid(), directory.mode() & 0o777), (ETCD, 0o750));
}

#[test]
fn only_a_key_that_etcd_can_not_read_gets_another_owner() {
    let sandbox = host_with_a_user_for_etcd();
    expect(0, sandbox.run(GEN));
    let directory = sandbox.path().join(DIRECTORY);
    chown(directory.join("server.key"), Some(0), Some(0)).unwrap();
    chown(directory.join("peer.key"), Some(0), Some(ETCD)).unwrap();
    fs::set_permissions(directory.join("peer.key"), Permissions::from_mode(0o640)).unwrap();
    expect(0, sandbox.run(GEN));
    assert_eq!(owner(&sandbox, "server.key"), ETCD);
    assert_eq!(owner(&sandbox, "peer.key"), 0);
}

#[test]
fn the_unit_on_the_host_says_who_runs_etcd() {
    let sandbox = host_with_a_user_for_etcd();
    let unit = "[Service]\nExecStart=/usr/bin/etcd\n";
    sandbox.file("m1/etc/systemd/system/etcd.service", unit);
    expect(0, sandbox.run(GEN));
    assert_eq!(owner(&sandbox, "server.key"), 0);
}
