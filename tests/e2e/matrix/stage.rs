//! Five hosts with sshd, clients that keep books, and a fault as each step of a command begins.
//!
//! Invariant: one fault at a time. Writes must go on while it lasts, and the next comes when every voter works again.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use etcdha_testbed::kubernetes::{ETCD, Kubernetes};
use etcdha_testbed::{
    Bed, BedConfig, Binaries, Host, HostConfig, KubeletConfig, Registers, Watcher, Writer,
    WriterConfig, wait,
};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::member_add::run::{Mark, Run};
use crate::struck::Cut;
use crate::support::{PATIENCE, PROGRAM};

/// What befalls a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// etcdha is killed.
    Killed,
    /// Its connections are reset.
    Cut,
    /// The host that the step is about loses its power.
    MemberKilled,
    /// Another member's does, the leader's if possible.
    OtherKilled,
    /// The disk of the host that the step is about is full.
    DiskFull,
}

const FAULTS: [Fault; 5] = [
    Fault::Killed,
    Fault::Cut,
    Fault::MemberKilled,
    Fault::OtherKilled,
    Fault::DiskFull,
];

/// So long a fault lasts at least.
const LASTS: Duration = Duration::from_millis(500);

/// The host that can run an apiserver.
pub(super) const MASTER: &str = "m5";

/// The turn that `scripts/matrix` asks for.
pub(super) fn turn() -> Option<usize> {
    let turn = std::env::var("ETCDHA_MATRIX_TURN").ok()?;
    Some(turn.parse().unwrap())
}

impl Fault {
    /// A step's fault depends on its letters and on `ETCDHA_MATRIX_TURN`: the turns 0 to 4 give every step every fault.
    fn of(line: &str, step: &str) -> Fault {
        let turn = turn().unwrap_or(0);
        // Ids differ from run to run. They stand in brackets, or end the name of the old data.
        let step = step.split("before-").next().unwrap();
        let letters = line
            .bytes()
            .chain(step.bytes().take_while(|letter| *letter != b'('));
        let sum: usize = letters
            .filter(u8::is_ascii_lowercase)
            .map(usize::from)
            .sum();
        FAULTS[(sum + turn) % FAULTS.len()]
    }
}

pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) writer: Writer,
    registers: Registers,
    watcher: Watcher,
    /// Members that the scene itself has broken, by their ids.
    pub(super) broken: Vec<Value>,
    pub(super) has_quorum: bool,
}

impl Stage {
    /// The first `members` hosts vote.
    pub(super) async fn new(members: usize) -> Stage {
        let hosts = ["m1", "m2", "m3", "m4", "m5"].map(|name| {
            let host = HostConfig::named(name).root_disk(900 << 20);
            host.private("/etc/sysctl.d").private("/etc/modules-load.d")
        });
        let bed = Bed::new(
            hosts
                .into_iter()
                .fold(BedConfig::new(PROGRAM), BedConfig::host),
        );
        let cluster = Cluster::without_kubelet_on(bed.unwrap(), ETCD, &[MASTER])
            .await
            .by_ssh();
        let programs = KubeletConfig::new()
            .program("etcd", &Binaries::find().etcd(ETCD).unwrap())
            .program(
                "kube-apiserver",
                &Kubernetes::find().program("kube-apiserver").unwrap(),
            );
        cluster.host(MASTER).start_kubelet(programs).unwrap();
        cluster.run_expecting(0, &["cluster", "grow", &format!("--to={members}"), "--yes"]);
        let mut config = WriterConfig::new(cluster.all_endpoints(), Some(cluster.tls.clone()));
        config.rate = 10;
        let registers = Registers::start(cluster.all_endpoints(), cluster.tls.clone());
        Stage {
            registers: registers.await.unwrap(),
            watcher: Watcher::start(config.clone()),
            writer: Writer::start(config).await.unwrap(),
            cluster,
            broken: Vec::new(),
            has_quorum: true,
        }
    }

