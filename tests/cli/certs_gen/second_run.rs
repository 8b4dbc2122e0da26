//! A second `certs gen` leaves valid files alone, reports invalid ones, and replaces them only on
//! request.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::leaves::{LAYOUTS, assert_pair, leaves, verify};
use crate::harness::{Run, Sandbox, expect};
use crate::openssl::{openssl_ok, sign_between};

const MEMBERS: &str = "--member m1=10.0.0.11 --member m2=10.0.0.12";

fn generate(sandbox: &Sandbox, args: &str) -> Run {
    sandbox.run(&format!("certs gen {MEMBERS} {args}"))
}

/// The path, inode, modification time and contents of every file, to show that none was touched.
type FileStates = Vec<(String, u64, i64, i64, Vec<u8>)>;

fn file_states(sandbox: &Sandbox) -> FileStates {
    let files = sandbox.files_below("pki").into_iter();
    let trace = |file: String| {
        let path = sandbox.path().join("pki").join(&file);
        let metadata = fs::metadata(&path).unwrap();
        let contents = fs::read(path).unwrap();
        (
            file,
            metadata.ino(),
            metadata.mtime(),
            metadata.mtime_nsec(),
            contents,
        )
    };
    files.map(trace).collect()
}

/// The files that differ.
fn touched(before: &FileStates, after: &FileStates) -> Vec<String> {
    assert_eq!(before.len(), after.len());
    let pairs = before.iter().zip(after);
    let touched = pairs.filter(|(before, after)| before != after);
    touched.map(|(before, _)| before.0.clone()).collect()
}

#[test]
fn valid_files_are_not_touched() {
    for layout in LAYOUTS {
        let sandbox = Sandbox::with_state();
        let args = format!("--pki-layout {layout}");
        expect(0, generate(&sandbox, &args));
        let before = file_states(&sandbox);
        for more in ["", " --force", " --force --yes", " --dry-run"] {
            let run = expect(0, generate(&sandbox, &format!("{args}{more}")));
            let said = run.stdout + &run.stderr;
            assert!(
                said.contains("8 kept.") || said.contains("othing to do"),
                "{said}"
            );
            assert_eq!(touched(&before, &file_states(&sandbox)), [""; 0]);
        }
        // Nothing was due, and without a terminal nothing was asked.
        let run = expect(
            0,
            sandbox.run(&format!("certs gen {MEMBERS} {args} -o json")),
        );
        let json: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
        assert_eq!(json["ca"]["result"], "adopted");
        let all = json["certificates"].as_array().unwrap();
        assert!(all.iter().all(|row| row["result"] == "kept"), "{json}");
    }
}

/// A server certificate for m1 with one defect, as openssl extensions.
struct Defect {
    extensions: &'static str,
    /// The days of validity left; it was issued 300 days ago.
    days: i64,
    /// Who signs: the CA, or another of the same name.
    ca: &'static str,
    said: &'static str,
}

const NAMES: &str = "subjectAltName=DNS:m1,DNS:localhost,IP:10.0.0.11,IP:127.0.0.1,IP:::1";
const BOTH: &str = "extendedKeyUsage=serverAuth,clientAuth";

const DEFECTS: [Defect; 5] = [
    Defect {
        extensions: "subjectAltName=DNS:m1,DNS:localhost,IP:10.0.0.99\nextendedKeyUsage=serverAuth,clientAuth",
        days: 365,
        ca: "pki/etcd/ca",
        said: "10.0.0.11",
    },
    Defect {
        extensions: "NAMES\nextendedKeyUsage=serverAuth",
        days: 365,
        ca: "pki/etcd/ca",
        said: "its extended key usage is server auth, a server certificate needs",
    },
    Defect {
        extensions: "NAMES\nBOTH",
        days: 365,
        ca: "other/etcd/ca",
        said: "the CA has the name of its issuer but another key",
    },
    Defect {
        extensions: "NAMES\nBOTH",
        days: 365,
        ca: "other/openssl",
        said: "looks like a trusted CA but is encoded differently",
    },
    Defect {
        extensions: "NAMES\nBOTH",
        days: 9,
        ca: "pki/etcd/ca",
        said: "it expires on",
    },
];

