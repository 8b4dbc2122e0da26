//! The demo runs to completion, and cleans up first when it is terminated.
//!
//! On Kubernetes it is also the acceptance test: a single master becomes three, and the API
//! survives the loss of each.

use std::io::{BufRead, BufReader, Lines};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use etcdha_testbed::capture;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::{PROGRAM, binary};

const ON_3_5: &str = "--release=3.5";
const ON_KUBERNETES: &str = "--kubernetes";

fn demo(on: &str) -> Command {
    let etcdha = binary();
    let arguments = ["demo", on, "--verbose", "--etcdha", etcdha];
    PROGRAM.command(arguments).unwrap()
}

#[test]
fn it_shows_each_command_and_its_result_on_few_lines() {
    let mut demo = PROGRAM.command(["demo", "--etcdha", binary()]).unwrap();
    let output = capture(&mut demo).unwrap();
    let text = output.stdout;
    assert!(output.status.success(), "{text}{}", output.stderr);
    assert!(text.lines().count() <= 90, "{text}");
    let growth = "$ etcdha member add m2 m3 --no-restart --yes\n  Cluster prod: 3 voting members";
    assert!(text.contains(growth), "{text}");
    assert!(number(&text, "writes acknowledged") > 10_000, "{text}");
}

/// Runs the demo to completion, checks its output and formatting, and returns the output.
fn run_demo(on: &str, expected: &[&str]) -> String {
    let output = capture(&mut demo(on)).unwrap();
    let text = output.stdout;
    assert!(output.status.success(), "{text}{}", output.stderr);
    for part in expected {
        assert!(text.contains(part), "{part} is missing:\n{text}");
    }
    // Lines with a path or a URL may be longer.
    let mut words = text.lines().filter(|line| !line.contains('/'));
    let wide = words.find(|line| line.chars().count() > 100);
    assert_eq!(wide, None, "100 columns are enough");
    assert!(!text.contains('\x1b'), "no colours but on a terminal");
    text
}

/// The number in the row of the demo's last table that starts with `row`.
fn number(table: &str, row: &str) -> usize {
    let line = table.lines().find(|line| line.starts_with(row));
    let line = line.unwrap_or_else(|| panic!("no row {row}:\n{table}"));
    let number = line[row.len()..].trim().replace(',', "");
    number.parse().unwrap()
}

#[test]
fn it_plays_to_its_end() {
    let text = run_demo(
        ON_3_5,
        &[
            "10,000 keys are written",
            "no file of any host was made",
            "while it grew, none refused",
            "100 more writes without m1",
            "m1 has caught up",
            "Recovery took ",
            "writes up to the snapshot are on all three again",
            "160 new clients while m2's apiserver was killed",
            "2 of 3 ready",
        ],
    );
    let (_, table) = text.split_once("  Proven\n").unwrap();
    let (table, restored) = table.split_once("  All three lose").unwrap();
    let acknowledged = number(table, "writes acknowledged");
    assert!(acknowledged > 10_000, "{table}");
    assert_eq!(number(table, "of these on m1, m2 and m3"), acknowledged);
    assert!(table.contains("longest write gap, growing"), "{table}");
    let mut lines = restored.lines();
    let recovery = lines.find(|line| line.starts_with("Recovery took "));
    println!("{}", recovery.unwrap());
}

#[test]
fn on_kubernetes_a_single_master_becomes_three_and_the_api_outlives_each_of_them() {
    let text = run_demo(
        ON_KUBERNETES,
        &[
            "May any one master die?  yes",
            "no request failed",
            "objects written without m1",
            "objects written without m2",
            "objects written without m3",
            "w4 has joined",
        ],
    );
    let (_, table) = text.split_once("  Proven\n").unwrap();
    let acknowledged = number(table, "writes acknowledged");
    // 50 objects were written while each master was down.
    assert!(acknowledged > 150, "{table}");
    for row in ["of these on m1, m2 and m3", "of these told by the watch"] {
        assert_eq!(number(table, row), acknowledged);
    }
    assert!(number(table, "times the watch went on") > 0, "{table}");
    assert_eq!(number(table, "objects from before, on each"), 13);
    for what in ["apply", "m1 killed", "m2 killed", "m3 killed"] {
        assert!(table.contains(&format!("longest write gap, {what}")));
    }
    // The last output comes from a surviving apiserver.
    let (_, last) = table.split_once("$ kubectl").unwrap();
    for object in ["boat.example.com/sloop", "secret/furniture-4"] {
        assert!(last.contains(object), "{last}");
    }
    // Shows the write gaps.
    println!("{table}");
}

/// Starts a demo and waits until it has hosts. Returns the process, its output, and the hosts'
/// directory.
fn start_demo() -> (Child, Lines<BufReader<ChildStdout>>, PathBuf) {
    let mut child = demo(ON_3_5)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let hosts = lines.find_map(|line| line.ok().filter(|line| line.starts_with("Three hosts: ")));
    let hosts = hosts.unwrap();
    let (_, rest) = hosts.split_once("198.18.").unwrap();
    let (slot, _) = rest.split_once('.').unwrap();
    let dir = PathBuf::from("/var/tmp/etcdha-testbed").join(slot);
    (child, lines, dir)
}

#[test]
fn a_terminated_demo_removes_its_hosts() {
    let line = "m1 has kubeadm's certificates";
    let (child, mut lines, dir) = start_demo();
    let mark = dir.join("this-demo's");
    std::fs::write(&mark, "").unwrap();
    let shown = lines.find(|shown| shown.as_ref().is_ok_and(|shown| shown.starts_with(line)));
    assert!(shown.is_some(), "{line} was never shown");
    // A closed stdout must not keep it from cleaning up.
    drop(lines);

    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(!output.status.success());
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("told to end"), "{text}");
    // Another bed may have taken the slot by now and recreated the directory.
    assert!(!mark.exists(), "{}", dir.display());
}
