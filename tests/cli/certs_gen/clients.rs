//! `certs gen --client` issues the certificate of an application.

use crate::harness::{Sandbox, expect};

const MEMBER: &str = "--member m1=10.0.0.11";
const CERT: &str = "pki/clients/billing/client.crt";
const KEY: &str = "pki/clients/billing/client.key";

fn with_client() -> Sandbox {
    let sandbox = Sandbox::with_state();
    expect(0, sandbox.run(&format!("certs gen {MEMBER}")));
    let run = expect(
        0,
        sandbox.run(&format!("certs gen {MEMBER} --client billing")),
    );
    assert!(
        run.stdout.contains("--endpoints https://10.0.0.11:2379"),
        "{}",
        run.stdout
    );
    sandbox
}

#[test]
fn a_client_gets_a_pair_with_its_name_and_keeps_it() {
    let sandbox = with_client();
    assert_eq!(sandbox.mode(KEY) & 0o777, 0o600);
    assert_eq!(
        sandbox.read("pki/clients/billing/ca.crt"),
        sandbox.read("pki/etcd/ca.crt")
    );
    let shown = expect(0, sandbox.run(&format!("certs show {CERT}"))).stdout;
    assert!(
        shown.contains("CN=billing") && !shown.contains("system:masters"),
        "{shown}"
    );

    let before = sandbox.read(CERT);
    let again = expect(
        0,
        sandbox.run(&format!("certs gen {MEMBER} --client billing")),
    );
    assert!(again.stdout.contains("was kept"), "{}", again.stdout);
    assert_eq!(sandbox.read(CERT), before);
}

#[test]
fn a_pair_that_is_not_valid_is_replaced_only_on_request() {
    let sandbox = with_client();
    std::fs::remove_file(sandbox.path().join(KEY)).unwrap();
    let command = format!("certs gen {MEMBER} --client billing --yes");
    let refused = expect(3, sandbox.run(&command));
    assert!(
        refused.stderr.contains("is not its key"),
        "{}",
        refused.stderr
    );
    expect(0, sandbox.run(&format!("{command} --force")));
    expect(0, sandbox.run(&command));
}

#[test]
fn nothing_is_written_without_a_ca_or_for_a_name_that_is_a_path() {
    let sandbox = Sandbox::with_state();
    expect(
        3,
        sandbox.run(&format!("certs gen {MEMBER} --client billing")),
    );
    expect(
        2,
        sandbox.run(&format!("certs gen {MEMBER} --client ../billing")),
    );
    assert!(!sandbox.has("pki"));
}
