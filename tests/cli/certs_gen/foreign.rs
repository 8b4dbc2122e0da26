//! Renewals of certificates that another tool has issued keep their subjects and their chains.

use std::fs;

use etcdha_pki::inspect::{CertificateFacts, certificates};

use super::leaves::assert_pair;
use crate::harness::{Sandbox, expect};
use crate::openssl::openssl_ok;

const PKI: &str = "m1/etc/kubernetes/pki/etcd";
const LEAVES: [&str; 3] = ["server", "peer", "healthcheck-client"];
const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// Makes `ca/NAME.crt` and its key. Without an issuer, it is a root.
fn make_ca(sandbox: &Sandbox, name: &str, issuer: Option<&str>) {
    fs::create_dir_all(sandbox.path().join("ca")).unwrap();
    let signer = issuer.map(|issuer| format!("-CA ca/{issuer}.crt -CAkey ca/{issuer}.key"));
    openssl_ok(
        sandbox,
        &format!(
            "req -x509 {NEW_KEY} -days 3650 -subj /CN={name} -keyout ca/{name}.key \
             -out ca/{name}.crt -addext basicConstraints=critical,CA:TRUE \
             -addext keyUsage=critical,keyCertSign {}",
            signer.unwrap_or_default()
        ),
    );
}

/// A host that trusts the CA `root`. Its leaves are followed by `chain`, whose first CA has issued
/// them. `pki.ca` names `signer`.
fn host(chain: &[&str], signer: &str) -> Sandbox {
    let sandbox = Sandbox::with_state();
    make_ca(&sandbox, "root", None);
    let mut issuer = "root";
    for name in chain.iter().rev().filter(|name| **name != "root") {
        make_ca(&sandbox, name, Some(issuer));
        issuer = name;
    }
    sandbox.file(&format!("{PKI}/ca.crt"), &sandbox.read("ca/root.crt"));
    for leaf in LEAVES {
        openssl_ok(
            &sandbox,
            &format!(
                "req -x509 {NEW_KEY} -days 200 -subj /O=ops/CN=user-{leaf} -CA ca/{issuer}.crt \
                 -CAkey ca/{issuer}.key -keyout {PKI}/{leaf}.key -out leaf.crt \
                 -addext subjectAltName=IP:10.0.0.11"
            ),
        );
        let mut file = sandbox.read("leaf.crt");
        for name in chain {
            file += &sandbox.read(&format!("ca/{name}.crt"));
        }
        sandbox.file(&format!("{PKI}/{leaf}.crt"), &file);
    }
    sandbox.file(
        "etcdha.yaml",
        &format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd: {{version: 3.5.16}}\n\
             pki: {{ca: {{cert: ca/{signer}.crt, key: ca/{signer}.key}}}}\n\
             members: [{{name: m1, address: 10.0.0.11, root: m1}}]\n"
        ),
    );
    sandbox
}

fn read(sandbox: &Sandbox, leaf: &str) -> Vec<CertificateFacts> {
    certificates(sandbox.read(&format!("{PKI}/{leaf}.crt")).as_bytes()).unwrap()
}

/// Asserts that a client that has only the root accepts a certificate file.
fn assert_reaches_root(sandbox: &Sandbox, file: &str) {
    openssl_ok(
        sandbox,
        &format!("verify -CAfile ca/root.crt -untrusted {file} {file}"),
    );
}

#[test]
fn a_renewal_keeps_subject_and_chain_and_the_trusted_file() {
    for (chain, signer) in [
        (&[][..], "root"),
        (&["root"], "root"),
        (&["issuing"], "issuing"),
        (&["issuing", "policy", "root"], "issuing"),
    ] {
        let sandbox = host(chain, signer);
        for options in ["", "--new-key"] {
            let before = LEAVES.map(|leaf| read(&sandbox, leaf));
            expect(0, sandbox.run(&format!("certs renew --yes {options}")));
            for (leaf, old) in LEAVES.into_iter().zip(before) {
                let new = read(&sandbox, leaf);
                assert_ne!(new[0].serial, old[0].serial);
                assert_eq!(new[0].subject, old[0].subject, "{leaf} {chain:?}");
                assert_eq!(new[1..], old[1..], "{leaf} {chain:?}");
                let file = format!("{PKI}/{leaf}.crt");
                assert_reaches_root(&sandbox, &file);
                assert_pair(&sandbox, &file, &format!("{PKI}/{leaf}.key"));
            }
        }
        // A certificate that is new to the host gets the chain, too.
        expect(0, sandbox.run("certs gen --on hosts"));
        assert_reaches_root(&sandbox, "m1/etc/kubernetes/pki/apiserver-etcd-client.crt");
        expect(0, sandbox.run("certs check"));
        assert_eq!(
            sandbox.read(&format!("{PKI}/ca.crt")),
            sandbox.read("ca/root.crt")
        );
    }
}

#[test]
fn the_root_does_not_renew_the_leaves_of_its_intermediate() {
    let sandbox = host(&["issuing"], "root");
    let before = read(&sandbox, "server");
    let run = expect(3, sandbox.run("certs renew --yes"));
    assert!(run.stderr.contains("[foreign-ca]"), "{}", run.stderr);
    assert!(run.stderr.contains("CN=issuing"), "{}", run.stderr);
    assert_eq!(read(&sandbox, "server"), before);
}

#[test]
fn an_intermediate_of_another_root_is_refused() {
    let sandbox = host(&["issuing"], "issuing");
    make_ca(&sandbox, "other", None);
    make_ca(&sandbox, "issuing", Some("other"));
    let run = expect(3, sandbox.run("certs renew --yes"));
    assert!(run.stderr.contains("holds another CA"), "{}", run.stderr);
}

#[test]
fn a_signed_request_keeps_subject_and_chain() {
    let sandbox = host(&["issuing", "policy"], "issuing");
    sandbox.file(
        "ca/issuing.crt",
        &(sandbox.read("ca/issuing.crt") + &sandbox.read("ca/policy.crt")),
    );
    let old = read(&sandbox, "server");
    expect(
        0,
        sandbox.run("certs csr --on hosts --force --kind server --yes"),
    );
    expect(
        0,
        sandbox.run(&format!("certs sign {PKI}/server.csr --force --yes")),
    );
    let new = read(&sandbox, "server");
    assert_ne!(new[0].serial, old[0].serial);
    assert_eq!(new[0].subject, old[0].subject);
    assert_eq!(new[1..], old[1..]);
}
