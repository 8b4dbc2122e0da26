//! `etcdha resume` repeats a command on the cluster of its receipt, or not at all.

use serde_json::{Value, json};

use crate::harness::{ONLY_M1, Sandbox, expect};

fn cluster(name: &str, address: &str) -> String {
    format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: {name}\netcd: {{version: 3.5.16}}\n\
         pki: {{dir: pki-{name}}}\nmembers: [{{name: m1, address: {address}}}]\n"
    )
}

/// Runs a command with a variable, and returns its exit code.
fn with_variable(sandbox: &Sandbox, (name, value): (&str, &str), line: &str) -> Option<i32> {
    let mut command = sandbox.command();
    let output = command.env(name, value).args(line.split(' ')).output();
    output.unwrap().status.code()
}

/// Makes it look as if the latest run was killed.
fn as_killed(sandbox: &Sandbox, edit: impl FnOnce(&mut Value)) {
    let name = sandbox.files_below("state/receipts").pop().unwrap();
    let path = format!("state/receipts/{name}");
    let mut receipt: Value = serde_json::from_str(&sandbox.read(&path)).unwrap();
    receipt.as_object_mut().unwrap().remove("result");
    edit(&mut receipt);
    sandbox.file(&path, &receipt.to_string());
}

/// Makes it look as if the latest run was killed before it wrote anything.
fn interrupt(sandbox: &Sandbox, edit: impl FnOnce(&mut Value)) {
    as_killed(sandbox, edit);
    std::fs::remove_dir_all(sandbox.path().join("pki-staging")).unwrap();
}

#[test]
fn a_cluster_file_that_a_variable_named_is_used_again() {
    let sandbox = Sandbox::with_state();
    sandbox.file("etcdha.yaml", &cluster("prod", "10.0.0.11"));
    sandbox.file("staging.yaml", &cluster("staging", "10.5.0.11"));
    let config = ("ETCDHA_CONFIG", "staging.yaml");
    assert_eq!(with_variable(&sandbox, config, "certs gen --yes"), Some(0));
    let resume = "resume -c staging.yaml";

    // Twice, because the resumed run may be interrupted as well.
    for _ in 0..2 {
        interrupt(&sandbox, |receipt| {
            // Earlier releases and `undo` read the variables from the arguments.
            let arguments = receipt["arguments"].to_string();
            assert!(arguments.contains("--config=staging.yaml"), "{arguments}");
        });
        let today = ("ETCDHA_PKI_DIR", "pki-prod");
        assert_eq!(with_variable(&sandbox, today, resume), Some(0));
        assert!(sandbox.has("pki-staging/etcd/ca.crt"));
    }

    // As earlier releases recorded it.
    let old = |arguments: Value| {
        move |receipt: &mut Value| {
            let fields = receipt.as_object_mut().unwrap();
            fields.retain(|name, _| name != "includesVariables" && name != "request");
            receipt["arguments"] = arguments;
        }
    };
    interrupt(&sandbox, old(json!(["certs", "gen", "--yes"])));
    expect(0, sandbox.run(resume));
    interrupt(&sandbox, old(json!(["resume", "-c", "staging.yaml"])));
    let refused = expect(2, sandbox.run(resume)).stderr;
    assert!(
        refused.contains("run `etcdha certs gen` again"),
        "{refused}"
    );
    assert!(!sandbox.has("pki-prod"));
}

/// Earlier releases took `--member` with `certs renew`, in place of a cluster file.
#[test]
fn a_run_that_had_flags_in_place_of_a_cluster_file_is_resumed_and_undone() {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        &format!("{ONLY_M1}pki: {{dir: pki-staging}}\n"),
    );
    let root = "--member-root m1=hosts/m1";
    expect(0, sandbox.run(&format!("certs gen --on hosts {root}")));
    expect(0, sandbox.run(&format!("certs renew --yes {root}")));
    std::fs::remove_file(sandbox.path().join("etcdha.yaml")).unwrap();
    let certificate = || sandbox.read("hosts/m1/etc/kubernetes/pki/etcd/server.crt");

    as_killed(&sandbox, |receipt| {
        for (flag, value) in [("member", "m1=10.0.0.11"), ("pki-dir", "pki-staging")] {
            receipt["request"]["options"][flag] = json!([value]);
            let arguments = receipt["arguments"].as_array_mut().unwrap();
            arguments.push(format!("--{flag}={value}").into());
        }
    });
    let before = certificate();
    let said = expect(0, sandbox.run("resume --yes")).stderr;
    assert!(said.contains("--member=m1=10.0.0.11"), "{said}");
    assert_ne!(certificate(), before);

    // The receipt of the resumed run has the flags too.
    expect(0, sandbox.run("undo --yes"));
    assert_eq!(certificate(), before);
}

#[test]
fn a_cluster_file_that_was_replaced_is_refused() {
    for address in ["10.0.0.11", "10.5.0.11"] {
        let sandbox = Sandbox::with_state();
        let staging = cluster("staging", "10.5.0.11");
        sandbox.file("etcdha.yaml", &staging);
        expect(0, sandbox.run("certs gen --yes"));
        interrupt(&sandbox, |_| {});
        sandbox.file("staging.yaml", &staging);
        sandbox.file("etcdha.yaml", &cluster("prod", address));
        let refused = expect(3, sandbox.run("resume -c staging.yaml")).stderr;
        assert!(refused.contains("[other-cluster]"), "{refused}");
        assert!(!sandbox.has("pki-prod"));
    }
}

#[test]
fn a_command_whose_secret_was_left_out_is_not_repeated() {
    for (argument, expected) in [
        ("--packages=https://a.example/p?", "a URL with a query"),
        ("--user=root:", "a password"),
    ] {
        let sandbox = Sandbox::with_state();
        sandbox.file("etcdha.yaml", &cluster("staging", "10.5.0.11"));
        expect(0, sandbox.run("certs gen --yes"));
        interrupt(&sandbox, |receipt| {
            let arguments = receipt["arguments"].as_array_mut().unwrap();
            arguments.push(format!("{argument}REDACTED").into());
        });
        let refused = expect(2, sandbox.run("resume")).stderr;
        assert!(refused.contains(expected), "{refused}");
        assert!(!sandbox.has("pki-staging"));
    }
}