    /// Waits until all voters work that are meant to, and returns their names, the leader's first.
    pub(super) fn working(&self) -> Vec<String> {
        if !self.has_quorum {
            return ["m1", "m2"].map(str::to_owned).to_vec();
        }
        wait::until("every voter to work", PATIENCE, || {
            let list = self
                .cluster
                .run(&["member", "list", "-o", "json", "-c", "by-mounts.yaml"]);
            let list: Value = serde_json::from_str(&list.stdout)?;
            let mut voters = list["members"].as_array().unwrap().clone();
            voters.retain(|it| it["role"] != "learner" && !self.broken.contains(&it["id"]));
            if voters.iter().any(|it| it["healthy"] != true) {
                thread::sleep(LASTS);
                anyhow::bail!("{list}");
            }
            voters.sort_by_key(|it| it["role"] != "leader");
            Ok(voters
                .iter()
                .map(|it| it["name"].as_str().unwrap().to_owned())
                .collect())
        })
        .unwrap()
    }

    /// Strikes each step of a command about the host `subject` once, and runs it until it ends well. `steps` are words of steps that
    /// it must have had.
    pub(super) fn strike(&self, line: &str, subject: &str, steps: &[&str]) {
        let words: Vec<_> = line.split(' ').chain(["--yes"]).collect();
        let (mut struck, mut last) = (BTreeSet::new(), Instant::now());
        loop {
            let before = struck.len();
            let ended = self.attempt(&words, subject, &mut struck);
            if struck.len() > before {
                last = Instant::now();
            }
            match ended {
                Some(0) => break,
                None | Some(1 | 3 | 4) if last.elapsed() < PATIENCE => {}
                code => panic!("{line} is not finished: {code:?}"),
            }
        }
        for words in steps {
            assert!(
                struck.iter().any(|step| step.contains(words)),
                "{words}: {struck:#?}"
            );
        }
    }

    /// One run. Returns its exit code; none where it was killed.
    #[expect(
        clippy::print_stdout,
        reason = "the test runner shows it where a test fails"
    )]
    fn attempt(&self, words: &[&str], subject: &str, struck: &mut BTreeSet<String>) -> Option<i32> {
        let (mut working, begin) = (self.working(), Instant::now());
        let mut run = Run::of(self.cluster.etcdha(words), PATIENCE);
        let line = words[..3].join(" ");
        while let Some(mark) = run.next() {
            let Mark::Started(step) = mark else { continue };
            if !struck.insert(step.clone()) {
                continue;
            }
            let fault = Fault::of(&line, &step);
            println!("cell: {line} | {step} | {fault:?}");
            let hosts = self.cluster.bed.hosts().iter().map(Host::name);
            let mut named = hosts.filter(|name| step.ends_with(name) && !step.contains("learner"));
            let at_work = named.next().unwrap_or(subject);
            let victim = match fault {
                Fault::Killed => {
                    run.kill();
                    return None;
                }
                Fault::OtherKilled => working.iter().find(|name| *name != at_work).unwrap(),
                _ => at_work,
            };
            let host = self.cluster.host(victim);
            let cut = run.held(|| self.begin(fault, host));
            let ended = thread::scope(|scope| {
                scope.spawn(|| self.end(fault, host, cut));
                run.next()
            });
            if ended.is_some() {
                working = self.working();
            }
        }
        let (status, said) = run.end();
        println!("{:.1?}, {status}\n{said}\n", begin.elapsed());
        Some(status.code().unwrap_or(-1))
    }

    fn begin(&self, fault: Fault, host: &Host) -> Option<Cut> {
        match fault {
            Fault::Cut => return Some(Cut::new(&self.cluster)),
            Fault::DiskFull => host.fill_disk().unwrap(),
            _ => host.kill_all(),
        }
        None
    }

    fn end(&self, fault: Fault, host: &Host, cut: Option<Cut>) {
        thread::sleep(LASTS);
        let goal = self.writer.acked() + 2;
        let goes_on = || !self.has_quorum || self.writer.acked() >= goal;
        wait::until_true("writes while the fault lasts", PATIENCE, goes_on).unwrap();
        match fault {
            Fault::Cut => drop(cut),
            Fault::DiskFull => host.free_disk().unwrap(),
            _ => host.start().unwrap(),
        }
    }

    /// These vote and nobody else is listed. Each has every acknowledged write, the watch told of all, and no read went back.
    pub(super) async fn prove(&self, names: &[&str]) {
        self.working();
        let roles: Vec<_> = names.iter().map(|name| format!("{name}:voter")).collect();
        assert_eq!(self.cluster.roles(), roles);
        let writes = self.writer.report().acked;
        self.cluster.prove(names, &writes).await;
        self.watcher.prove(&writes, PATIENCE).await.unwrap();
        let seen = self.registers.report();
        assert!(seen.reads > 0 && seen.went_back.is_empty(), "{seen:?}");
    }
}
