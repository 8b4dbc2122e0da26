//! `certs rotate` on real Kubernetes, judged by curl, kubectl and kubeadm.
//!
//! These things go wrong when the keys are replaced by hand, and a test here would notice each:
//!
//! | Trap | Test |
//! |---|---|
//! | `kubeadm certs renew` drops the cross certificate | `all_keys_…` |
//! | So does `kubeadm upgrade`, and a new master has none | `after_two_rotations_…` |
//! | An open watch outlives the CA | `all_keys_…` |
//! | The scheduler takes the old CA from a ConfigMap | all; after a restore, `a_single_master_…` |
//! | A node that joins takes the old CA from `cluster-info` | `after_two_rotations_…` |
//! | Service account tokens and bootstrap tokens outlive the CA | `all_keys_…` |
//! | An apiserver can't read what another has encrypted with the new key | `all_keys_…` |
//! | A master that joins lacks the encryption flag | `after_two_rotations_…` |
//! | Token Secrets keep their old tokens | `a_single_master_…` |
//! | etcd's file keeps Secrets in clear text after their encryption | `all_keys_…` |

mod hardened;
mod moved_files;

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Instant;

use etcdha_testbed::{Host, run, wait};

use super::NAMES;
use super::apply::{Fault, interrupt_every_step, read};
use super::bare::{bare, declare, edit, is_complete, member_line};
use super::upgrade::{install_previous_release, kubeadm_upgrade};
use super::writer::Writer;
use crate::guide::words;
use crate::kubernetes::masters::{Masters, READY};
use crate::takeover::fixture::{assert_has, etcdha, shell};

const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];
const PKI: &str = "/etc/kubernetes/pki";

/// A Secret has this text, by which it can be found in a snapshot.
const MARK: &str = "in-clear-text";

const ENCRYPT_SECRETS: &str = "apiserver: {encryptSecrets: true}\n";
const ENCRYPTION_FLAG: &str = "apiserver:
  extraArgs: [{name: encryption-provider-config, value: /etc/kubernetes/pki/keys.yaml}]
";
const ENCRYPTION_FILE: &str = "  files: [{path: /etc/kubernetes/pki/keys.yaml, from: keys.yaml}]\n";

/// Creates a cluster that encrypts its Secrets with a configuration of the operator.
fn encrypted_cluster(nodes: &[&str]) -> Masters {
    let masters = bare(nodes);
    let secret = run(Command::new("openssl").args(["rand", "-base64", "32"]))
        .unwrap()
        .stdout;
    let config = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
         providers: [{{aescbc: {{keys: [{{name: first, secret: '{}'}}]}}}}]\n",
        secret.trim()
    );
    masters.operator().write("keys.yaml", &config).unwrap();
    declare(
        &masters,
        nodes,
        &format!("{ENCRYPTION_FLAG}{ENCRYPTION_FILE}"),
    );
    etcdha(&masters, 0, "apply --yes");
    assert_has(
        &etcdha(&masters, 3, "certs rotate --all --dry-run"),
        "take that entry out of the cluster file",
    );
    edit(&masters, "etcdha.yaml", ENCRYPTION_FILE, "");
    kubectl(
        &masters,
        "create secret generic early --from-literal=word=first",
    );
    masters
}

