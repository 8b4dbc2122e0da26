//! `certs renew` reissues in place, with the same CA and the names in the current cluster file.

use std::fs;

use super::leaves::{LAYOUTS, assert_pair, field, leaves, verify};
use crate::harness::{Run, Sandbox, expect};
use crate::openssl::{is_valid_for, openssl_ok};

/// A cluster of two whose hosts are directories of the sandbox.
fn cluster(sandbox: &Sandbox, layout: &str, address: &str) {
    let root = |node: &str| sandbox.path().join(node).display().to_string();
    let (m1, m2) = (root("m1"), root("m2"));
    let text = format!(
        "apiVersion: etcdha.dev/v1alpha1\n\
         kind: Cluster\n\
         name: prod\n\
         etcd: {{version: 3.5.16}}\n\
         pki: {{layout: {layout}}}\n\
         members:\n  \
         - {{name: m1, address: {address}, root: {m1}}}\n  \
         - {{name: m2, address: 10.0.0.12, root: {m2}}}\n"
    );
    sandbox.file("etcdha.yaml", &text);
}

fn renew(sandbox: &Sandbox, code: i32, args: &str) -> Run {
    expect(code, sandbox.run(&format!("certs renew {args}")))
}

const DIR: &str = "etc/kubernetes/pki";

/// The serial numbers of a host's certificates, in the order of [`leaves`].
fn serials(sandbox: &Sandbox, layout: &str, number: usize) -> [String; 4] {
    leaves(layout, number).map(|leaf| {
        let cert = format!("m{number}/{DIR}/{}", leaf.cert);
        field(sandbox, &cert, "-serial")
    })
}

#[test]
fn a_new_address_in_the_cluster_file_is_in_the_renewed_certificate() {
    for layout in LAYOUTS {
        let sandbox = Sandbox::with_state();
        cluster(&sandbox, layout, "10.0.0.11");
        expect(0, sandbox.run("certs gen --on hosts"));
        let ca = sandbox.files_below("pki");
        let (before, other) = (serials(&sandbox, layout, 1), serials(&sandbox, layout, 2));
        let keys = leaves(layout, 1).map(|leaf| sandbox.read(&format!("m1/{DIR}/{}", leaf.key)));

        let dual = "10.0.0.11, extraAddresses: [fd00::11, 10.9.9.11]";
        cluster(&sandbox, layout, dual);
        // `certs gen` says that the address is missing and changes nothing.
        let run = expect(5, sandbox.run("certs gen --on hosts"));
        assert!(run.stdout.contains("fd00::11"), "{}", run.stdout);
        assert_eq!(serials(&sandbox, layout, 1), before);

        let run = renew(&sandbox, 2, "m1");
        assert!(run.stderr.contains("--yes"), "{}", run.stderr);
        renew(&sandbox, 0, "m1 --dry-run");
        assert_eq!(serials(&sandbox, layout, 1), before);
        let run = renew(&sandbox, 0, "m1 --yes");
        assert!(run.stdout.contains("4 renewed."), "{}", run.stdout);

        let after = serials(&sandbox, layout, 1);
        for (index, leaf) in leaves(layout, 1).iter().enumerate() {
            let (cert, key) = (
                format!("m1/{DIR}/{}", leaf.cert),
                format!("m1/{DIR}/{}", leaf.key),
            );
            assert_ne!(after[index], before[index]);
            assert_eq!(sandbox.read(&key), keys[index], "the key stays");
            let ca = match layout {
                "kubeadm" => "pki/etcd/ca.crt",
                _ => "pki/ca.pem",
            };
            verify(&sandbox, ca, &cert, leaf.is_server);
            assert_pair(&sandbox, &cert, &key);
            assert_eq!((sandbox.mode(&cert), sandbox.mode(&key)), (0o644, 0o600));
            for address in ["10.0.0.11", "fd00::11", "10.9.9.11"] {
                let is_in = is_valid_for(&sandbox, &cert, address);
                assert_eq!(is_in, leaf.is_server, "{cert} {address}");
            }
        }
        assert_eq!(serials(&sandbox, layout, 2), other, "m2 was not asked for");
        assert_eq!(sandbox.files_below("pki"), ca);
        expect(0, sandbox.run("certs gen --on hosts"));
    }
}

/// Contents and modes of all that is below a host's certificate directory.
fn files(sandbox: &Sandbox, host: &str) -> Vec<(String, String, u32)> {
    let dir = format!("{host}/{DIR}");
    let files = sandbox.files_below(&dir).into_iter();
    let about = files.map(|file| {
        let path = format!("{dir}/{file}");
        (file, sandbox.read(&path), sandbox.mode(&path))
    });
    about.collect()
}

