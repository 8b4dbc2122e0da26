//! Cleanup of what a killed run leaves behind.

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use etcdha_testbed::{capture, run, sweep, wait};

use crate::support::{PROGRAM, TIMEOUT, bed};

/// Another process that creates a bed with host m1 and prints where it is.
struct Other {
    child: Child,
    init: i32,
    // The next bed may take the same slot and thus the same names; markers tell them apart.
    netns: String,
    mark: PathBuf,
    // Kept open while the process runs, or it would die of a broken pipe.
    _output: Lines<BufReader<ChildStdout>>,
}

impl Other {
    fn start() -> Other {
        let mut child = PROGRAM
            .command(["up", "m1"])
            .unwrap()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let line = lines
            .by_ref()
            .map(Result::unwrap)
            // The line starts with output of the test harness.
            .find(|line| line.contains("host m1 "))
            .unwrap();
        let field = |name: &str| {
            let mut fields = line.split(' ');
            fields.find_map(|field| field.strip_prefix(name)).unwrap()
        };
        let netns = format!("eha{}-h-m1", field("slot="));
        run(Command::new("ip").args(["-n", &netns, "link", "add", "mark", "type", "bridge"]))
            .unwrap();
        let mark = PathBuf::from(field("root=")).join("mark");
        fs::write(&mark, "").unwrap();
        Other {
            init: field("init=").parse().unwrap(),
            netns,
            mark,
            child,
            _output: lines,
        }
    }

    /// Returns whether its namespaces and its files are still there.
    fn left_something(&self) -> bool {
        let link = capture(Command::new("ip").args(["-n", &self.netns, "link", "show", "mark"]));
        self.mark.exists() || link.unwrap().status.success()
    }

    fn is_alive(&self) -> bool {
        PathBuf::from(format!("/proc/{}", self.init)).exists()
    }
}

#[test]
fn a_killed_run_takes_its_processes_along_and_the_next_one_sweeps_the_rest() {
    let mut victim = Other::start();
    let mut survivor = Other::start();
    // This process is not a child of the host's first process, so it survives.
    let mut stray = Command::new("ip")
        .args(["netns", "exec", &victim.netns, "sleep", "1000"])
        .spawn()
        .unwrap();
    let name = || fs::read_to_string(format!("/proc/{}/comm", stray.id())).unwrap();
    wait::until_true("it to be in there", TIMEOUT, || name() == "sleep\n").unwrap();
    victim.child.kill().unwrap();
    victim.child.wait().unwrap();
    wait::until_true("the host's processes to die", TIMEOUT, || {
        !victim.is_alive()
    })
    .unwrap();

    // Every new bed sweeps, so a concurrent test's bed may do it first.
    let bed = bed(["m1"]);
    wait::until_true("the leftovers to be swept", TIMEOUT, || {
        sweep().unwrap();
        !victim.left_something()
    })
    .unwrap();
    assert!(!stray.wait().unwrap().success());
    assert!(survivor.is_alive() && survivor.left_something());
    assert!(bed.host("m1").run(&["true"]).unwrap().status.success());

    // Closing its stdin makes the survivor exit normally.
    drop(survivor.child.stdin.take());
    assert!(survivor.child.wait().unwrap().success());
    assert!(!survivor.is_alive() && !survivor.left_something());
}