/// Returns the flags with which a rotation saves encrypted backups in this directory.
fn backups_to(masters: &Masters, directory: &str) -> String {
    let identity = masters.file("identity.txt");
    if !identity.exists() {
        let text = run(&mut Command::new("age-keygen")).unwrap().stdout;
        masters.operator().write("identity.txt", &text).unwrap();
        fs::set_permissions(&identity, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let recipient = run(Command::new("age-keygen").arg("-y").arg(identity))
        .unwrap()
        .stdout;
    format!("--snapshot {directory} --recipient {}", recipient.trim())
}

/// Returns the snapshots in a directory of the operator, the oldest first.
fn snapshots(masters: &Masters, directory: &str) -> Vec<String> {
    let names = fs::read_dir(masters.file(directory))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names = Vec::from_iter(
        names
            .filter(|name| name.ends_with(".age"))
            .map(|name| format!("{directory}/{name}")),
    );
    names.sort();
    names
}

pub(super) fn kubectl(masters: &Masters, line: &str) -> String {
    let script = format!("kubectl --kubeconfig /etc/kubernetes/admin.conf {line}");
    masters
        .host("m1")
        .check(&["sh", "-ec", &script])
        .unwrap()
        .stdout
}

/// The controller manager creates the default account of a namespace some time after the namespace.
pub(super) fn wait_for_account(masters: &Masters, namespace: &str) {
    wait::until("the default service account", READY, || {
        masters
            .kubectl("m1")
            .run(&["-n", namespace, "get", "serviceaccount", "default"])
    })
    .unwrap();
}

/// Puts what a thief would have into /root/leak on these hosts.
fn leak(masters: &Masters, hosts: &[&str]) {
    wait_for_account(masters, "default");
    let field = |name: &str| {
        kubectl(
            masters,
            &format!("config view --raw -o 'jsonpath={{..{name}}}' | base64 -d"),
        )
    };
    let files = [
        ("admin.crt", field("client-certificate-data")),
        ("admin.key", field("client-key-data")),
        ("ca.crt", read(masters.host("m1"), &format!("{PKI}/ca.crt"))),
        (
            "token",
            kubectl(masters, "create token default --duration 24h"),
        ),
    ];
    for (host, (name, text)) in hosts
        .iter()
        .flat_map(|host| files.iter().map(move |file| (host, file)))
    {
        masters
            .host(host)
            .write(&format!("/root/leak/{name}"), text)
            .unwrap();
    }
}

const AS_OLD_ADMIN: &str = "--insecure --cert /root/leak/admin.crt --key /root/leak/admin.key";
const WITH_OLD_TOKEN: &str = r#"--insecure -H "Authorization: Bearer $(cat /root/leak/token)""#;
const WITH_OLD_CA: &str = "--cacert /root/leak/ca.crt";

/// Returns the status with which a server of a host answers curl there, or 000 if the handshake fails.
fn status(masters: &Masters, name: &str, port: u16, flags: &str) -> String {
    let host = masters.host(name);
    let address = if port == 6443 {
        host.address().to_string()
    } else {
        "127.0.0.1".to_owned()
    };
    let script = format!(
        "curl -s -m 10 -o /dev/null -w '%{{http_code}}' {flags} https://{address}:{port}/healthz"
    );
    host.run(&["sh", "-c", &script]).unwrap().stdout
}

/// Checks the answers to the old administrator of the apiserver, the controller manager, the scheduler and
/// the kubelet.
#[track_caller]
fn assert_old_administrator_gets(masters: &Masters, nodes: &[&str], expected: &str) {
    for name in nodes {
        let ports: &[u16] = if name.starts_with('m') {
            &[6443, 10257, 10259, 10250]
        } else {
            &[10250]
        };
        for port in ports {
            assert_eq!(
                status(masters, name, *port, AS_OLD_ADMIN),
                expected,
                "{name}:{port}"
            );
        }
    }
}

/// Returns the digests of the private keys that a rotation of all keys has to replace on m1 and w1.
fn private_keys(masters: &Masters) -> Vec<String> {
    let script = format!(
        "for file in $(find {PKI} -name '*.key') /var/lib/kubelet/pki/kubelet-client-current.pem; do \
         echo $file $(openssl pkey -in $file -pubout | sha256sum); done; grep -H key-data /etc/kubernetes/*.conf | \
         while read file field key; do echo $file $(echo $key | sha256sum); done"
    );
    let on = |name| {
        masters
            .host(name)
            .check(&["sh", "-c", &script])
            .unwrap()
            .stdout
    };
    (on("m1") + &on("w1")).lines().map(str::to_owned).collect()
}

fn containers(masters: &Masters, selection: &str) -> String {
    kubectl(
        masters,
        &format!("get pods {selection} -o 'jsonpath={{..containerID}}'"),
    )
}

/// Keeps a watch of Secrets open on m1 with the leaked certificate, and opens a new one for as long as that
/// is allowed.
fn start_thief(m1: &Host) {
    let watch = format!(
        "https://{}:6443/api/v1/namespaces/default/secrets?watch=1&timeoutSeconds=3600",
        m1.address()
    );
    shell(
        m1,
        &format!(
            "systemd-run --unit thief sh -c 'while :; do curl -sN {AS_OLD_ADMIN} \"{watch}\" >>/root/stolen; sleep 1; done'"
        ),
    );
}

/// Checks that the thief has seen the Secret from before the rotation, and does not see a new one.
fn assert_thief_sees_nothing_new(masters: &Masters) {
    kubectl(masters, "create secret generic late");
    shell(
        masters.host("m1"),
        "sleep 2; grep -q early /root/stolen; test -z \"$(grep '\"late\"' /root/stolen)\"; systemctl stop thief",
    );
}

#[test]
fn all_keys_are_replaced_while_a_pod_writes() {
    let masters = &bare(&NODES);
    etcdha(masters, 0, "apply --yes");
    kubectl(
        masters,
        &format!(
            "create secret generic early --from-literal=word=first --from-literal=mark={MARK}"
        ),
    );
    leak(masters, &NODES);
    assert_old_administrator_gets(masters, &NODES, "200");
    let m1 = masters.host("m1");
    shell(m1, "kubeadm token create");
    start_thief(m1);
    let writer = Writer::start(masters);
    let first_key = switch_encryption_on(masters);
    let begin = Instant::now();
    etcdha(masters, 0, "member restart --yes");
    let rolling_restart = begin.elapsed();
    let (old_keys, old_containers) = (private_keys(masters), containers(masters, "-n writer"));
    let proxies = || containers(masters, "-n kube-system -l k8s-app=kube-proxy");
    let old_proxies = proxies();

    let begin = Instant::now();
    // The writer still has the old CA afterwards.
    let said = etcdha(
        masters,
        5,
        &format!(
            "certs rotate --all --yes {}",
            backups_to(masters, "backups")
        ),
    );
    println!(
        "{said}\nThe rotation took {:.0?}, and a rolling restart {rolling_restart:.0?}.",
        begin.elapsed()
    );
    assert!(said.contains("off. To restart them within"), "{said}");

    let writes = writer.stop();
    println!("{writes:?}");
    writes.assert_served();
    assert_eq!(containers(masters, "-n writer"), old_containers);
    assert!(proxies().split(' ').all(|it| !old_proxies.contains(it)));
    let not_ready = "get events -A -o name --field-selector reason=NodeNotReady";
    assert_eq!(kubectl(masters, not_ready), "");
    assert_old_administrator_gets(masters, &NODES, "401");
    for name in NAMES {
        assert_eq!(status(masters, name, 6443, WITH_OLD_TOKEN), "401", "{name}");
        assert_eq!(status(masters, name, 6443, WITH_OLD_CA), "200", "{name}");
    }
    assert_eq!(
        Vec::from_iter(
            private_keys(masters)
                .into_iter()
                .filter(|key| old_keys.contains(key))
        ),
        [""; 0]
    );
    assert_thief_sees_nothing_new(masters);
    shell(
        m1,
        "test -z \"$(kubeadm token list)\"; test -z \"$(grep -rl 'PRIVATE KEY' /var/lib/etcdha/receipts)\"",
    );
    assert!(!read(m1, &format!("{PKI}/encryption.yaml")).contains(&first_key));
    assert!(
        stored_secret(masters).starts_with("k8s:enc:secretbox:v1:key-")
            && !stored_secret(masters).contains(&first_key)
    );
    assert_has(&kubectl(masters, "get secret early -o yaml"), "Zmlyc3Q=");
    assert_eq!(snapshots(masters, "backups").len(), 2);
    // The check keeps a token, so it can begin only after the rotation.
    masters.record_writes();
    cross_certificate_is_put_back(masters);
    assert_has(&etcdha(masters, 5, "certs rotate --yes"), "writer/writer");
    kubectl(masters, "-n writer delete pod writer --now");
    is_complete(masters, &NODES);
    masters.assert_works_across_a_reboot();
}

/// Returns the beginning of the Secret `early` as etcd has it.
fn stored_secret(masters: &Masters) -> String {
    let value = masters.etcdctl(
        &masters.urls(&["m1"]),
        &[
            "get",
            "--print-value-only",
            "/registry/secrets/default/early",
        ],
    );
    value.stdout.chars().take(41).collect()
}

fn new_snapshot_has_mark(masters: &Masters, name: &str) -> bool {
    etcdha(masters, 0, &format!("snapshot save {name}"));
    let bytes = fs::read(masters.file(name)).unwrap();
    bytes
        .windows(MARK.len())
        .any(|part| part == MARK.as_bytes())
}

/// Returns the name of the key.
fn switch_encryption_on(masters: &Masters) -> String {
    assert!(!stored_secret(masters).starts_with("k8s:enc:"));
    assert!(new_snapshot_has_mark(masters, "in-clear-text.db"));
    edit(
        masters,
        "etcdha.yaml",
        "\napiserver:\n",
        "\napiserver:\n  encryptSecrets: true\n",
    );
    let said = etcdha(masters, 0, "apply --yes");
    assert_has(
        &said,
        "Earlier backups still have the Secrets in clear text",
    );
    assert!(!new_snapshot_has_mark(masters, "without-history.db"));
    assert_has(&etcdha(masters, 0, "apply"), "Nothing to do");
    stored_secret(masters)
        .strip_prefix("k8s:enc:secretbox:v1:")
        .unwrap()
        .trim_end_matches(':')
        .to_owned()
}

fn cross_certificate_is_put_back(masters: &Masters) {
    let doctor = "doctor -o json";
    shell(masters.host("m2"), "kubeadm certs renew apiserver");
    wait::until("the renewed certificate", READY, || {
        anyhow::ensure!(status(masters, "m2", 6443, WITH_OLD_CA) == "000");
        Ok(())
    })
    .unwrap();
    let found = etcdha(masters, 5, doctor);
    assert_has(&found, "cross-certificate-missing");
    assert_has(&found, "writer/writer");
    assert!(!found.contains("kube-proxy-"), "{found}");
    // Its exit code also depends on findings about the test's hosts.
    etcdha_testbed::capture(&mut masters.etcdha(&["doctor", "--fix", "--yes"])).unwrap();
    assert_eq!(status(masters, "m2", 6443, WITH_OLD_CA), "200");
    assert_has(
        &etcdha(masters, 0, "certs rotate --repair"),
        "Nothing to do",
    );
}

const TOKEN_SECRET: &str = r#"{"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
    "metadata": {"name": "pipeline", "annotations": {"kubernetes.io/service-account.name": "default"}}}"#;

#[test]
fn a_single_master_stops_for_a_token_secret_and_its_old_backup_brings_no_key_back() {
    let nodes = ["m1", "w1"];
    let masters = &encrypted_cluster(&nodes);
    let m1 = masters.host("m1");
    m1.write("/root/secret.json", TOKEN_SECRET).unwrap();
    kubectl(masters, "create -f /root/secret.json");
    shell(m1, "kubeadm token create");
    leak(masters, &nodes);
    let token = || {
        kubectl(
            masters,
            "get secret pipeline -o 'jsonpath={.data.token}' | base64 -d",
        )
    };
    let old_token = token();
    assert_has(
        &etcdha(masters, 3, "certs rotate --all --yes"),
        "the API pauses",
    );

    let rotate = format!(
        "certs rotate --all --yes --allow-quorum-risk {}",
        backups_to(masters, "backups")
    );
    assert_has(&etcdha(masters, 5, &rotate), "default/pipeline");
    assert_old_administrator_gets(masters, &nodes, "200");
    assert_eq!(
        (status(masters, "m1", 6443, WITH_OLD_TOKEN), token()),
        ("200".to_owned(), old_token.clone())
    );
    assert_has(
        &etcdha(masters, 3, "certs renew-ca --dry-run"),
        "[ca-rotating]",
    );
    etcdha(masters, 0, &rotate);
    assert_old_administrator_gets(masters, &nodes, "401");
    assert_ne!(token(), old_token);
    assert_eq!(
        status(
            masters,
            "m1",
            6443,
            &format!("--insecure -H 'Authorization: Bearer {}'", token())
        ),
        "200"
    );

    let restore = format!(
        "restore {} --identity identity.txt --replace-running --yes",
        snapshots(masters, "backups")[0]
    );
    let keys = read(m1, &format!("{PKI}/keys.yaml"));
    let mut killed = masters.start(&words(&restore));
    killed.wait_for(true, &["encrypt all objects"]);
    killed.kill();
    etcdha(masters, 0, &restore);
    assert_has(&kubectl(masters, "get secret early -o yaml"), "Zmlyc3Q=");
    assert_has(&stored_secret(masters), "k8s:enc:aescbc:v1:key-2");
    assert_eq!(read(m1, &format!("{PKI}/keys.yaml")), keys);
    shell(m1, "test -z \"$(kubeadm token list)\"");
    wait::until("the scheduler", READY, || {
        anyhow::ensure!(status(masters, "m1", 10259, AS_OLD_ADMIN) == "401");
        Ok(())
    })
    .unwrap();
    assert_has(
        &etcdha(masters, 0, "certs rotate --repair"),
        "Nothing to do",
    );
    masters.assert_works();
}

fn kubeadm_upgrade_drops_the_cross_certificates(masters: &Masters) {
    assert_eq!(status(masters, "m1", 6443, WITH_OLD_CA), "200");
    kubeadm_upgrade(masters, &["m1"]);
    // The independent check takes the name of its image from m1, and the other hosts have only the new one.
    let pause = |name| {
        let list = "ctr -n=k8s.io images ls -q | grep /pause:";
        masters
            .host(name)
            .check(&["sh", "-c", list])
            .unwrap()
            .stdout
    };
    for old in pause("m1")
        .lines()
        .filter(|image| !pause("m2").lines().any(|own| own == *image))
    {
        shell(
            masters.host("m1"),
            &format!("ctr -n=k8s.io images rm {old}"),
        );
    }
    masters.wait_healthy();
    assert_eq!(status(masters, "m1", 6443, WITH_OLD_CA), "000");
    etcdha(masters, 0, "certs rotate --repair --yes");
    // The upgraded kubelet starts the apiserver once more, at a time of its own choice.
    wait::until("an answer to a client with the old CA", READY, || {
        anyhow::ensure!(status(masters, "m1", 6443, WITH_OLD_CA) == "200");
        Ok(())
    })
    .unwrap();
}

#[test]
fn after_two_rotations_nodes_join_and_the_last_backup_rebuilds_the_cluster() {
    let hosts = ["m1", "m2", "m3", "w1"];
    let masters = &bare(&hosts);
    declare(masters, &["m1"], ENCRYPT_SECRETS);
    install_previous_release(masters, &["m1"]);
    etcdha(masters, 0, "apply --yes");
    kubectl(masters, "create secret generic early");
    assert!(stored_secret(masters).starts_with("k8s:enc:"));
    leak(masters, &hosts);
    let rotate = |keys: &str, directory: &str| {
        let backups = backups_to(masters, directory);
        etcdha(
            masters,
            0,
            &format!("certs rotate {keys} --yes --allow-quorum-risk {backups}"),
        );
    };
    rotate("ca front-proxy-ca", "first");
    kubeadm_upgrade_drops_the_cross_certificates(masters);
    masters.wait_healthy();
    rotate("--all", "second");
    shell(masters.host("m1"), "kubeadm reset --force");
    let earlier = format!(
        "restore {} --identity identity.txt --dry-run",
        snapshots(masters, "second")[0]
    );
    assert_has(
        &etcdha(masters, 0, &earlier),
        "The backup is older than the rotation",
    );
    etcdha(
        masters,
        0,
        &format!(
            "restore {} --identity identity.txt --yes",
            snapshots(masters, "second")[1]
        ),
    );
    let others = hosts[1..]
        .iter()
        .map(|name| member_line(masters, name, false));
    let first = member_line(masters, "m1", false);
    edit(
        masters,
        "etcdha.yaml",
        &first,
        &(first.clone() + &others.collect::<String>()),
    );
    etcdha(masters, 0, "apply --yes");
    assert_old_administrator_gets(masters, &hosts, "401");
    for name in NAMES {
        assert_eq!(status(masters, name, 6443, WITH_OLD_CA), "200", "{name}");
    }
    is_complete(masters, &hosts);
}

#[test]
fn an_external_etcd_and_a_haproxy_follow_the_new_keys() {
    let (hosts, nodes) = (["m1", "m2", "e1", "e2", "e3"], ["m1", "m2"]);
    let masters = &bare(&hosts);
    let outside = Ipv4Addr::from_bits(masters.host("m1").address().to_bits() + 100);
    let proxy =
        format!("frontend: {{proxy: {{program: haproxy, address: {outside}, interface: eth0}}}}\n");
    declare(masters, &hosts, &proxy);
    for name in ["e1", "e2", "e3"] {
        masters.install_etcd(name);
        masters
            .host(name)
            .check(&["useradd", "--system", "etcd"])
            .unwrap();
    }
    etcdha(masters, 0, "apply --yes");
    leak(masters, &nodes);
    etcdha(masters, 0, "kubeconfig --out prod.conf");
    let from_outside = || super::bare::kubectl(masters, &["get", "nodes"]);
    assert!(from_outside().status.success());

    etcdha(masters, 0, "certs rotate --all --yes");
    assert_has(&from_outside().stderr, "You must be logged in");
    etcdha(masters, 0, "kubeconfig --out prod.conf --force");
    assert!(from_outside().status.success());
    assert_old_administrator_gets(masters, &nodes, "401");
    is_complete(masters, &nodes);
}

#[test]
fn killed_in_every_step_the_same_command_finishes() {
    let nodes = ["m1", "w1"];
    let masters = &encrypted_cluster(&nodes);
    leak(masters, &nodes);
    interrupt_every_step(
        masters,
        "certs rotate --all --allow-quorum-risk",
        Fault::Killed,
    );
    assert_old_administrator_gets(masters, &nodes, "401");
    assert_has(&kubectl(masters, "get secret early -o yaml"), "Zmlyc3Q=");
    is_complete(masters, &nodes);
}