#[test]
fn undo_brings_back_what_was_renewed_with_its_keys() {
    for args in ["", "--new-key"] {
        let sandbox = Sandbox::with_state();
        cluster(&sandbox, "kubeadm", "10.0.0.11");
        expect(0, sandbox.run("certs gen --on hosts"));
        let before = files(&sandbox, "m1");
        let run = renew(&sandbox, 0, &format!("m1 --yes {args}"));
        let is_reported = run.stdout.contains("take two renames");
        assert_eq!(is_reported, !args.is_empty(), "{}", run.stdout);
        let after = files(&sandbox, "m1");
        for (old, new) in before.iter().zip(&after) {
            let stays = match old.0.rsplit_once('.').unwrap().1 {
                "key" => args.is_empty(),
                _ => old.0 == "etcd/ca.crt",
            };
            assert_eq!(old == new, stays, "{} {args}", old.0);
        }
        for copy in sandbox.files_below("state/backups") {
            assert_eq!(
                sandbox.mode(&format!("state/backups/{copy}")),
                0o600,
                "{copy}"
            );
        }
        expect(0, sandbox.run("undo --yes"));
        assert_eq!(files(&sandbox, "m1"), before);
        expect(0, sandbox.run("certs check --node m1"));
    }
}

#[test]
fn a_key_that_cannot_be_kept_is_replaced_with_a_note() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(
        0,
        sandbox.run("certs gen --on hosts --key-algorithm rsa-2048"),
    );
    let etcd = format!("m1/{DIR}/etcd");
    let place = |file: &str| format!("{etcd}/{file}");
    let (server, peer) = (place("server.key"), place("peer.key"));
    let args = format!("pkey -aes256 -passout pass:hush -in {server} -out encrypted.key");
    openssl_ok(&sandbox, &args);
    fs::rename(
        sandbox.path().join("encrypted.key"),
        sandbox.path().join(&server),
    )
    .unwrap();
    let mode = |path: &str, mode| {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        fs::set_permissions(sandbox.path().join(path), mode).unwrap();
    };
    mode(&peer, 0o644);
    mode(&place("healthcheck-client.key"), 0o640);
    let keys = [&server, &peer].map(|key| sandbox.read(key));

    let file = sandbox
        .read("etcdha.yaml")
        .replace("pki: {", "pki: {keyAlgorithm: ecdsa-p384, ");
    sandbox.file("etcdha.yaml", &file);
    let run = renew(&sandbox, 0, "m1 --yes");
    let text = run.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for said in [
        "m1 server gets a new key, the old one can't be reused: the private key is encrypted",
        "m1 peer gets a new key, the old one can't be reused: it has mode 0644",
        "m1 apiserver-etcd-client keeps its key, RSA 2048; --new-key makes it ECDSA P-384",
        "keys that stay readable to their group: m1 healthcheck-client",
    ] {
        assert!(text.contains(said), "no {said:?} in {text}");
    }
    for (key, old) in [&server, &peer].into_iter().zip(keys) {
        assert_ne!(sandbox.read(key), old);
        assert_pair(&sandbox, &key.replace(".key", ".crt"), key);
    }
    assert_eq!(sandbox.mode(&peer), 0o600, "nobody else reads it any more");
    assert_eq!(sandbox.mode(&place("healthcheck-client.key")), 0o640);
    // Everything is valid now, so nothing is due.
    let run = renew(&sandbox, 0, "m1 --within 30 --yes");
    assert!(run.stdout.contains("4 kept."), "{}", run.stdout);
}

#[test]
fn replacing_what_is_not_valid_keeps_keys_as_renewing_does() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(0, sandbox.run("certs gen --on hosts --leaf-validity 20d"));
    let key = format!("m1/{DIR}/etcd/server.key");
    let (cert, before) = (key.replace(".key", ".crt"), sandbox.read(&key));
    expect(
        0,
        sandbox.run("certs gen m1 --on hosts --force --within 30 --leaf-validity 90d --yes"),
    );
    assert_pair(&sandbox, &cert, &key);
    assert_eq!(sandbox.read(&key), before);
    let args = "certs gen m1 --on hosts --force --new-key --within 300 --yes";
    expect(0, sandbox.run(args));
    assert_pair(&sandbox, &cert, &key);
    assert_ne!(sandbox.read(&key), before);
    expect(2, sandbox.run("certs gen m1 --on hosts --new-key"));
}

#[test]
fn one_kind_is_renewed_alone_and_what_is_missing_stays_missing() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(0, sandbox.run("certs gen --on hosts"));
    let before = serials(&sandbox, "kubeadm", 1);
    renew(&sandbox, 0, "m1 --kind peer --yes");
    let after = serials(&sandbox, "kubeadm", 1);
    let differs: Vec<bool> = before.iter().zip(&after).map(|(a, b)| a != b).collect();
    assert_eq!(differs, [false, true, false, false]);

    for file in ["etcd/peer.crt", "etcd/peer.key"] {
        fs::remove_file(sandbox.path().join("m1").join(DIR).join(file)).unwrap();
    }
    let run = renew(&sandbox, 0, "m1 --kind peer --yes");
    assert!(!sandbox.has(&format!("m1/{DIR}/etcd/peer.crt")));
    assert!(run.stdout.contains("Nothing to renew"), "{}", run.stdout);
    let run = renew(&sandbox, 0, "--kind peer --yes");
    let absent = "m1 has none of these certificates: etcdha certs gen issues them.";
    assert!(run.stdout.contains(absent), "{}", run.stdout);
    assert!(run.stdout.contains("1 renewed."), "{}", run.stdout);
}

