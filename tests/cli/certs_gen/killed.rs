//! `certs gen` killed at any moment leaves no certificate without its key and no mismatched pair,
//! and the next run completes.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use x509_parser::prelude::{FromDer, X509Certificate};

use super::leaves::leaves;
use crate::harness::{Run, Sandbox, expect};
use crate::openssl::openssl_ok;

const NODES: usize = 75;
const KILLS: usize = 32;
/// The most runs that may end before they are killed. Each refines the estimated duration.
const MISSES: usize = 200;

fn args(dir: &str) -> Vec<String> {
    let mut args: Vec<String> = ["certs", "gen", "--pki-dir", dir].map(str::to_owned).into();
    for number in 1..=NODES {
        args.push(format!("--member=m{number}=10.0.1.{number}"));
    }
    args
}

fn run(sandbox: &Sandbox, dir: &str) -> Run {
    let args = args(dir);
    sandbox.run_args(&args.iter().map(String::as_str).collect::<Vec<_>>())
}

fn start(sandbox: &Sandbox, dir: &str) -> Child {
    let args = args(dir);
    sandbox.start(&args.iter().map(String::as_str).collect::<Vec<_>>())
}

/// When a run is killed.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// After this share of the time an undisturbed run takes.
    Share(f64),
    /// As soon as this node's last certificate appears. The pairs all appear together at the end,
    /// which a timer would rarely hit.
    Seen(usize),
}

impl Moment {
    /// Spreads the kills evenly over the run, in a scattered order.
    fn of(kill: usize) -> Self {
        const GOLDEN: f64 = 0.618_033_988_749_895;
        let share = (kill as f64 * GOLDEN).fract();
        match kill % 2 {
            0 => Self::Share(share),
            _ => Self::Seen(1 + (share * NODES as f64) as usize),
        }
    }

    /// Waits for this moment. Returns false if the run ended first.
    fn wait_for(self, child: &mut Child, dir: &Path, full_duration: Duration) -> bool {
        let started = Instant::now();
        while child.try_wait().unwrap().is_none() {
            let is_now = match self {
                Self::Share(share) => started.elapsed() >= full_duration.mul_f64(share),
                Self::Seen(node) => dir
                    .join(format!("nodes/m{node}/apiserver-etcd-client.crt"))
                    .exists(),
            };
            if is_now {
                return true;
            }
            thread::sleep(Duration::from_micros(200));
        }
        false
    }
}

/// Asserts that every certificate below `dir` is complete and matches its key, and that every other
/// file is complete or starts with a dot. Returns the number of pairs.
fn assert_valid_pairs(sandbox: &Sandbox, dir: &str, when: &str) -> usize {
    let root = sandbox.path().join(dir);
    let mut pairs = 0;
    for file in sandbox.files_below(dir) {
        let path = root.join(&file);
        let name = path.file_name().unwrap().to_str().unwrap();
        if file.ends_with(".key") || name.contains(".key.") {
            let mode = sandbox.mode(&format!("{dir}/{file}"));
            assert_eq!(mode, 0o600, "{file} {when}");
        }
        if name.starts_with('.') {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        if file.ends_with(".key") {
            assert!(rcgen::KeyPair::from_pem(&text).is_ok(), "{file} {when}");
            continue;
        }
        let (_, pem) = x509_parser::pem::parse_x509_pem(text.as_bytes())
            .unwrap_or_else(|error| panic!("{file} {when}: {error}"));
        let (_, cert) = X509Certificate::from_der(&pem.contents).unwrap();
        if file.starts_with("nodes/") && file.ends_with("/ca.crt") {
            continue;
        }
        let key = fs::read_to_string(path.with_extension("key"))
            .unwrap_or_else(|error| panic!("{file} without its key {when}: {error}"));
        let key = rcgen::KeyPair::from_pem(&key).unwrap();
        assert_eq!(
            rcgen::PublicKeyData::subject_public_key_info(&key),
            cert.public_key().raw,
            "{file} {when}"
        );
        pairs += 1;
    }
    pairs
}

/// The next run completes: every pair is there, nothing is left over, openssl verifies all.
fn completes(sandbox: &Sandbox, dir: &str, when: &str) {
    let ca = fs::read(sandbox.path().join(dir).join("etcd/ca.crt"));
    expect(0, run(sandbox, dir));
    assert_eq!(
        assert_valid_pairs(sandbox, dir, when),
        1 + 4 * NODES,
        "{when}"
    );
    let files = sandbox.files_below(dir);
    assert_eq!(files.len(), 2 + 9 * NODES, "{when}");
    if let Ok(ca) = ca {
        let now = fs::read(sandbox.path().join(dir).join("etcd/ca.crt")).unwrap();
        assert_eq!(now, ca, "the CA was made again {when}");
    }
    let all = (1..=NODES).flat_map(|node| {
        let leaves = leaves("kubeadm", 1).into_iter();
        leaves.map(move |leaf| format!("{dir}/nodes/m{node}/{}", leaf.cert))
    });
    let all: Vec<String> = all.collect();
    let ca = format!("-x509_strict -purpose sslclient -CAfile {dir}/etcd/ca.crt");
    openssl_ok(sandbox, &format!("verify {ca} {}", all.join(" ")));
}

/// Starts a run and kills it. Returns false if it ended first.
fn kill(sandbox: &Sandbox, dir: &str, moment: Moment, full_duration: Duration) -> bool {
    let mut child = start(sandbox, dir);
    let is_met = moment.wait_for(&mut child, &sandbox.path().join(dir), full_duration);
    let _ = child.kill();
    let is_killed = child.wait().unwrap().signal() == Some(9);
    is_met && is_killed
}

#[test]
fn a_kill_at_any_moment_leaves_whole_pairs_and_the_next_run_completes() {
    let sandbox = Sandbox::with_state();
    let started = Instant::now();
    expect(0, run(&sandbox, "undisturbed"));
    let mut full_duration = started.elapsed();
    let (mut kills, mut misses) = (0, 0);
    while kills < KILLS {
        let moment = Moment::of(kills + misses);
        let dir = format!("run{kills}.{misses}");
        let started = Instant::now();
        if !kill(&sandbox, &dir, moment, full_duration) {
            misses += 1;
            assert!(misses < MISSES, "runs end before they are killed");
            full_duration = full_duration.min(started.elapsed());
            continue;
        }
        kills += 1;
        let mut when = format!("after kill {kills}, {moment:?} of {full_duration:?}");
        assert_valid_pairs(&sandbox, &dir, &when);
        // Every third time, also kill the run that continues from what the first one left.
        if kills.is_multiple_of(3) {
            let again = Moment::of(kills * 7);
            kill(&sandbox, &dir, again, full_duration);
            when = format!("{when} and again {again:?}");
            assert_valid_pairs(&sandbox, &dir, &when);
        }
        if kills.is_multiple_of(4) {
            completes(&sandbox, &dir, &when);
        }
        fs::remove_dir_all(sandbox.path().join(&dir)).ok();
    }
    let again = expect(0, run(&sandbox, "undisturbed"));
    let kept = format!("{} kept.", 4 * NODES);
    assert!(again.stdout.contains(&kept), "{}", again.stdout);
}
