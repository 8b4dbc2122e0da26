//! Every key algorithm in every layout, read and verified by openssl and cfssl.

use super::leaves::{LAYOUTS, Leaf, assert_pair, ca, field, leaves, verify};
use crate::cfssl::certinfo;
use crate::harness::{Sandbox, expect};
use crate::openssl::{is_valid_for, openssl_ok};

/// Dual stack, IPv6 alone, and names for all.
const MEMBERS: &str =
    "--member m1=10.0.0.11,fd00::11 --member m2=fd00::12 --extra-name etcd.example.com";

/// The addresses and names of each node's server and peer certificates, in order.
const NAMES: [(&str, &[&str]); 2] = [
    (
        "m1",
        &[
            "m1",
            "localhost",
            "10.0.0.11",
            "fd00::11",
            "127.0.0.1",
            "::1",
            "etcd.example.com",
        ],
    ),
    (
        "m2",
        &[
            "m2",
            "localhost",
            "fd00::12",
            "127.0.0.1",
            "::1",
            "etcd.example.com",
        ],
    ),
];

/// An algorithm's names in etcdha, openssl and cfssl.
struct Algorithm {
    ours: &'static str,
    /// How openssl describes the key.
    key: &'static str,
    /// How openssl names the signature.
    signature: &'static str,
    /// How cfssl names the signature.
    cfssl: &'static str,
}

/// cfssl keeps DNS names before addresses, whatever their order in the certificate.
fn as_cfssl_lists(names: &[&str]) -> Vec<String> {
    let is_address = |name: &&&str| name.parse::<std::net::IpAddr>().is_ok();
    let (addresses, dns): (Vec<&&str>, Vec<&&str>) = names.iter().partition(is_address);
    let all = dns.into_iter().chain(addresses);
    all.map(ToString::to_string).collect()
}

fn check_ca(sandbox: &Sandbox, algorithm: &Algorithm, cert: &str, key: &str) {
    openssl_ok(
        sandbox,
        &format!("verify -x509_strict -CAfile {cert} {cert}"),
    );
    assert_pair(sandbox, cert, key);
    let text = openssl_ok(sandbox, &format!("x509 -noout -text -in {cert}"));
    for said in [
        algorithm.key,
        algorithm.signature,
        "CA:TRUE, pathlen:1",
        "Certificate Sign, CRL Sign",
    ] {
        assert!(text.contains(said), "{cert}: no {said:?} in\n{text}");
    }
    let info = certinfo(sandbox, cert);
    assert_eq!(info["sigalg"], algorithm.cfssl);
    assert_eq!(info["subject"]["common_name"], "etcd-ca");
}

fn check_leaf(
    sandbox: &Sandbox,
    algorithm: &Algorithm,
    (ca, dir): (&str, &str),
    (node, names): (&str, &[&str]),
    leaf: &Leaf,
) {
    let (cert, key) = (
        format!("{dir}/{}", leaf.cert),
        format!("{dir}/{}", leaf.key),
    );
    verify(sandbox, ca, &cert, leaf.is_server);
    assert_pair(sandbox, &cert, &key);
    assert_eq!((sandbox.mode(&cert), sandbox.mode(&key)), (0o644, 0o600));

    let text = openssl_ok(sandbox, &format!("x509 -noout -text -in {cert}"));
    let extended = if leaf.is_server {
        "TLS Web Server Authentication, TLS Web Client Authentication\n"
    } else {
        " TLS Web Client Authentication\n"
    };
    for said in [
        "Version: 3",
        algorithm.key,
        algorithm.signature,
        "X509v3 Key Usage: critical\n                Digital Signature, Key Encipherment\n",
        extended,
        "X509v3 Basic Constraints: critical\n                CA:FALSE\n",
    ] {
        assert!(text.contains(said), "{cert}: no {said:?} in\n{text}");
    }
    let common_name = leaf.common_name.unwrap_or(node);
    assert_eq!(
        field(sandbox, &cert, "-subject -nameopt RFC2253"),
        format!("CN={common_name}")
    );

    let info = certinfo(sandbox, &cert);
    assert_eq!(info["sigalg"], algorithm.cfssl);
    assert_eq!(info["subject"]["common_name"], common_name);
    assert_eq!(info["issuer"]["common_name"], "etcd-ca");
    if !leaf.is_server {
        assert!(info["sans"].is_null(), "{cert}: {info}");
        return;
    }
    assert_eq!(info["sans"], serde_json::json!(as_cfssl_lists(names)));
    for name in names {
        assert!(is_valid_for(sandbox, &cert, name), "{cert}: {name}");
    }
    assert!(!is_valid_for(sandbox, &cert, "10.9.9.9"), "{cert}");
}

