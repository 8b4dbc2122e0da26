//! Compares `lint` with the real etcd: etcd exits on exactly the flags that lint says it
//! exits on.

#![expect(
    clippy::disallowed_methods,
    reason = "the ban on running programs is for etcdha itself"
)]

use std::fmt::Write as _;
use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use etcdha_manifest::lint::Rule;
use etcdha_testbed::{Binaries, EtcdRelease};

use crate::harness::Sandbox;

/// etcd logs this once it has started, after validating every flag.
const STARTED: &str = "ready to serve client requests";
/// A loopback address that no other test uses.
const HOST: &str = "127.83.1.1";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns true if etcd exits on startup with these flags. The kernel assigns the ports.
fn exits(sandbox: &Sandbox, release: EtcdRelease, flags: &[String]) -> bool {
    let log = sandbox.path().join("log");
    let data = tempfile::tempdir_in(sandbox.path()).unwrap();
    let mut etcd = Command::new(Binaries::find().debian_etcd(release).unwrap())
        .args(flags)
        .arg(format!("--data-dir={}", data.path().join("data").display()))
        .env_clear()
        .stdout(Stdio::null())
        .stderr(File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let begun = Instant::now();
    let exits = loop {
        if etcd.try_wait().unwrap().is_some() {
            break true;
        }
        if fs::read_to_string(&log).unwrap().contains(STARTED) {
            break false;
        }
        assert!(
            begun.elapsed() < TIMEOUT,
            "{flags:?} neither serves nor exits"
        );
        std::thread::sleep(Duration::from_millis(50));
    };
    let _ = etcd.kill();
    etcd.wait().unwrap();
    exits
}

/// Whether lint says that etcd exits.
fn lint_expects_an_exit(sandbox: &Sandbox, flags: &[String]) -> bool {
    let mut pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  - name: etcd\n    \
                   image: a/etcd:3.5.16\n    command:\n    - etcd\n"
        .to_owned();
    for flag in flags {
        writeln!(pod, "    - {flag:?}").unwrap();
    }
    sandbox.file("etcd.yaml", &pod);
    let run = sandbox.run("lint etcd.yaml --no-host-files -o json");
    let document: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    let found = document["manifests"]["findings"].as_array().unwrap();
    let is_exit = |id: &str| {
        Rule::ALL
            .iter()
            .any(|rule| rule.id() == id && rule.why().contains("exits"))
    };
    // Ignore other findings: the test supplies its own data directory.
    found
        .iter()
        .any(|found| is_exit(found["rule"].as_str().unwrap()))
}

#[test]
fn lint_and_etcd_agree_on_what_starts() {
    let listeners = [(); 2].map(|()| std::net::TcpListener::bind((HOST, 0)).unwrap());
    let [client, peer] = listeners.map(|listener| listener.local_addr().unwrap().port());
    let listen = format!("--listen-client-urls=http://{HOST}:{client}");
    let advertise = format!("--advertise-client-urls=http://{HOST}:{client}");
    let peers = format!("--listen-peer-urls=http://{HOST}:{peer}");
    let advertised = format!("--initial-advertise-peer-urls=http://{HOST}:{peer}");
    let own = format!("m1=http://{HOST}:{peer}");
    let name = "--name=m1".to_owned();
    let usual = [&listen, &advertise, &peers, &advertised];
    let with = |more: &[String]| usual.into_iter().chain(more).cloned().collect::<Vec<_>>();
    let sandbox = Sandbox::new();
    for (flags, starts) in [
        (with(std::slice::from_ref(&name)), true),
        (with(&[]), false),
        (vec![listen.clone(), advertise.clone(), peers.clone()], true),
        (
            vec![
                listen.clone(),
                peers.clone(),
                advertised.clone(),
                name.clone(),
            ],
            false,
        ),
        (
            with(&[name.clone(), format!("--initial-cluster={own}")]),
            true,
        ),
        (
            with(&[
                name.clone(),
                "--initial-cluster=m2=http://127.0.0.2:1".into(),
            ]),
            false,
        ),
        (
            with(&[
                name.clone(),
                format!("--initial-cluster={own},m2=http://{HOST}:{peer}"),
            ]),
            false,
        ),
        (
            with(&[name.clone(), "--initial-cluster-state=existing".into()]),
            false,
        ),
        (
            with(&[
                name.clone(),
                "--quota-backend-bytes=-1".into(),
                "--snapshot-count=10_000".into(),
            ]),
            true,
        ),
        (
            with(&[name.clone(), "--heartbeat-interval=100ms".into()]),
            false,
        ),
        (
            with(&[
                name.clone(),
                format!("--listen-metrics-urls=http://{HOST}:{client}"),
            ]),
            false,
        ),
        (
            with(&[name.clone(), "--logger=zap".into(), "true".into()]),
            false,
        ),
    ] {
        for release in EtcdRelease::ALL {
            assert_eq!(
                exits(&sandbox, release, &flags),
                !starts,
                "{release:?} {flags:?}"
            );
        }
        assert_eq!(lint_expects_an_exit(&sandbox, &flags), !starts, "{flags:?}");
    }
}
