//! Commands and flags that users know from etcdctl, kubectl, kubeadm and k3s.

use crate::harness::{Sandbox, expect};

const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n\
                    - {name: m1, address: 203.0.113.1}\n- {name: m2, address: 203.0.113.2}\n";

#[test]
fn commands_of_other_tools_get_a_suggestion() {
    let sandbox = Sandbox::new();
    for (typed, instead) in [
        ("endpoint status", "etcdha status"),
        ("endpoint status --cluster -w table", "etcdha status"),
        ("endpoint health", "etcdha status"),
        ("member delete m2", "etcdha member remove NODE"),
        ("move-leader m2", "etcdha member move-leader"),
        ("compaction", "etcdha etcd compact"),
        ("certs check-expiration", "etcdha certs check"),
        ("config view", "etcdha config show"),
        ("config validate", "etcdha lint"),
        ("restart", "etcdha member restart"),
        ("-c a.yaml check", "etcdha doctor"),
        ("etcd upgrade 3.5.30", "etcdha etcd upgrade --to 3.5.30"),
        ("status --json", "use -o json"),
        ("remove m2", "etcdha member remove NODE"),
        ("del /registry/x", "etcdctl del KEY"),
        ("snapshot check s.db", "etcdha snapshot verify"),
    ] {
        let run = expect(2, sandbox.run(typed));
        let fix = format!("fix: {instead}");
        assert!(run.stderr.contains(&fix), "{typed}: {}", run.stderr);
        for never in ["undo", "resume"] {
            assert!(!run.stderr.contains(never), "{typed}: {}", run.stderr);
        }
    }
}

#[test]
fn a_typo_leads_neither_to_a_destructive_command_nor_to_a_hidden_one() {
    let sandbox = Sandbox::new();
    for typed in [
        "resett",
        "resme",
        "restor",
        "certs delete",
        "snapshot remove x",
        "member remov",
        "clustr",
    ] {
        let said = expect(2, sandbox.run(typed)).stderr;
        for never in [
            "'reset'",
            "'restore'",
            "'remove'",
            "member remove",
            "'cluster'",
        ] {
            assert!(!said.contains(never), "{typed}: {said}");
        }
    }
    assert!(sandbox.run("resme").stderr.contains("'resume'"));
}

#[test]
fn flags_and_lists_are_taken_as_they_are_typed() {
    let sandbox = Sandbox::new();
    sandbox.file("prod.yaml", FILE);
    expect(0, sandbox.run("lint prod.yaml"));
    expect(0, sandbox.run("lint -f prod.yaml"));
    let shown = expect(0, sandbox.run("config show -f prod.yaml -w json"));
    assert!(shown.stdout.starts_with('{'), "{}", shown.stdout);
    expect(
        0,
        sandbox.run("certs gen m1,m2 -f prod.yaml --pki-dir pki --state-dir state"),
    );
    assert!(sandbox.has("pki/nodes/m1") && sandbox.has("pki/nodes/m2"));
    let run = expect(2, sandbox.run("certs renew all -f prod.yaml"));
    assert!(
        run.stderr.contains("that means all nodes"),
        "{}",
        run.stderr
    );
    let run = expect(
        2,
        sandbox.run("member add m2,m9 -f prod.yaml --cacert prod.yaml"),
    );
    assert!(
        run.stderr.contains("m9 is not an etcd member"),
        "{}",
        run.stderr
    );
}

#[test]
fn etcdctl_s_variables_are_read_without_a_cluster_file_and_named_beside_one() {
    let sandbox = Sandbox::new()
        .variable("ETCDCTL_ENDPOINTS", "https://127.0.0.1:1")
        .variable("ETCDCTL_CACERT", "none.crt");
    let run = expect(1, sandbox.run("status"));
    assert!(run.stderr.contains("read none.crt"), "{}", run.stderr);
    sandbox.file("etcdha.yaml", FILE);
    let run = expect(2, sandbox.run("status"));
    let fix = "add --endpoints \"$ETCDCTL_ENDPOINTS\" --cacert \"$ETCDCTL_CACERT\"\n";
    assert!(run.stderr.contains(fix), "{}", run.stderr);
}

#[test]
fn lint_says_how_to_check_a_file_of_another_host() {
    let run = expect(2, Sandbox::new().run("lint m2:/etc/etcd/etcd.env"));
    assert!(
        run.stderr.contains("run etcdha lint there"),
        "{}",
        run.all()
    );
}
