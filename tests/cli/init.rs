//! `init`, from flags and from hosts set up by kubeadm or by hand.

use std::path::Path;

use crate::harness::{Sandbox, expect};

const KUBEADM: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");
const APISERVER: &str = include_str!("../data/manifests/apiserver-kubeadm-1.20.yaml");
const BY_HAND: &str = include_str!("../data/manifests/etcd-by-hand.yaml");

/// A certificate that carries these names; who signed it does not matter here.
fn certificate(names: &[&str]) -> String {
    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    rcgen::generate_simple_self_signed(names)
        .unwrap()
        .cert
        .pem()
}

/// A control plane node as kubeadm leaves it, below `host`.
fn kubeadm_host() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.file("host/etc/kubernetes/manifests/etcd.yaml", KUBEADM);
    sandbox.file(
        "host/etc/kubernetes/manifests/kube-apiserver.yaml",
        APISERVER,
    );
    let names = ["m1", "localhost", "10.0.0.11", "127.0.0.1", "::1"];
    let with_vip = [&names[..], &["etcd.example.com", "10.0.0.100"]].concat();
    let pki = "host/etc/kubernetes/pki";
    sandbox.file(&format!("{pki}/etcd/ca.crt"), &certificate(&["etcd-ca"]));
    sandbox.file(&format!("{pki}/etcd/ca.key"), "read by nobody here");
    sandbox.file(&format!("{pki}/etcd/server.crt"), &certificate(&with_vip));
    sandbox.file(&format!("{pki}/etcd/peer.crt"), &certificate(&names));
    sandbox.file(&format!("{pki}/apiserver.crt"), &certificate(&["m1"]));
    sandbox.file(&format!("{pki}/sa.pub"), "no certificate");
    sandbox
}

