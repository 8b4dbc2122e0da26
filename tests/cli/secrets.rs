//! A secret that is given in the wrong place is not printed.

use crate::harness::{Sandbox, expect};

#[test]
fn a_secret_in_the_wrong_place_stays_out_of_the_error() {
    let sandbox = Sandbox::with_state();
    expect(0, sandbox.run("certs gen --member m1=10.0.0.11"));
    let pem = sandbox.read("pki/nodes/m1/etcd/peer.key");
    let body = pem.lines().nth(1).unwrap();
    let status = "status --endpoints https://127.0.0.1:1 --cacert pki/etcd/ca.crt \
                  --cert pki/nodes/m1/etcd/peer.crt";
    let save = "snapshot save x.db --endpoints http://127.0.0.1:1";
    let age = "AGE-SECRET-KEY-1NOTAREALKEYNOTAREALKEY";
    let text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
                ssh: {command: /bin/false}\nmembers: [{name: m1, address: 10.0.0.11, ssh: m1}]\n";
    sandbox.file("ssh.yaml", text);
    for (variable, value, line, secret) in [
        ("ETCDHA_KEY", pem.as_str(), status, body),
        ("ETCDHA_CONFIG", &pem, "lint", body),
        ("ETCDHA_RECIPIENT", age, save, "NOTAREALKEY"),
        (
            "ETCDHA_SSH_PASSWORD_FILE",
            "hush",
            "node check -c ssh.yaml",
            "hush",
        ),
        ("NO_COLOR", "1", "endpoint health --user root:hush", "hush"),
    ] {
        let mut command = sandbox.command();
        let command = command.env(variable, value).args(line.split_whitespace());
        let output = command.output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && !said.is_empty(), "{line}");
        assert!(!said.contains(secret), "{variable} {line}: {said}");
    }
}