const SERVER: &str = "pki/nodes/m1/etcd/server";

/// Replaces m1's certificate with a defective one for the existing key.
fn put(sandbox: &Sandbox, defect: &Defect) {
    let extensions = defect
        .extensions
        .replace("NAMES", NAMES)
        .replace("BOTH", BOTH);
    sandbox.file(
        "defect.cnf",
        &format!("{extensions}\nkeyUsage=digitalSignature\n"),
    );
    openssl_ok(
        sandbox,
        &format!("req -new -key {SERVER}.key -subj /CN=m1 -out defect.csr"),
    );
    let in_days = |days: i64| {
        let then = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24 * days);
        then.strftime("%Y%m%d%H%M%SZ").to_string()
    };
    let ca = defect.ca;
    let files = format!("-cert {ca}.crt -keyfile {ca}.key -extfile defect.cnf -in defect.csr");
    let args = format!("{files} -out {SERVER}.crt");
    sign_between(sandbox, &in_days(-300), &in_days(defect.days), &args);
}

const CERTIFICATE: &[&str] = &["nodes/m1/etcd/server.crt"];
const PAIR: &[&str] = &["nodes/m1/etcd/server.crt", "nodes/m1/etcd/server.key"];

/// Asserts that the defect is reported with exit code 5, that nothing is touched until a
/// replacement is requested, and that only the files in `replaced` change then.
fn named_then_replaced(sandbox: &Sandbox, said: &str, replaced: &[&str]) {
    let before = file_states(sandbox);
    let run = expect(5, generate(sandbox, ""));
    assert!(run.stdout.contains("8 kept."), "{}", run.stdout);
    let warning = format!("warning: m1 {}.crt: ", "etcd/server");
    let named = run
        .stdout
        .lines()
        .filter(|line| line.starts_with("warning: "));
    let named: Vec<&str> = named.collect();
    assert!(!named.is_empty(), "{}", run.stdout);
    assert!(
        named.iter().all(|line| line.starts_with(&warning)),
        "{named:?}"
    );
    assert!(
        named.iter().any(|line| line.contains(said)),
        "no {said:?} in {named:?}"
    );
    assert!(run.stdout.contains("fix: --force"), "{}", run.stdout);

    // Without a terminal a replacement is a change that needs --yes.
    let run = expect(2, generate(sandbox, "--force"));
    assert!(run.stderr.contains("--yes"), "{}", run.stderr);
    expect(0, generate(sandbox, "--force --dry-run"));
    assert_eq!(touched(&before, &file_states(sandbox)), [""; 0]);

    let run = expect(0, generate(sandbox, "--force --yes"));
    assert!(run.stdout.contains("7 kept, 1 renewed."), "{}", run.stdout);
    assert_eq!(touched(&before, &file_states(sandbox)), replaced);
    let (cert, key) = (format!("{SERVER}.crt"), format!("{SERVER}.key"));
    verify(sandbox, "pki/etcd/ca.crt", &cert, true);
    assert_pair(sandbox, &cert, &key);
    assert_eq!((sandbox.mode(&cert), sandbox.mode(&key)), (0o644, 0o600));
}

#[test]
fn a_certificate_that_does_not_fit_is_named_and_replaced_when_asked() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    // Both are called etcd-ca; openssl writes that as a UTF8String.
    expect(
        0,
        sandbox.run("certs gen --member m1=10.0.0.11 --pki-dir other"),
    );
    openssl_ok(
        &sandbox,
        "req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=etcd-ca \
         -addext basicConstraints=critical,CA:TRUE -keyout other/openssl.key -out other/openssl.crt",
    );
    for defect in DEFECTS {
        put(&sandbox, &defect);
        named_then_replaced(&sandbox, defect.said, CERTIFICATE);
    }
}