#[test]
fn a_kubeadm_host_is_read_and_adopted() {
    let sandbox = kubeadm_host();
    let run = sandbox.run("discover --root host --name prod");
    insta::assert_snapshot!(run.all(), @r#"
    exit 0
    --- stdout
    Read /etc/kubernetes/manifests/etcd.yaml, kube-apiserver.yaml and 4 certificates.
    Wrote etcdha.yaml: cluster "prod", 1 member (m1 10.0.0.11), etcd 3.4.13, stacked.
    Next: add the other control plane nodes under members:, then etcdha lint
    --- stderr
    warning: the members could not be listed: no endpoint answers: connect to https://10.0.0.11:2379: Network is unreachable (os error 101)
    "#);
    insta::assert_snapshot!(sandbox.read("etcdha.yaml"));
    assert!(!sandbox.has("backup.key"));
    let check = sandbox.run("lint");
    assert_eq!(check.code, 0, "{}", check.stdout);
}

#[test]
fn paths_stay_valid_when_the_file_is_written_elsewhere() {
    let sandbox = kubeadm_host();
    sandbox.file("conf/readme", "");
    let run = sandbox.run("discover --root host --pki-dir mine -c conf/prod.yaml");
    assert_eq!(run.code, 0, "{}", run.stderr);
    let shown = sandbox.run("config show -c conf/prod.yaml").stdout;
    assert!(
        shown.contains("root: '[DIR]/host'") || shown.contains("root: [DIR]/host"),
        "{shown}"
    );
    assert!(shown.contains("dir: [DIR]/mine"), "{shown}");
}

#[test]
fn a_file_that_is_there_is_kept() {
    let sandbox = kubeadm_host();
    sandbox.file("etcdha.yaml", "mine\n");
    let run = sandbox.run("discover --root host");
    insta::assert_snapshot!(run.all(), @r"
    exit 3
    --- stdout
    --- stderr
    refused [file-exists]: nothing was changed
      etcdha.yaml exists already
    fix: --force replaces it; -c FILE writes elsewhere; --dry-run only shows
    ");
    assert_eq!(sandbox.read("etcdha.yaml"), "mine\n");
    assert_eq!(sandbox.run("discover --root host --force").code, 0);
    assert!(sandbox.read("etcdha.yaml").contains("kind: Cluster"));
}

#[test]
fn a_dry_run_prints_and_writes_nothing() {
    let sandbox = kubeadm_host();
    let run = sandbox.run("discover --root host --dry-run");
    assert!(run.stdout.contains("name: m1"), "{}", run.stdout);
    assert!(!Path::new(&sandbox.path().join("etcdha.yaml")).exists());
}

#[test]
fn a_member_made_by_hand_brings_its_neighbours_and_its_layout() {
    let sandbox = Sandbox::new();
    sandbox.file("host/etc/kubernetes/manifests/etcd.yaml", BY_HAND);
    let run = sandbox.run("discover --root host --dry-run -o json");
    insta::assert_snapshot!(run.stderr, @r"
    warning: members from --initial-cluster, which etcd reads at its first start only: etcd1, etcd3; compare with etcdha member list
    warning: host/etc/etcd/pki/ca.pem does not exist
    warning: host/etc/etcd/pki/ca-key.pem does not exist: bring the CA's key there, or correct pki.ca.key
    warning: host/etc/etcd/pki/server.pem does not exist
    warning: host/etc/etcd/pki/peer2.pem does not exist
    warning: the members could not be listed: no CA certificate to verify etcd with; looked for host/etc/etcd/pki/ca.pem, pki/ca.pem, pki/nodes/etcd1/ca.pem, pki/nodes/etcd2/ca.pem, pki/nodes/etcd3/ca.pem, /etc/etcd/pki/ca.pem, /etc/kubernetes/pki/ca.pem
    ");
    let document: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    insta::assert_snapshot!(document["content"].as_str().unwrap());
}

#[test]
fn what_decides_how_a_member_runs_is_never_guessed() {
    let sandbox = Sandbox::new();
    insta::assert_snapshot!(sandbox.run("discover --root host").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests holds neither etcd.yaml nor kube-apiserver.yaml, and no service runs etcd
    fix: name a host that runs etcd or a control plane, or its root: --root DIR
    ");
    let manifest = "host/etc/kubernetes/manifests/etcd.yaml";
    sandbox.file(manifest, &KUBEADM.replace("3.4.13-0", "latest"));
    insta::assert_snapshot!(sandbox.run("discover --root host").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests/etcd.yaml: the image k8s.gcr.io/etcd:latest does not name a release of etcd
    fix: name the release that runs (etcd --version shows it): --etcd-version 3.5.24
    ");
    let run = sandbox.run("discover --root host --etcd-version 3.4.13 --dry-run");
    assert_eq!(run.code, 0, "{}", run.stderr);
    sandbox.file(manifest, &KUBEADM.replace("--name=m1", "--name=$(NODE)"));
    insta::assert_snapshot!(sandbox.run("discover --root host").all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests/etcd.yaml: --name: "$(NODE)" is not a valid node name: expected at most 253 lower-case letters, digits, '-' and '.', each part starting and ending with a letter or digit
    fix: add --member m1=10.0.0.11 to this command, with the node's name for m1
    "#);
    sandbox.file(manifest, "kind: Deployment\n");
    insta::assert_snapshot!(sandbox.run("discover --root host").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests/etcd.yaml:1:7: kind Deployment; expected kind Pod: the kubelet runs nothing else from a file
    ");
}

#[test]
fn flags_alone_make_a_file() {
    let sandbox = Sandbox::new();
    let args = "init --name prod --etcd-version 3.5.16 --member m1=10.0.0.11,fd00::11 \
                 --member m2=10.0.0.12 --member m3=10.0.0.13 --leaf-validity 5y";
    insta::assert_snapshot!(sandbox.run(args).all(), @r#"
    exit 0
    --- stdout
    Wrote etcdha.yaml: cluster "prod", 3 members, etcd 3.5.16, stacked.
    It declares encrypted backups, every 6h to /var/backups/etcd on each host. The
    secret key is written to backup.key. No backup can be restored without it.
    Keep a copy off the cluster's hosts, and keep it out of version control.
    Next: set ssh: for each host under members:, then etcdha apply
    --- stderr
    "#);
    let shown = sandbox.run("config show -o json").stdout;
    let spec: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(spec["members"][0]["extraAddresses"][0], "fd00::11");
    assert_eq!(spec["pki"]["leafValidity"], "5y");
    insta::assert_snapshot!(sandbox.run("init").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: no host is named
    fix: for a running cluster: etcdha discover USER@HOST
    fix: for bare hosts: etcdha init USER@HOST USER@HOST USER@HOST
    ");
    insta::assert_snapshot!(sandbox.run("init --member m1=10.0.0.256").all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: invalid value 'm1=10.0.0.256' for '--member <NAME=ADDRESS>': "10.0.0.256" is not a valid IPv4 or IPv6 address

    For more information, try '--help'.
    "#);
}

const NEW: &str = "init --member m1=root@10.0.0.11";

/// Returns the `backup:` of the sandbox's cluster file.
fn declared_backups(sandbox: &Sandbox, more: &str) -> serde_json::Value {
    let shown = expect(0, sandbox.run(&format!("config show -o json {more}")));
    serde_json::from_str::<serde_json::Value>(&shown.stdout).unwrap()["backup"].take()
}

#[test]
fn a_new_cluster_gets_backups_for_a_key_that_git_ignores() {
    let sandbox = Sandbox::new();
    sandbox.file("conf/.gitignore", "*.log");
    let run = expect(0, sandbox.run(&format!("{NEW} -c conf/prod.yaml")));
    assert_eq!(sandbox.mode("conf/backup.key"), 0o600);
    assert!(run.stdout.contains("conf/backup.key"), "{}", run.stdout);
    assert!(!run.all().contains("AGE-SECRET-KEY"));
    let backup = declared_backups(&sandbox, "-c conf/prod.yaml");
    assert!(backup["keep"]["last"].as_u64() > Some(0), "{backup}");

    // Neither the documented next command nor a second run replaces the key.
    let key = sandbox.read("conf/backup.key");
    let said = expect(0, sandbox.run("snapshot keygen conf/backup.key")).stdout;
    assert!(said.contains(backup["recipients"][0].as_str().unwrap()));
    expect(0, sandbox.run(&format!("{NEW} -c conf/prod.yaml --force")));
    assert_eq!(sandbox.read("conf/backup.key"), key);
    assert_eq!(declared_backups(&sandbox, "-c conf/prod.yaml"), backup);
    assert_eq!(sandbox.read("conf/.gitignore"), "*.log\n/backup.key\n");
}

#[test]
fn a_run_that_writes_no_cluster_file_makes_no_key() {
    let sandbox = Sandbox::new();
    let dry = expect(0, sandbox.run(&format!("{NEW} --dry-run")));
    assert!(dry.stderr.contains("backup.key") && !dry.stdout.contains("recipients"));
    expect(2, sandbox.run(&format!("{NEW} --peer-port 2379")));
    sandbox.file("etcdha.yaml", "mine\n");
    expect(3, sandbox.run(NEW));
    assert_eq!(sandbox.files_below(""), ["etcdha.yaml"]);
}

#[test]
fn another_file_in_the_place_of_the_key_is_kept_and_nothing_is_written() {
    let sandbox = Sandbox::new();
    sandbox.file("backup.key", "mine\n");
    assert!(expect(2, sandbox.run(NEW)).stderr.contains("backup.key"));
    assert_eq!(sandbox.files_below(""), ["backup.key"]);
    assert_eq!(sandbox.read("backup.key"), "mine\n");
}

#[test]
fn a_second_backup_section_is_an_error() {
    let sandbox = Sandbox::new();
    expect(0, sandbox.run(NEW));
    let text = sandbox.read("etcdha.yaml") + "backup: {location: s3://etcd-backups/prod}\n";
    sandbox.file("etcdha.yaml", &text);
    let said = expect(2, sandbox.run("apply")).stderr;
    assert!(said.contains("duplicate key \"backup\""), "{said}");
}