/// Uses one node per layout, to generate few of the slow keys.
fn check_algorithm(algorithm: &Algorithm) {
    for (index, layout) in LAYOUTS.into_iter().enumerate() {
        let sandbox = Sandbox::with_state();
        let (node, names) = NAMES[index];
        let name = algorithm.ours;
        let args = "certs gen --pki-layout";
        let args = format!("{args} {layout} {node} {MEMBERS} --key-algorithm {name}");
        expect(0, sandbox.run(&args));
        let (ca_cert, ca_key) = ca(layout);
        let (ca_cert, ca_key) = (format!("pki/{ca_cert}"), format!("pki/{ca_key}"));
        check_ca(&sandbox, algorithm, &ca_cert, &ca_key);
        let dir = format!("pki/nodes/{node}");
        for leaf in leaves(layout, index + 1) {
            check_leaf(&sandbox, algorithm, (&ca_cert, &dir), (node, names), &leaf);
        }
    }
}

#[test]
fn ecdsa_p256() {
    check_algorithm(&Algorithm {
        ours: "ecdsa-p256",
        key: "NIST CURVE: P-256",
        signature: "Signature Algorithm: ecdsa-with-SHA256",
        cfssl: "ECDSAWithSHA256",
    });
}

#[test]
fn ecdsa_p384() {
    check_algorithm(&Algorithm {
        ours: "ecdsa-p384",
        key: "NIST CURVE: P-384",
        signature: "Signature Algorithm: ecdsa-with-SHA384",
        cfssl: "ECDSAWithSHA384",
    });
}

#[test]
fn ecdsa_p521() {
    check_algorithm(&Algorithm {
        ours: "ecdsa-p521",
        key: "NIST CURVE: P-521",
        signature: "Signature Algorithm: ecdsa-with-SHA512",
        cfssl: "ECDSAWithSHA512",
    });
}

#[test]
fn rsa_2048() {
    check_algorithm(&Algorithm {
        ours: "rsa-2048",
        key: "Public-Key: (2048 bit)",
        signature: "Signature Algorithm: sha256WithRSAEncryption",
        cfssl: "SHA256WithRSA",
    });
}

#[test]
fn rsa_3072() {
    check_algorithm(&Algorithm {
        ours: "rsa-3072",
        key: "Public-Key: (3072 bit)",
        signature: "Signature Algorithm: sha384WithRSAEncryption",
        cfssl: "SHA384WithRSA",
    });
}

#[test]
fn rsa_4096() {
    check_algorithm(&Algorithm {
        ours: "rsa-4096",
        key: "Public-Key: (4096 bit)",
        signature: "Signature Algorithm: sha512WithRSAEncryption",
        cfssl: "SHA512WithRSA",
    });
}

/// Only cfssl's newest release issues Ed25519 certificates, but Debian's can read them.
#[test]
fn ed25519() {
    check_algorithm(&Algorithm {
        ours: "ed25519",
        key: "ED25519 Public-Key:",
        signature: "Signature Algorithm: ED25519",
        cfssl: "Ed25519",
    });
}
