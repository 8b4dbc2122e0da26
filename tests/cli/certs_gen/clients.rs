//! `certs gen --client` issues the certificate of an application.

use crate::harness::{ONLY_M1, Sandbox, expect};
use crate::openssl::openssl_ok;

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
    sandbox.file("etcdha.yaml", ONLY_M1);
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

#[test]
fn the_check_and_a_renewal_cover_a_client() {
    let sandbox = with_client();
    let renew = "certs renew --on operator --yes";
    let (key, first) = (sandbox.read(KEY), sandbox.read(CERT));
    let renewed = expect(0, sandbox.run(renew)).stdout;
    assert!(
        renewed.contains("Give the application billing"),
        "{renewed}"
    );
    assert_eq!(sandbox.read(KEY), key);
    assert_ne!(sandbox.read(CERT), first);

    expect(0, sandbox.run("certs check"));
    let short = "--client billing --force --within 9999d --leaf-validity 48h --yes";
    expect(0, sandbox.run(&format!("certs gen {MEMBER} {short}")));
    let found = expect(5, sandbox.run("certs check")).stdout;
    assert!(found.contains("--client billing --force"), "{found}");
    let advised = format!("certs gen {MEMBER} --client billing --force --within 30d --yes");
    expect(0, sandbox.run(&advised));
    expect(0, sandbox.run("certs check"));
}

#[test]
fn a_revocation_covers_earlier_certificates_and_no_renewal_undoes_it() {
    let sandbox = with_client();
    let renew = "certs renew --on operator --yes";
    expect(0, sandbox.run(renew));
    let revoked = expect(5, sandbox.run(&format!("certs revoke {CERT} --yes"))).stdout;
    assert!(revoked.contains("list 1, 2 revoked"), "{revoked}");

    let (key, cert) = (sandbox.read(KEY), sandbox.read(CERT));
    expect(0, sandbox.run(renew));
    assert_eq!(sandbox.read(CERT), cert);
    let issue = format!("certs gen {MEMBER} --client billing --yes");
    let refused = expect(3, sandbox.run(&issue)).stderr;
    assert!(refused.contains("it is revoked"), "{refused}");
    expect(0, sandbox.run(&format!("{issue} --force")));
    assert_ne!(sandbox.read(KEY), key);
}

#[test]
fn a_client_of_a_former_ca_is_reported_and_reissued_as_advised() {
    let sandbox = with_client();
    for directory in ["pki/etcd", "pki/nodes"] {
        std::fs::remove_dir_all(sandbox.path().join(directory)).unwrap();
    }
    expect(0, sandbox.run(&format!("certs gen {MEMBER}")));
    let found = expect(5, sandbox.run("certs check")).stdout;
    assert!(found.contains("--client billing --force"), "{found}");
    let advised = format!("certs gen {MEMBER} --client billing --force --yes");
    expect(0, sandbox.run(&advised));
    assert_eq!(
        sandbox.read("pki/clients/billing/ca.crt"),
        sandbox.read("pki/etcd/ca.crt")
    );
    expect(0, sandbox.run("certs check"));
}

#[test]
fn only_a_peer_gets_the_name_of_peers() {
    let sandbox = with_client();
    let issue = format!("certs gen {MEMBER} --client PEER.etcdha.invalid");
    expect(3, sandbox.run(&issue));
    for names in [
        "-subj /CN=app -addext subjectAltName=DNS:peer.etcdha.invalid",
        "-subj /CN=app -addext subjectAltName=DNS:*.etcdha.invalid",
        "-subj /CN=peer.etcdha.invalid",
    ] {
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout app.key";
        openssl_ok(&sandbox, &format!("req -new {key} {names} -out app.csr"));
        let sign = "certs sign app.csr --dry-run --kind";
        let refused = expect(3, sandbox.run(&format!("{sign} healthcheck-client"))).stderr;
        assert!(refused.contains("[request-refused]"), "{refused}");
        expect(0, sandbox.run(&format!("{sign} peer")));
    }
}
