//! Which hosts a command logs in to, and what it says when a login fails.

use std::fs;

use crate::harness::Sandbox;

/// A cluster of m1 and 30 workers, whose ssh client runs `script` and logs its arguments.
fn sandbox(script: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let (client, log) = (sandbox.path().join("ssh"), sandbox.path().join("logins"));
    let script = format!(
        "#!/bin/sh\necho \"$*\" | sed 's/ exec .*//' >>{}\n{script}\n",
        log.display()
    );
    etcdha_host::files::write_atomic(&client, script.as_bytes(), 0o755).unwrap();
    let mut file = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
         ssh: {{command: {}}}\nmembers:\n- {{name: m1, address: 192.0.2.11, ssh: 'ssh://root@[2001:db8::11]:2222'}}\n",
        client.display()
    );
    for n in 1..=30 {
        file += &format!("- {{name: w{n}, address: 198.51.100.{n}, ssh: w{n}, roles: [worker]}}\n");
    }
    sandbox.file("etcdha.yaml", &file);
    sandbox
}

fn logins(sandbox: &Sandbox) -> Vec<String> {
    let log = fs::read_to_string(sandbox.path().join("logins")).unwrap();
    let hosts = log
        .lines()
        .filter_map(|line| Some(line.split_once(" -- ")?.1.to_owned()));
    Vec::from_iter(std::collections::BTreeSet::from_iter(hosts))
}

#[test]
fn workers_are_logged_in_to_only_when_they_are_needed() {
    let sandbox = sandbox("echo 'connect to host: No route' >&2; exit 255");
    sandbox.run("certs renew m1 --dry-run");
    assert_eq!(logins(&sandbox), ["ssh://root@[2001:db8::11]:2222"]);
    sandbox.run("node check w7");
    assert_eq!(logins(&sandbox), ["ssh://root@[2001:db8::11]:2222", "w7"]);
}

#[test]
fn a_refused_login_is_quoted() {
    let sandbox = sandbox(
        "echo 'Warning: Permanently added m1 to the list of known hosts.' >&2\n\
         echo 'Please login as the user \"ubuntu\" rather than the user \"root\".'; exit 142",
    );
    let run = sandbox.run("certs renew m1 --dry-run");
    assert!(
        run.stderr.contains("failed: Please login as the user"),
        "{}",
        run.stderr
    );
}
