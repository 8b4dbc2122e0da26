//! `discover` on manually modified hosts: each is read, or the printed fix works.

use crate::harness::{Run, Sandbox, expect};

const KUBEADM: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");
const MANIFEST: &str = "host/etc/kubernetes/manifests/etcd.yaml";
const READ: &str = "discover --root host";

/// A host whose etcd manifest is kubeadm's with these changes.
fn host(edits: &[(&str, &str)]) -> Sandbox {
    let sandbox = Sandbox::new();
    let mut text = KUBEADM.to_owned();
    for (from, to) in edits {
        assert!(text.contains(from), "{from:?} is not in\n{text}");
        text = text.replace(from, to);
    }
    sandbox.file(MANIFEST, &text);
    sandbox
}

/// Reads the host again as a master, and renders kubeadm's configuration for it.
fn render_kubeadm(sandbox: &Sandbox) -> Run {
    expect(
        0,
        sandbox.run(&format!("{READ} --force --topology stacked")),
    );
    sandbox.run("render kubeadm --kind cluster")
}

/// The arguments that a fix says to add to the command.
fn added(run: &Run) -> String {
    let fix = run.stderr.split("fix: add ").nth(1).unwrap();
    fix.split(" to this command").next().unwrap().to_owned()
}

#[test]
fn a_manually_restored_data_dir_is_kept() {
    let sandbox = host(&[("path: /var/lib/etcd\n", "path: /var/lib/etcd-from-backup\n")]);
    expect(0, sandbox.run(READ));
    let spec = sandbox.read("etcdha.yaml");
    assert!(
        spec.contains("\n  dataDir: /var/lib/etcd-from-backup\n"),
        "{spec}"
    );
    let pod = expect(0, sandbox.run("render static-pod")).stdout;
    for line in [
        "- --data-dir=/var/lib/etcd-from-backup\n",
        "- mountPath: /var/lib/etcd-from-backup\n",
        "path: /var/lib/etcd-from-backup\n",
    ] {
        assert!(pod.contains(line), "{line}{pod}");
    }
    let kubeadm = expect(0, render_kubeadm(&sandbox)).stdout;
    assert!(
        kubeadm.contains("dataDir: /var/lib/etcd-from-backup\n"),
        "{kubeadm}"
    );
}

#[test]
fn a_data_dir_that_differs_from_the_flag_is_reported() {
    let sandbox = host(&[("path: /var/lib/etcd\n", "path: /srv/etcd\n")]);
    let run = expect(0, sandbox.run(&format!("{READ} --data-dir /var/lib/etcd")));
    let warning = "etcd's data are in /srv/etcd on this host, not in /var/lib/etcd";
    assert!(run.stderr.contains(warning), "{}", run.stderr);
}

#[test]
fn a_name_from_a_variable_is_taken_from_the_initial_cluster() {
    let nodes =
        "    env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]\n    image:";
    let sandbox = host(&[("--name=m1", "--name=$(NODE)"), ("    image:", nodes)]);
    expect(0, sandbox.run(READ));
    assert!(sandbox.read("etcdha.yaml").contains("- name: m1\n"));
}

#[test]
fn what_a_manifest_leaves_open_is_filled_in_as_the_fix_says() {
    let nodes =
        "    env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]\n    image:";
    for edits in [
        &[
            ("--name=m1", "--name=$(NODE)"),
            ("    image:", nodes),
            ("    - --initial-cluster=m1=https://10.0.0.11:2380\n", ""),
        ][..],
        &[
            ("--data-dir=/var/lib/etcd", "--data-dir=$(NODE)"),
            ("    image:", nodes),
        ],
        &[("https://10.0.0.11", "https://m1.example.com")],
        &[("--name=m1", "--name=Ä")],
    ] {
        let sandbox = host(edits);
        let run = expect(2, sandbox.run(READ));
        let added = added(&run).replace(" DIR", " /var/lib/etcd");
        expect(0, sandbox.run(&format!("{READ} {added}")));
        let spec = sandbox.read("etcdha.yaml");
        assert!(
            spec.contains("name: m1\n    address: 10.0.0.11\n"),
            "{edits:?}\n{spec}"
        );
    }
}

#[test]
fn a_name_that_is_valid_only_for_etcd_is_accepted() {
    for (edit, name) in [
        (("    - --name=m1\n", ""), "default"),
        (("--name=m1", "--name=CP_1"), "cp-1"),
    ] {
        let sandbox = host(&[edit]);
        let run = expect(0, sandbox.run(READ));
        assert!(
            run.stderr.contains("--member NAME=ADDRESS"),
            "{}",
            run.stderr
        );
        assert!(
            sandbox
                .read("etcdha.yaml")
                .contains(&format!("- name: {name}\n"))
        );
        expect(
            0,
            sandbox.run(&format!("{READ} --force --member n7=10.0.0.11")),
        );
        let spec = sandbox.read("etcdha.yaml");
        assert!(
            spec.contains("- name: n7\n") && !spec.contains(&format!("- name: {name}\n")),
            "{spec}"
        );
    }
}