#[test]
fn a_key_that_is_not_the_certificate_s_is_named_and_replaced_when_asked() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    openssl_ok(
        &sandbox,
        &format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {SERVER}.key"),
    );
    // The new key is valid, so it is kept and gets a certificate.
    named_then_replaced(&sandbox, "key", CERTIFICATE);
}

#[test]
fn a_key_that_others_may_read_is_named_and_replaced_when_asked() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    let key = sandbox.path().join(format!("{SERVER}.key"));
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o644);
    fs::set_permissions(key, open).unwrap();
    named_then_replaced(&sandbox, "0644", PAIR);
}

#[test]
fn what_is_missing_is_issued_and_the_others_stay() {
    for layout in LAYOUTS {
        let sandbox = Sandbox::with_state();
        let args = format!("--pki-layout {layout}");
        expect(0, generate(&sandbox, &args));
        let before = file_states(&sandbox);
        let [_, peer, ..] = leaves(layout, 2);
        for file in [&peer.cert, &peer.key] {
            fs::remove_file(sandbox.path().join("pki/nodes/m2").join(file)).unwrap();
        }
        let run = expect(0, generate(&sandbox, &args));
        assert!(run.stdout.contains("7 kept, 1 issued."), "{}", run.stdout);
        let mut pair = [&peer.cert, &peer.key].map(|file| format!("nodes/m2/{file}"));
        pair.sort();
        assert_eq!(touched(&before, &file_states(&sandbox)), pair);
    }
}

#[test]
fn a_certificate_without_its_key_is_named_and_never_replaced_unasked() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    fs::remove_file(sandbox.path().join(format!("{SERVER}.key"))).unwrap();
    let before = file_states(&sandbox);
    let run = expect(5, generate(&sandbox, ""));
    assert!(run.stdout.contains("server.key"), "{}", run.stdout);
    assert_eq!(touched(&before, &file_states(&sandbox)), [""; 0]);
    expect(0, generate(&sandbox, "--force --yes"));
    assert_pair(&sandbox, &format!("{SERVER}.crt"), &format!("{SERVER}.key"));
}

/// A different CA certificate in a node's folder means that the node trusts another CA, so it must
/// not be overwritten.
#[test]
fn another_ca_in_a_node_s_folder_is_refused() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    sandbox.file("other/x", "");
    openssl_ok(
        &sandbox,
        "req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=etcd-ca \
         -addext basicConstraints=critical,CA:TRUE -keyout other/ca.key \
         -out pki/nodes/m2/etcd/ca.crt",
    );
    let before = file_states(&sandbox);
    for args in ["", "--force --yes"] {
        let run = expect(3, generate(&sandbox, args));
        let said = "refused [foreign-ca]: nothing was changed\n  m2: ";
        assert!(run.stderr.starts_with(said), "{}", run.stderr);
        assert_eq!(touched(&before, &file_states(&sandbox)), [""; 0]);
    }
}

/// As when the host that the cluster file names for the CA was reinstalled. The nodes' copies are
/// the right CA, so the advice must not be to move them away.
#[test]
fn a_ca_that_is_not_where_the_file_says_is_reported_instead_of_the_nodes_copies() {
    let sandbox = Sandbox::with_state();
    expect(0, generate(&sandbox, ""));
    let before = file_states(&sandbox);
    let gone = "--pki-ca-cert gone/ca.crt --pki-ca-key gone/ca.key";
    let run = expect(3, generate(&sandbox, gone));
    for words in ["[ca-unusable]", "gone/ca.crt", "fix: correct pki.ca"] {
        assert!(run.stderr.contains(words), "{}", run.stderr);
    }
    assert_eq!(touched(&before, &file_states(&sandbox)), [""; 0]);
}
