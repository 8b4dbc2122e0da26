//! `etcdha etcd repoint` when no apiserver and no etcd answers. The addresses are from the
//! documentation ranges of RFC 5737.

use etcdha_engine::store_receipt;
use etcdha_model::kubernetes::ProcessIdentity;
use etcdha_steps::{
    Action, ApiserverTarget, ClusterRecord, CredentialFiles, EtcdUse, FileExpectation,
    MemberRecord, Plan, Receipt, Repoint, Step, StepState, WriteFile,
};

use crate::harness::{Run, Sandbox};

const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd:
  version: 3.4.23
members:
- {name: m1, address: 198.51.100.11, root: m1}
- {name: m2, address: 198.51.100.12, root: m2, roles: [etcd]}
";
const KUBEADM: &str = include_str!("../data/manifests/apiserver-kubeadm-1.20.yaml");
const MANIFEST: &str = "m1/etc/kubernetes/manifests/kube-apiserver.yaml";

/// A host with an apiserver's manifest on which nothing listens.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    let state = sandbox.path().join("state").display().to_string();
    let sandbox = sandbox.variable("ETCDHA_STATE_DIR", &state);
    sandbox.file("etcdha.yaml", FILE);
    let lines = KUBEADM.lines().map(|line| match line.trim() {
        line if line.starts_with("- --advertise-address=") => {
            "    - --advertise-address=198.51.100.11".to_owned()
        }
        line if line.starts_with("- --etcd-servers=") => {
            "    - --etcd-servers=https://127.0.0.1:2379".to_owned()
        }
        _ => line.to_owned(),
    });
    let text: Vec<_> = lines.collect();
    sandbox.file(MANIFEST, &(text.join("\n") + "\n"));
    expect(0, sandbox.run("certs gen"));
    sandbox
}

fn expect(code: i32, run: Run) -> Run {
    assert_eq!(run.code, code, "{}", run.all());
    run
}

