//! A member without `root:` counts as this machine only if there is evidence for it. The addresses
//! are from the documentation ranges of RFC 5737, so no machine has them. All host paths are inside
//! the sandbox, so a command that wrongly proceeded would write there.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::harness::{Run, Sandbox, expect};

const MANIFEST: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");

/// Members of which only m3 has a root; the certificates of hosts are below `host`.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::with_state();
    let here = sandbox.path().display();
    sandbox.file(
        "etcdha.yaml",
        &format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd: {{version: 3.5.16, dataDir: {here}/host/data}}\npki: {{hostDir: {here}/host/pki}}\n\
             frontend: {{vip: 203.0.113.100}}\nmembers:\n\
             - {{name: m1, address: 203.0.113.1}}\n- {{name: m2, address: 203.0.113.2}}\n\
             - {{name: m3, address: 203.0.113.3, root: m3}}\n"
        ),
    );
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/snapshots");
    let snapshot = snapshot.join("etcd-3.5-nocompact.snapshot.db");
    fs::copy(snapshot, sandbox.path().join("s.db")).unwrap();
    sandbox
}

fn refused(sandbox: &Sandbox, args: &str, id: &str) -> Run {
    let run = expect(3, sandbox.run(args));
    assert!(
        run.stderr.contains(&format!("[{id}]")),
        "{args}: {}",
        run.stderr
    );
    assert!(run.stderr.contains("fix: "), "{args}: {}", run.stderr);
    assert!(!sandbox.has("host"), "{args}");
    run
}

#[test]
fn no_command_takes_this_machine_for_another_host() {
    let sandbox = sandbox();
    expect(0, sandbox.run("certs gen"));
    for args in [
        "certs gen m2 --on hosts",
        "certs gen m2 --on hosts --force --yes",
        "certs renew m2 --yes",
        "certs csr m2 --on hosts",
        "snapshot restore s.db --name m2 --yes",
        "restore s.db --yes --timeout 1s --without m1",
        "etcd repoint m2 --yes --servers https://203.0.113.1:2379 --timeout 1s",
        "etcd repoint --servers previous m2 --yes --timeout 1s",
        "frontend install m2 --yes",
        "render frontend hosts --node m2 --yes",
    ] {
        refused(&sandbox, args, "host-unproven");
    }
    for args in [
        "certs gen --on hosts",
        "certs gen m1 m2 --on hosts",
        "restore s.db --yes --timeout 1s",
        "etcd repoint --yes --servers https://203.0.113.1:2379 --timeout 1s",
        "frontend install --yes",
    ] {
        refused(&sandbox, args, "hosts-share-root");
    }
}

#[test]
fn commands_that_read_no_host_need_no_identity_check() {
    let sandbox = sandbox();
    expect(0, sandbox.run("certs gen"));
    assert_eq!(sandbox.files_below("pki/nodes/m2").len(), 9);
    expect(0, sandbox.run("certs gen m3 --on hosts"));
    expect(
        0,
        sandbox.run("snapshot restore s.db --name m2 --data-dir m2.etcd --yes"),
    );
    assert!(sandbox.has("m2.etcd/member/snap/db") && !sandbox.has("host"));
}