#[test]
fn within_takes_only_what_is_due() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(
        0,
        sandbox.run("certs gen m1 --on hosts --leaf-validity 60d"),
    );
    expect(
        0,
        sandbox.run("certs gen m2 --on hosts --leaf-validity 200d"),
    );
    let before = [1, 2].map(|number| serials(&sandbox, "kubeadm", number));
    let run = renew(&sandbox, 0, "--within 30 --yes");
    assert!(run.stdout.contains("8 kept."), "{}", run.stdout);
    let run = renew(&sandbox, 0, "--within 90 --yes");
    assert!(run.stdout.contains("4 kept, 4 renewed."), "{}", run.stdout);
    let after = [1, 2].map(|number| serials(&sandbox, "kubeadm", number));
    assert_ne!(after[0], before[0]);
    assert_eq!(after[1], before[1]);
    renew(&sandbox, 2, "--within -1 --yes");
}

#[test]
fn the_operator_s_own_copies_are_renewed_in_place() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(0, sandbox.run("certs gen"));
    let cert = "pki/nodes/m2/etcd/server.crt";
    let before = field(&sandbox, cert, "-serial");
    renew(&sandbox, 0, "m2 --on operator --kind server --yes");
    assert_ne!(field(&sandbox, cert, "-serial"), before);
    verify(&sandbox, "pki/etcd/ca.crt", cert, true);
}

#[test]
fn without_the_ca_nothing_is_renewed() {
    let sandbox = Sandbox::with_state();
    cluster(&sandbox, "kubeadm", "10.0.0.11");
    expect(0, sandbox.run("certs gen --on hosts"));
    let before = serials(&sandbox, "kubeadm", 1);
    fs::remove_dir_all(sandbox.path().join("pki")).unwrap();
    let run = renew(&sandbox, 3, "m1 --yes");
    assert!(
        run.stderr.starts_with("refused [ca-unusable]"),
        "{}",
        run.stderr
    );
    assert!(!sandbox.has("pki"), "no second CA comes to be");
    assert_eq!(serials(&sandbox, "kubeadm", 1), before);
}

#[test]
fn a_host_that_has_no_use_for_a_kind_is_not_said_to_lack_it() {
    let sandbox = Sandbox::with_state();
    let root = |node: &str| sandbox.path().join(node).display().to_string();
    let text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: external\n\
         etcd: {{version: 3.5.16}}\nmembers:\n\
         - {{name: m1, address: 10.0.0.11, roles: [etcd], root: {}}}\n\
         - {{name: m2, address: 10.0.0.12, roles: [control-plane], root: {}}}\n",
        root("m1"),
        root("m2")
    );
    sandbox.file("etcdha.yaml", &text);
    expect(0, sandbox.run("certs gen --on hosts"));
    let run = renew(&sandbox, 0, "--kind apiserver-etcd-client --yes");
    assert!(run.stdout.contains("1 renewed."), "{}", run.stdout);
    assert!(!run.stdout.contains("has none"), "{}", run.stdout);
}

#[test]
fn an_outdated_cluster_file_takes_no_name_away_that_the_member_uses() {
    let manifest = include_str!("../../data/manifests/etcd-kubeadm-1.20.yaml");
    let variables = "ETCD_NAME=m1\nETCD_LISTEN_PEER_URLS=https://10.0.0.11:2380\n";
    for (file, text) in [
        ("m1/etc/kubernetes/manifests/etcd.yaml", manifest),
        ("m1/etc/etcd/etcd.env", variables),
    ] {
        let sandbox = Sandbox::with_state();
        cluster(&sandbox, "kubeadm", "10.0.0.11, extraNames: [unused.test]");
        expect(0, sandbox.run("certs gen --on hosts"));
        sandbox.file(file, text);
        cluster(&sandbox, "kubeadm", "10.9.0.11");
        let plan = renew(&sandbox, 0, "m1 --dry-run").stdout;
        assert!(
            plan.contains("m1 keeps 10.0.0.11") && plan.contains("unused.test"),
            "{plan}"
        );
        for line in [
            "certs gen m1 --on hosts --force --yes",
            "certs renew m1 --yes",
        ] {
            expect(0, sandbox.run(line));
            for name in ["server", "peer"] {
                let args = format!("x509 -noout -ext subjectAltName -in m1/{DIR}/etcd/{name}.crt");
                let names = openssl_ok(&sandbox, &args);
                assert!(
                    names.contains("10.0.0.11") && names.contains("10.9.0.11"),
                    "{names}"
                );
                assert!(!names.contains("unused.test"), "{names}");
            }
        }
    }
}