#[test]
fn a_different_etcd_name_is_kept_in_the_file() {
    let sandbox = host(&[("=m1", "=CP_1")]);
    expect(0, sandbox.run(&format!("{READ} --member m1=10.0.0.11")));
    let spec = sandbox.read("etcdha.yaml");
    assert!(
        spec.contains("- name: m1\n    address: 10.0.0.11\n    etcdName: CP_1\n"),
        "{spec}"
    );
    let pod = expect(0, sandbox.run("render static-pod")).stdout;
    for flag in [
        "--name=CP_1\n",
        "--initial-cluster=CP_1=https://10.0.0.11:2380\n",
    ] {
        assert!(pod.contains(flag), "{flag}{pod}");
    }
}

#[test]
fn a_script_of_one_command_is_read() {
    let sandbox = Sandbox::new();
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  - name: etcd\n    \
               image: registry.k8s.io/etcd:3.5.15-0\n    command: [/bin/sh, -c, 'exec etcd --name=m1 \
               --advertise-client-urls=https://10.0.0.11:2379 --data-dir=/d 2>&1 | tee /log']\n    \
               volumeMounts: [{name: d, mountPath: /d}]\n  volumes: [{name: d, hostPath: {path: /srv}}]\n";
    sandbox.file(MANIFEST, pod);
    expect(0, sandbox.run(READ));
    let spec = sandbox.read("etcdha.yaml");
    assert!(
        spec.contains("- name: m1\n    address: 10.0.0.11\n"),
        "{spec}"
    );
    assert!(spec.contains("\n  dataDir: /srv\n"), "{spec}");
    sandbox.file(MANIFEST, &pod.replace("exec etcd", "./start"));
    insta::assert_snapshot!(sandbox.run(&format!("{READ} --force")).all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests/etcd.yaml: a shell script starts etcd, so its flags can't be determined
    fix: make etcd the container's command and its flags the args
    fix: or describe the cluster by flags alone: etcdha init --member m1=10.0.0.11 --etcd-version 3.5.15
    "#);
}

#[test]
fn an_unsupported_release_is_named() {
    let sandbox = host(&[("etcd:3.4.13-0", "etcd:3.3.15-0")]);
    for more in ["", " --etcd-version 3.5.24"] {
        let run = sandbox.run(&format!("{READ}{more}"));
        insta::allow_duplicates! {
            insta::assert_snapshot!(run.all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: host/etc/kubernetes/manifests/etcd.yaml: etcd 3.3.15 runs here; etcdha manages etcd 3.4 to 3.7
    fix: upgrade etcd first, one minor release at a time up to 3.4; kubeadm brings 3.4 with Kubernetes 1.17
    "#);
        }
    }
}

#[test]
fn metrics_for_prometheus_stay_on_every_member() {
    let both = "--listen-metrics-urls=http://127.0.0.1:2381,http://10.0.0.11:2381";
    let sandbox = host(&[("--listen-metrics-urls=http://127.0.0.1:2381", both)]);
    let run = expect(0, sandbox.run(READ));
    assert!(
        run.stderr
            .contains("names http://10.0.0.11:2381, this host's own address")
    );
    let flag = "--listen-metrics-urls=http://0.0.0.0:2381\n";
    assert!(
        expect(0, sandbox.run("render static-pod"))
            .stdout
            .contains(flag)
    );
    let kubeadm = render_kubeadm(&sandbox).stdout;
    assert!(kubeadm.contains("http://0.0.0.0:2381"), "{kubeadm}");
}

#[test]
fn a_separate_wal_dir_is_named() {
    let apart = "--data-dir=/var/lib/etcd\n    - --wal-dir=/var/lib/etcd-wal";
    let sandbox = host(&[("--data-dir=/var/lib/etcd", apart)]);
    let said = expect(0, sandbox.run(READ)).stderr;
    assert!(
        said.contains("its log apart from its data, in /var/lib/etcd-wal"),
        "{said}"
    );
}

#[test]
fn k3s_and_rke2_are_named() {
    for distribution in ["k3s", "rke2"] {
        let sandbox = Sandbox::new();
        let database = format!("host/var/lib/rancher/{distribution}/server/db/etcd/member/snap/db");
        sandbox.file(&database, "");
        for command in [READ, "discover --root host"] {
            let said = expect(2, sandbox.run(command)).stderr;
            assert!(
                said.contains(&format!("belongs to {distribution}")),
                "{said}"
            );
        }
    }
}

#[test]
fn certificates_that_etcd_makes_itself_are_named() {
    let sandbox = host(&[
        (
            "--peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt",
            "--peer-auto-tls=true",
        ),
        (
            "    - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key\n",
            "",
        ),
    ]);
    let said = expect(0, sandbox.run(READ)).stderr;
    assert!(said.contains("(--peer-auto-tls)"), "{said}");
    let said = expect(0, host(&[]).run(READ)).stderr;
    assert!(!said.contains("auto-tls"), "{said}");
}

#[test]
fn a_name_in_a_url_stays() {
    let sandbox = host(&[(
        "advertise-client-urls=https://10.0.0.11",
        "advertise-client-urls=https://m1.example.com",
    )]);
    expect(0, sandbox.run(READ));
    assert!(
        sandbox
            .read("etcdha.yaml")
            .contains("clientHost: m1.example.com\n")
    );
    // The next certificate must stay valid for clients that still use the name.
    assert!(
        sandbox
            .read("etcdha.yaml")
            .contains("extraNames: [m1.example.com]\n")
    );
}