#[test]
fn a_machine_with_the_member_s_certificate_is_accepted() {
    let sandbox = sandbox();
    expect(0, sandbox.run("certs gen m2 --on hosts --member-root m2=/"));
    let server = sandbox.read("host/pki/etcd/server.crt");
    // Its certificate now identifies the host as m2, not m1.
    expect(0, sandbox.run("certs gen m2 --on hosts"));
    let run = expect(3, sandbox.run("certs gen m1 --on hosts --force --yes"));
    insta::assert_snapshot!(run.stderr, @r"
    refused [host-is-another]: nothing was changed
      this machine is not m1: [DIR]/host/pki/etcd/server.crt is the certificate of m2 at 203.0.113.2
      expected: m1 at 203.0.113.1
    fix: run it on m1, or say how to reach it: ssh: HOST or root: DIR at m1 in the cluster file (--member-root m1=DIR); if it is m1, move [DIR]/host/pki/etcd/server.crt away first
    ");
    assert_eq!(sandbox.read("host/pki/etcd/server.crt"), server);
    expect(0, sandbox.run("certs renew m2 --yes"));
    assert_ne!(sandbox.read("host/pki/etcd/server.crt"), server);
}

#[test]
fn a_mounted_root_of_another_member_is_refused() {
    let sandbox = sandbox();
    let manifest = MANIFEST.replace("10.0.0.11", "203.0.113.1");
    sandbox.file("m3/etc/kubernetes/manifests/etcd.yaml", &manifest);
    let run = refused(&sandbox, "certs gen m3 --on hosts", "host-is-another");
    insta::assert_snapshot!(run.stderr, @r"
    refused [host-is-another]: nothing was changed
      the host below m3 is not m3: /etc/kubernetes/manifests/etcd.yaml starts m1 at 203.0.113.1
      expected: m3 at 203.0.113.3
    fix: correct ssh: or root: at m3 in the cluster file; if it is m3, move /etc/kubernetes/manifests/etcd.yaml away first
    ");
    // Two paths to the same directory are detected.
    symlink("m3", sandbox.path().join("again")).unwrap();
    let args = "certs gen m1 m3 --on hosts --member-root m1=again";
    refused(&sandbox, args, "hosts-share-root");
}

#[test]
fn data_on_a_mounted_root_says_whose_it_is() {
    let sandbox = sandbox();
    let data = format!("m3{}/host/data", sandbox.path().display());
    let args = format!("snapshot restore s.db --name m1 --data-dir {data} --yes");
    expect(0, sandbox.run(&args));
    let run = refused(&sandbox, "certs gen m3 --on hosts", "host-is-another");
    let expected = "holds the data of m1 at 203.0.113.1";
    assert!(run.stderr.contains(expected), "{}", run.stderr);
}

#[test]
fn a_change_on_one_host_is_not_undone_on_another() {
    let sandbox = sandbox();
    expect(
        0,
        sandbox.run("certs gen m2 --on hosts --member-root m2=m2"),
    );
    let made = sandbox.files_below("m2");
    let run = expect(3, sandbox.run("undo --yes"));
    assert!(run.stderr.contains("[host-unproven]"), "{}", run.stderr);
    assert_eq!(sandbox.files_below("m2"), made);
    expect(0, sandbox.run("undo --yes --member-root m2=m2"));
    assert!(sandbox.files_below("m2").len() < made.len());
}

#[test]
fn a_failed_mount_is_not_a_new_host() {
    let sandbox = sandbox();
    expect(0, sandbox.run("certs gen"));
    fs::create_dir(sandbox.path().join("m3")).unwrap();
    let run = refused(&sandbox, "certs gen m3 --on hosts", "host-root-missing");
    insta::assert_snapshot!(run.stderr, @r"
    refused [host-root-missing]: nothing was changed
      m3: its root directory m3 is empty
    fix: mount the root directory of m3 there
    ");
    for args in [
        "certs renew m3 --yes",
        "certs csr m3 --on hosts",
        "snapshot restore s.db --name m3 --yes",
        "restore s.db --yes --timeout 1s --without m1 --without m2",
        "etcd repoint m3 --yes --servers https://203.0.113.1:2379 --timeout 1s",
        "frontend install m3 --yes",
    ] {
        refused(&sandbox, args, "host-root-missing");
        assert!(sandbox.files_below("m3").is_empty(), "{args}");
    }
    // An empty mount point may contain lost+found.
    fs::create_dir(sandbox.path().join("m3/lost+found")).unwrap();
    refused(&sandbox, "certs gen m3 --on hosts", "host-root-missing");
    // A root that does not exist yet is allowed, for collecting a host's files.
    fs::remove_dir_all(sandbox.path().join("m3")).unwrap();
    expect(0, sandbox.run("certs gen m3 --on hosts"));
}

#[test]
fn a_member_with_ssh_is_not_this_machine_by_its_address_alone() {
    let sandbox = Sandbox::with_state();
    let here = sandbox.path().display();
    sandbox.file(
        "etcdha.yaml",
        &format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd: {{version: 3.5.16, dataDir: {here}/host/data}}\npki: {{hostDir: {here}/host/pki}}\n\
             ssh: {{command: {here}/ssh}}\nmembers: [{{name: m2, address: 203.0.113.2, ssh: far}}]\n"
        ),
    );
    // This ssh prints its configuration for -G and fails every login.
    sandbox.file(
        "ssh",
        "#!/bin/sh\n[ \"$1\" = -G ] && exec cat ssh-config\nexit 255\n",
    );
    etcdha_host::files::change_mode(sandbox.path().join("ssh"), 0o755).unwrap();
    for (host_name, config, code) in [
        ("laptop", "hostname 203.0.113.2\n", 3),
        ("m2", "hostname 203.0.113.2\nproxyjump gate\n", 3),
        ("m2", "hostname 198.51.100.2\n", 3),
        ("m2", "hostname 203.0.113.2\n", 0),
    ] {
        sandbox.file("ssh-config", config);
        let etcdha = env!("CARGO_BIN_EXE_etcdha");
        crate::snapshot_packed::shell(
            &sandbox,
            &format!(
                "code=0; unshare --net --uts sh -c 'hostname {host_name}; ip link set lo up; \
                 ip addr add 203.0.113.2/32 dev lo; \
                 {etcdha} certs gen --on hosts --state-dir state' </dev/null >said 2>&1 || code=$?; \
                 echo $code >code"
            ),
        );
        let said = sandbox.read("said");
        assert_eq!(
            sandbox.read("code").trim(),
            code.to_string(),
            "{config}{said}"
        );
        assert_eq!(sandbox.has("host"), code == 0, "{config}{said}");
    }
}

#[test]
fn a_member_can_not_have_a_name_that_plans_use_for_other_machines() {
    for name in ["here", "all"] {
        let run = Sandbox::with_state().run(&format!("certs gen --member {name}=203.0.113.1"));
        assert!(expect(2, run).stderr.contains("is reserved"));
    }
}
