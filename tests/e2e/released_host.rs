//! A host that 0.4.0 has left with its backup jobs, and in the middle of a rotation of etcd's CA,
//! gets this release's program. The jobs go on, and the rotation can be finished.

#[path = "../cli/released_identity.rs"]
mod identity;

use std::fs;
use std::path::Path;
use std::process::Command;

use etcdha_testbed::{BedConfig, Binaries, Host, HostConfig, run, wait};

use self::identity::write_identity;
use crate::kubernetes::masters::Masters;
use crate::support::{PROGRAM, TIMEOUT, binary};
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

const RELEASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/c3f9b762");
const PKI: &str = "/etc/etcd/pki/etcd";

/// No key is committed. That of the new CA comes from the host's own encrypted backup. Each
/// certificate gets a generated one, and keeps its names and its chain.
const PUT_KEYS_IN: &str = r#"
    "$1" snapshot extract "$2/var/backups/etcd" --identity backup.key --out extracted
    cd "$2/etc/etcd/pki/etcd"
    install -m 600 "$OLDPWD/extracted/etcd/etc/etcd/pki/etcd/ca.key" .
    chmod 600 ca-rotation.pem; cat ca.key >>ca-rotation.pem
    for name in server peer healthcheck-client; do
        openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name.key
        openssl x509 -in $name.crt -key $name.key |
            openssl x509 -x509toreq -key $name.key -copy_extensions copy \
                -ext subjectAltName,keyUsage,extendedKeyUsage |
            openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 365 >new
        sed '1,/END CERTIFICATE/d' $name.crt >>new
        mv new $name.crt
    done"#;

/// The host gets the addresses that its files name. Only it was recorded, so it is the only member.
const START: &str = "for last in 11 12 13; do ip address add 10.0.0.$last/32 dev lo; done
    useradd --system etcd; install -d -o etcd -m 700 /var/lib/etcd
    cd /etc/etcd/pki/etcd; chown etcd server.key peer.key
    sed -i 's/,m2=.*//; s/STATE=existing/STATE=new/' /etc/etcd/etcd.env
    systemctl daemon-reload; systemctl enable --now etcd";

fn released_host() -> Masters {
    let hosts = Masters::booted(BedConfig::new(PROGRAM).host(HostConfig::workstation("m1")));
    let (host, scratch) = (hosts.host("m1"), hosts.bed.scratch().unwrap());
    let mut copy = Command::new("cp");
    let files = format!("{RELEASE}/hosts/m1/.");
    run(copy.arg("-r").arg(files).arg(host.root())).unwrap();
    // The receipt of the killed run is of all three members.
    shell(host, "rm -r /var/lib/etcdha/receipts");
    write_identity(&scratch.join("backup.key"));
    let mut script = Command::new("sh");
    script.current_dir(&scratch).arg("-ec").arg(PUT_KEYS_IN);
    run(script.args(["sh", binary()]).arg(host.root())).unwrap();
    let etcd = Binaries::find().new_etcd().unwrap();
    for program in [&etcd, &etcd.with_file_name("etcdctl"), Path::new(binary())] {
        host.install(program).unwrap();
    }
    shell(host, START);
    write_identity(&host.path("/root/backup.key"));
    hosts
}

fn put(host: &Host, key: &str) {
    let client = "--cacert ca.crt --cert healthcheck-client.crt --key healthcheck-client.key";
    let etcdctl = "/usr/local/bin/etcdctl --endpoints https://127.0.0.1:2379";
    shell(host, &format!("cd {PKI}; {etcdctl} {client} put {key} x"));
}

/// Waits until the newest moment of the host's backups has this key, and the files for a rebuild.
fn wait_until_saved(host: &Host, key: &str) {
    let script = format!(
        "cd /root; rm -rf out
        /usr/local/bin/etcdha snapshot extract /var/backups/etcd --at latest --identity backup.key --out out
        grep -q {key} out/snapshot.db; test -s out/operator/etcdha.yaml"
    );
    wait::until(key, TIMEOUT, || host.check(&["sh", "-ec", &script])).unwrap();
}

#[test]
fn installed_jobs_go_on_and_a_stopped_rotation_is_finished() {
    let hosts = &released_host();
    let host = hosts.host("m1");

    put(host, "/saved-by-the-job");
    shell(host, "systemctl start etcdha-snapshot");
    wait_until_saved(host, "/saved-by-the-job");
    shell(host, "systemctl start etcdha-follow");
    let has_begun = "ls -t /var/backups/etcd/*.age | head -n 1 | grep -e -follow";
    wait::until("the follower", TIMEOUT, || {
        host.check(&["sh", "-c", has_begun])
    })
    .unwrap();
    put(host, "/saved-by-the-follower");
    wait_until_saved(host, "/saved-by-the-follower");

    let file = fs::read_to_string(format!("{RELEASE}/etcdha.yaml")).unwrap();
    hosts.operator().write("etcdha.yaml", &file).unwrap();
    for number in [2, 3] {
        let entry = format!("  - name: m{number}\n    address: 10.0.0.1{number}\n");
        edit(
            hosts,
            "etcdha.yaml",
            &format!("{entry}    ssh: m{number}\n"),
            "",
        );
    }
    let read = |name: &str| fs::read_to_string(host.path(PKI).join(name)).unwrap();
    let both = read("ca.crt");
    let found = etcdha(hosts, 5, "certs check");
    assert_has(&found, "several-cas");
    // That release has written the revocation list, and has left its flags to the operator.
    assert_has(&found, "etcdha certs revoke --refresh");
    etcdha(hosts, 0, "certs rotate etcd-ca --allow-quorum-risk --yes");
    // The new CA is the first of the two.
    assert!(both.starts_with(&read("ca.crt")) && both != read("ca.crt"));
    assert!(!host.path(PKI).join("ca-rotation.pem").exists());
    etcdha(hosts, 0, "certs revoke --refresh --allow-quorum-risk --yes");
    assert_has(&etcdha(hosts, 0, "certs check"), "Nothing is wrong");
    put(host, "/after-the-rotation");
}
