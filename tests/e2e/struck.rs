//! The laptop loses its hosts, a host stands still, or it restarts, as any step begins. The run goes on or ends by itself, and the
//! same command, run again, finishes the job.

use std::collections::BTreeSet;
use std::process::Command;
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use etcdha_testbed::{EtcdRelease, Host, require_tool, run};

use crate::cluster::Cluster;
use crate::member_add::run::{Mark, Run};
use crate::support::PATIENCE;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

const TIMEOUT: &str = "--ssh-timeout=2s";

/// Long enough for both ends to give each other up.
const SILENCE: Duration = Duration::from_millis(3600);

/// What befalls a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// Every connection by ssh is reset, and none can be made for a while.
    Cut,
    /// Every process of the step's host stands still for a while.
    Frozen,
    /// The step's host loses its power and starts again.
    Restarted,
}

/// A firewall between the operator and the hosts, as long as it lives.
pub(crate) struct Cut(String);

impl Cut {
    pub(crate) fn new(cluster: &Cluster) -> Cut {
        let hosts = cluster.bed.hosts().iter();
        let hosts: Vec<_> = hosts.map(|host| host.address().to_string()).collect();
        let name = format!("cut-{}", hosts[0].replace('.', "-"));
        let rule = format!(
            "table inet {name} {{ chain out {{ type filter hook output priority 0; \
             ip daddr {{ {} }} tcp dport 22 reject with tcp reset; }}; }}",
            hosts.join(", ")
        );
        run(Command::new("nft").arg(rule)).unwrap();
        Cut(name)
    }
}

impl Drop for Cut {
    fn drop(&mut self) {
        let table = format!("delete table inet {}", self.0);
        let _ = run(Command::new("nft").arg(table));
    }
}

impl Fault {
    /// Has begun when it returns, and is over when the thread has ended.
    fn strike<'s>(
        self,
        cluster: &'s Cluster,
        step: &str,
        scope: &'s Scope<'s, '_>,
    ) -> ScopedJoinHandle<'s, ()> {
        let host = host_of(cluster, step);
        match self {
            Fault::Cut => {
                let cut = Cut::new(cluster);
                scope.spawn(|| {
                    thread::sleep(SILENCE / 3);
                    drop(cut);
                })
            }
            Fault::Frozen => {
                host.freeze().unwrap();
                scope.spawn(|| {
                    thread::sleep(SILENCE);
                    host.thaw().unwrap();
                })
            }
            Fault::Restarted => {
                host.kill_all();
                scope.spawn(|| host.start().unwrap())
            }
        }
    }
}

/// The host that a step's line names last; the last one of all where it names none.
fn host_of<'c>(cluster: &'c Cluster, step: &str) -> &'c Host {
    let hosts = cluster.bed.hosts();
    let named = hosts.iter().find(|host| step.ends_with(host.name()));
    named.or(hosts.last()).unwrap()
}

/// Strikes a command as each step begins, and runs it again until it ends well. Returns the steps.
#[expect(
    clippy::print_stdout,
    reason = "the test runner shows it where a test fails"
)]
fn struck_at_every_step(cluster: &Cluster, line: &str, fault: Fault) -> BTreeSet<String> {
    let words: Vec<_> = line.split(' ').chain([TIMEOUT, "--yes"]).collect();
    let (mut struck, mut last) = (BTreeSet::new(), Instant::now());
    loop {
        let (mut run, begin) = (Run::of(cluster.etcdha(&words), PATIENCE), Instant::now());
        thread::scope(|scope| {
            let mut lasting: Option<ScopedJoinHandle<'_, ()>> = None;
            while let Some(mark) = run.next() {
                if let Mark::Started(step) = mark
                    && struck.insert(step.clone())
                {
                    if let Some(fault) = lasting.take() {
                        fault.join().unwrap();
                    }
                    lasting = Some(fault.strike(cluster, &step, scope));
                    last = Instant::now();
                }
            }
        });
        let (status, said) = run.end();
        println!("{:.1?}, {status}\n{said}\n", begin.elapsed());
        match status.code() {
            Some(0) => return struck,
            // While a member comes back, a run is rightly refused.
            Some(1 | 3 | 4) if last.elapsed() < PATIENCE => {
                thread::sleep(Duration::from_millis(300));
            }
            _ => panic!("{fault:?}: {line} is not finished\n{said}"),
        }
    }
}

/// Each of these words was in a step that was struck.
fn all_among(struck: &BTreeSet<String>, words: &[&str]) {
    for word in words {
        assert!(
            struck.iter().any(|step| step.contains(word)),
            "{word}: {struck:#?}"
        );
    }
}

async fn everything_is_made_good(fault: Fault) {
    require_tool("nft", "nftables").unwrap();
    let cluster = Cluster::single(EtcdRelease::V3_5).await.by_ssh();
    let mut writes = cluster.load(200).await;
    cluster.run_expecting(0, &["member", "add", "m2", "--allow-two", "--yes"]);
    let writer = cluster.writer().await;
    let struck = struck_at_every_step(&cluster, "member add m3 --wait=30s", fault);
    all_among(
        &struck,
        &["CA certificate", "add learner", "etcd.yaml", "promote"],
    );
    writer.wait_for(20, PATIENCE).await.unwrap();
    writes.extend(writer.stop().acked);
    cluster.settled();
    cluster.prove(&NAMES, &writes).await;
    assert_eq!(cluster.roles(), ["m1:voter", "m2:voter", "m3:voter"]);

    cluster.run_expecting(0, &["snapshot", "save", "etcd.db"]);
    let before = cluster.ids();
    let restore = "snapshot restore --cluster etcd.db --replace-living --wait=30s";
    let struck = struck_at_every_step(&cluster, restore, fault);
    assert!(struck.len() >= 14, "{struck:#?}");
    cluster.settled();
    assert_ne!(cluster.ids(), before, "it is the restored cluster");
    for name in NAMES {
        cluster.has_all(name, &writes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_cut_as_any_step_begins_are_made_good() {
    everything_is_made_good(Fault::Cut).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_frozen_as_any_step_begins_are_made_good() {
    everything_is_made_good(Fault::Frozen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_restarted_as_any_step_begins_are_made_good() {
    everything_is_made_good(Fault::Restarted).await;
}