#[test]
fn command_line_errors_are_reported() {
    let sandbox = sandbox();
    let run = expect(2, sandbox.run("etcd repoint --servers some"));
    assert!(
        run.stderr
            .contains("expected local-first, all, local, previous or https://HOST:2379"),
        "{}",
        run.stderr
    );
    let run = expect(2, sandbox.run("etcd repoint m2"));
    insta::assert_snapshot!(run.stderr, @r"
    error: m2 is not a control plane node of the cluster file
    expected: one of m1
    fix: add it under members: with roles: [control-plane]
    ");
    for (args, expected) in [
        (
            "repoint --etcd-certfile /x.crt",
            "required arguments were not provided:\n  --etcd-keyfile",
        ),
        (
            "repoint --servers previous --yes --dry-run",
            "'--yes' cannot be used with '--dry-run'",
        ),
    ] {
        let run = expect(2, sandbox.run(&format!("etcd {args}")));
        assert!(run.stderr.contains(expected), "{args}: {}", run.stderr);
    }
}

#[test]
fn a_node_that_was_never_repointed_has_nothing_to_roll_back() {
    let sandbox = sandbox();
    let run = expect(0, sandbox.run("etcd repoint --servers previous --dry-run"));
    insta::assert_snapshot!(run.stdout, @r"
    Plan: put 0 apiservers of prod back to the etcd before the last repoint
    Nothing to do.
    ! m1 was never repointed by etcdha.
    ");
    let run = expect(
        0,
        sandbox.run("etcd repoint --servers previous --yes -o json"),
    );
    insta::assert_snapshot!(run.stdout, @r#"
    {
      "apiVersion": "etcdha.dev/v1",
      "kind": "ApiserverRepointResult",
      "cluster": "prod",
      "command": "apiserver rollback",
      "apiservers": [],
      "receipt": null
    }
    "#);
}

#[test]
fn unreachable_servers_are_reported_and_nothing_is_written() {
    let sandbox = sandbox();
    let before = sandbox.read(MANIFEST);
    let run = expect(1, sandbox.run("etcd repoint --yes --timeout 1s"));
    assert!(
        run.stderr.contains("no member of the cluster answers"),
        "{}",
        run.stderr
    );
    // With --servers, the apiserver's own certificate files are used, and they are missing.
    let run = expect(
        3,
        sandbox.run("etcd repoint -q --yes --servers https://198.51.100.12:2379"),
    );
    insta::assert_snapshot!(run.stderr, @r"
    refused [file-not-in-pod]: nothing was changed
      --etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt: m1 has no such file
    fix: issue it (etcdha certs gen), or name another: --etcd-cafile, --etcd-certfile, --etcd-keyfile
    ");
    assert_eq!(sandbox.read(MANIFEST), before);

    let run = expect(1, sandbox.run("status --timeout 1s"));
    assert!(run.all().contains("no member"), "{}", run.all());
}

#[test]
fn another_hosts_manifest_is_not_touched() {
    let sandbox = sandbox();
    sandbox.file("etcdha.yaml", &FILE.replace("100.11, root", "100.13, root"));
    let run = expect(
        3,
        sandbox.run("etcd repoint -q --yes --servers https://198.51.100.12:2379"),
    );
    insta::assert_snapshot!(run.stderr, @r"
    refused [apiserver-manifest-foreign]: nothing was changed
      /etc/kubernetes/manifests/kube-apiserver.yaml under the root of m1 advertises 198.51.100.11
    fix: say how to reach each host: ssh: or root: in the cluster file, or --member-root NAME=DIR; or name only the nodes that are here
    ");
}

/// The receipt of a repoint of m1 in a cluster whose m1 has this address.
fn repointed(address: &str) -> Receipt {
    let name = || "m1".parse().unwrap();
    let file = WriteFile {
        what: "kube-apiserver.yaml".into(),
        path: "/etc/kubernetes/manifests/kube-apiserver.yaml".into(),
        mode: 0o600,
        contents: "apiVersion: v1".into(),
        expect: FileExpectation::of(b"before"),
        starts: None,
    };
    let target = ApiserverTarget {
        name: name(),
        url: format!("https://{address}:6443").parse().unwrap(),
        process: ProcessIdentity::default(),
        credentials: CredentialFiles::Kubeconfig {
            on: "m1".into(),
            path: "/etc/kubernetes/admin.conf".into(),
        },
    };
    let repoint = Repoint {
        file,
        target,
        etcd: EtcdUse::default(),
        before: None,
        was_ready: true,
        deadline_seconds: 1,
    };
    let plan = Plan {
        command: "etcd repoint".into(),
        headline: String::new(),
        steps: vec![Step::new("m1", Action::RepointApiserver(Box::new(repoint)))],
        checked: vec![],
        notes: vec![],
        ..Plan::default()
    };
    let mut receipt = Receipt::new(plan, vec![], "/".into(), jiff::Timestamp::now());
    let address = address.parse().unwrap();
    receipt.cluster = Some(ClusterRecord {
        name: "prod".into(),
        members: vec![MemberRecord {
            name: name(),
            address,
        }],
    });
    receipt.steps[0].state = StepState::Done;
    receipt
}

#[test]
fn receipts_of_a_same_named_node_in_another_cluster_are_ignored() {
    let sandbox = sandbox();
    let receipts = sandbox.path().join("state/receipts");
    let store =
        |receipt: &Receipt| store_receipt(receipt, receipts.join(receipt.file_name())).unwrap();
    store(&repointed("198.51.100.211"));
    let run = expect(0, sandbox.run("etcd repoint --servers previous --dry-run"));
    assert!(
        run.stdout.contains("m1 was never repointed by etcdha"),
        "{}",
        run.all()
    );
    store(&repointed("198.51.100.11"));
    let run = expect(3, sandbox.run("etcd repoint --servers previous --dry-run"));
    assert!(run.stderr.contains("[manifest-changed]"), "{}", run.stderr);
}
