//! The four steps that each case goes through, and the score.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use etcdha_testbed::wait;

use super::case::Case;
use super::cluster::{Cluster, DOCTOR, Shape};
use crate::takeover::fixture::shell;

/// Kubernetes takes up to a minute to notice a dead node or a lost leader.
const NOTICE_TIME: Duration = Duration::from_secs(75);

/// How a case has ended well.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    /// The cluster works with it, also after a reboot.
    Harmless,
    Named,
    Repaired,
    LeftToAPerson,
}

#[derive(Default)]
pub(super) struct Score {
    passed: usize,
    failures: Vec<String>,
    /// When the previous case has ended.
    last: Option<Instant>,
}

/// Runs a trial. Its panic does not cost the results of the others.
pub(super) fn catching<T>(trial: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(trial)).unwrap_or_else(|_| Err(anyhow!("it has panicked")))
}

impl Score {
    pub(super) fn record(&mut self, case: &Case, result: Result<Verdict>) {
        let seconds = self
            .last
            .replace(Instant::now())
            .map_or(0, |last| last.elapsed().as_secs());
        match result {
            Ok(verdict) => {
                self.passed += 1;
                println!("case: {} {verdict:?} ({seconds} s)", case.name());
            }
            Err(error) => self.fail(&case.name(), &format!("{error:#}")),
        }
    }

    /// Shows a case that `doctor` has not named, and that the independent check has yet to judge.
    pub(super) fn postpone(case: &Case, miss: &anyhow::Error) {
        println!("not named: {} {miss:#}", case.name());
    }

    pub(super) fn fail(&mut self, name: &str, why: &str) {
        println!("case: {name} FAILED: {why}");
        self.failures.push(name.to_owned());
    }

    pub(super) fn assert_full(&self) {
        println!(
            "score: {} of {}",
            self.passed,
            self.passed + self.failures.len()
        );
        assert!(self.failures.is_empty(), "{:#?}", self.failures);
        assert!(self.passed > 0, "no case was run");
    }
}

/// Checks that `doctor` exits with 5, and that its first finding names one of the cases.
fn is_named_first(cluster: &Cluster, cases: &[&Case]) -> Result<()> {
    let output = cluster.etcdha(&cases[0].doctor());
    let report = output.stdout.split("\n\n").nth(1).unwrap_or_default();
    let report = Vec::from_iter(report.split_whitespace()).join(" ");
    let cause = report.split(" also: ").next().unwrap_or_default();
    let (cause, advice) = cause.split_once(" fix: ").unwrap_or((cause, ""));
    let is_named = |case: &&Case| {
        (cause.contains(&case.host) || !case.is_about_host)
            && case.names.iter().any(|name| cause.contains(name))
            && advice.contains(&case.advice)
    };
    ensure!(
        output.status.code() == Some(5) && cases.iter().any(is_named),
        "doctor has {}, and begins with: {cause}; {advice}{}",
        output.status,
        output.stderr
    );
    status_agrees(cluster, cases)
}

/// Checks that `status` has the verdict of `doctor`. It exits with 1 if no member answers, or if it
/// names the fault that keeps it from asking one. The commands that show a part of the examination may
/// find nothing where these two don't.
fn status_agrees(cluster: &Cluster, faults: &[&Case]) -> Result<()> {
    let (output, is_broken) = (cluster.etcdha(&["status"]), !faults.is_empty());
    let mut names = faults.iter().flat_map(|case| &case.names);
    let is_outage = output.status.code() == Some(1)
        && (output.stderr.contains("no member of the cluster answers")
            || names.any(|name| output.stderr.contains(name)));
    ensure!(
        output.status.code() == Some(if is_broken { 5 } else { 0 }) || (is_broken && is_outage),
        "status has {}: {}{}",
        output.status,
        output.stdout,
        output.stderr
    );
    if !is_broken {
        cluster.hosts.run_quietly(&["certs", "check"])?;
        if cluster.shape == Shape::ThreeMasters {
            cluster.hosts.run_quietly(&["frontend", "status"])?;
        }
    }
    Ok(())
}

/// Checks that `discover` writes a file with all members, in the form that the README has.
fn is_discovered(cluster: &Cluster, case: &Case) -> Result<()> {
    let members = Vec::from_iter(cluster.shape.members());
    let is_up = |name: &&&str| cluster.host(name).is_up();
    let mut readable = members.iter().filter(is_up);
    // A host on which nothing is left can't tell anything about its cluster.
    let is_fit = |name: &&&str| !case.loses_data || **name != case.host;
    let first = readable
        .clone()
        .filter(is_fit)
        .min_by_key(|name| **name != case.host);
    let Some(first) = first.or(readable.next().filter(|_| case.break_gently.is_some())) else {
        return Ok(());
    };
    let file = cluster.hosts.file("discovered.yaml");
    if file.exists() {
        fs::remove_file(&file)?;
    }
    let mut line = vec!["discover", first, "--config", "discovered.yaml"];
    if cluster.shape == Shape::OneMaster {
        line.extend(["--member", "m2=192.0.2.12", "--member", "m3=192.0.2.13"]);
    }
    let output = cluster.etcdha(&line);
    let text = fs::read_to_string(file).with_context(|| format!("discover: {}", output.stderr))?;
    // A master that was reset is no longer a member.
    for name in members
        .iter()
        .filter(|name| is_fit(name) || members.len() == 1)
    {
        ensure!(
            text.contains(&format!("name: {name}\n")),
            "discover leaves out {name}: {text}"
        );
    }
    let is_without_masters = text.contains("topology: external");
    ensure!(
        is_without_masters == (cluster.shape == Shape::PlainEtcd),
        "discover has the wrong topology: {text}"
    );
    Ok(())
}

/// Runs the independent check across a reboot, for a case that `doctor` has not named.
fn is_harmless(cluster: &Cluster, case: &Case) -> Result<()> {
    ensure!(case.may_be_harmless, "it is never harmless");
    cluster.hosts.works_across_a_reboot_within(NOTICE_TIME)
}

fn keep_inventory(cluster: &Cluster, case: &Case) {
    let Some(directory) = std::env::var_os("ETCDHA_FAULTS_INVENTORIES") else {
        return;
    };
    cluster.etcdha(&["doctor", "--save", "inventory.json"]);
    let name = case
        .name()
        .replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    let target = std::path::Path::new(&directory).join(name.trim_matches('-'));
    fs::copy(
        cluster.hosts.file("inventory.json"),
        target.with_extension("json"),
    )
    .unwrap();
}

/// Damages a file, asks `doctor` and `discover`, and puts the file back. If `doctor` has not named it,
/// the inner result says what it has said instead.
pub(super) fn diagnose(cluster: &Cluster, case: &Case, next: Option<&Case>) -> Result<Result<()>> {
    cluster.set_repaired(false);
    let etcd = || {
        case.loses_data
            .then(|| cluster.ask(&case.host, "pgrep -x etcd"))
    };
    let etcd_before = etcd();
    case.break_gently.as_ref().unwrap()(cluster);
    let (named, discovered) = thread::scope(|scope| {
        let named = scope.spawn(|| is_named_first(cluster, &[case]));
        let discovered = is_discovered(cluster, case);
        (named.join().unwrap(), discovered)
    });
    if named.is_err() {
        keep_inventory(cluster, case);
    }
    case.undo.as_ref().unwrap()(cluster);
    // etcd exits if its periodic cleanup finds a directory missing. Its successor has other files open
    // than those that were put back, so this cluster is of no further use.
    if etcd() != etcd_before {
        return discovered.map(|()| named);
    }
    // Another way to damage the same file needs no sound cluster in between.
    let is_last_of_file = next.is_none_or(|next| next.names != case.names);
    if case.disturbs && is_last_of_file {
        settle(cluster, &[case]);
    }
    cluster.set_repaired(true);
    discovered.map(|()| named)
}

/// Damages all these files at once, and checks that the cluster works, also after a reboot.
pub(super) fn are_harmless(cluster: &Cluster, cases: &[&Case]) -> Result<()> {
    cluster.set_repaired(false);
    for case in cases {
        if case.loses_data {
            // Otherwise etcd would go on writing to the original, and boot from an outdated copy.
            (case.break_it)(cluster);
        } else {
            case.break_gently.as_ref().unwrap()(cluster);
        }
    }
    let result = cluster.hosts.works_across_a_reboot_within(NOTICE_TIME);
    // A member that has gone on with its damaged data would lose writes with the former file.
    for case in cases.iter().filter(|case| !case.loses_data) {
        case.undo.as_ref().unwrap()(cluster);
    }
    settle(cluster, cases);
    cluster.set_repaired(true);
    result
}

/// Waits until the cluster is sound again after the cases were undone.
fn settle(cluster: &Cluster, cases: &[&Case]) {
    if cluster.etcdha(&DOCTOR).status.success() {
        return;
    }
    for host in BTreeSet::from_iter(cases.iter().map(|case| &case.host)) {
        restart_what_has_failed(cluster, host);
    }
    cluster.wait_until_doctor_is_content().unwrap();
}

fn restart_what_has_failed(cluster: &Cluster, name: &str) {
    let script = match cluster.shape {
        Shape::PlainEtcd => "systemctl start --no-block etcd",
        _ => "systemctl restart containerd kubelet",
    };
    shell(
        cluster.host(name),
        &format!("systemctl daemon-reload; systemctl reset-failed; {script}"),
    );
}

/// A master that has joined again must keep ordinary pods away, as the others do.
fn ensure_masters_are_tainted(cluster: &Cluster) -> Result<()> {
    if cluster.shape == Shape::ThreeMasters {
        let list =
            "kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes -o jsonpath={..taints..key}";
        let taints = cluster.ask("m1", list);
        ensure!(
            taints.matches("/control-plane").count() == 3,
            "the taints are {taints}"
        );
    }
    Ok(())
}

pub(super) fn receipts(cluster: &Cluster) -> String {
    cluster.etcdha(&["history", "-o", "json"]).stdout
}

/// Breaks the cluster for good, and has `doctor --fix` repair it.
pub(super) fn repair(cluster: &Cluster, cases: &[&Case]) -> Result<Verdict> {
    let start = Instant::now();
    cluster.hosts.record_writes();
    cluster.set_repaired(false);
    for case in cases {
        println!("breaking: {}", case.name());
        (case.break_it)(cluster);
    }
    // What may be harmless is judged by the independent check, which waits by itself.
    let timeout = if cases.iter().all(|case| case.may_be_harmless) {
        NOTICE_TIME / 5
    } else {
        NOTICE_TIME
    };
    if let Err(miss) = wait::until("the cause", timeout, || is_named_first(cluster, cases)) {
        keep_inventory(cluster, cases[0]);
        for case in cases {
            is_harmless(cluster, case).with_context(|| format!("{miss:#}"))?;
        }
        cluster.set_repaired(true);
        return Ok(Verdict::Harmless);
    }
    let discovered = match cases {
        [case] => is_discovered(cluster, case),
        _ => Ok(()),
    };
    let verdict = fix(cluster, cases, start).inspect_err(|_| keep_inventory(cluster, cases[0]))?;
    let is_left_broken = |case: &&Case| case.needs_person && case.undo.is_none();
    cluster.set_repaired(!cases.iter().any(is_left_broken));
    discovered.map(|()| verdict)
}

fn fix(cluster: &Cluster, cases: &[&Case], start: Instant) -> Result<Verdict> {
    let before = receipts(cluster);
    let mut line = [&cases[0].doctor()[..], &["--fix", "--yes"]].concat();
    if cluster.shape == Shape::OneMaster {
        line.extend(["--backup", "backups/", "--identity", "backup.key"]);
    }
    let output = cluster.etcdha(&line);
    println!(
        "after {:.0?}:\n{}{}",
        start.elapsed(),
        output.stderr,
        output.stdout
    );

    let for_a_person = Vec::from_iter(cases.iter().filter(|case| case.needs_person));
    if for_a_person.is_empty() {
        ensure!(
            output.status.success(),
            "doctor --fix has {}",
            output.status
        );
        ensure!(
            !output.stderr.contains("\nerror: step "),
            "a step has failed"
        );
        cluster.hosts.works_within(NOTICE_TIME)?;
        ensure_masters_are_tainted(cluster)?;
        wait::until("status to agree", NOTICE_TIME, || {
            status_agrees(cluster, &[])
        })?;
        return Ok(Verdict::Repaired);
    }
    ensure!(
        output.status.code() == Some(5),
        "doctor --fix has {}",
        output.status
    );
    ensure!(
        output.stdout.contains("\nfix: "),
        "it does not say what to do"
    );
    if for_a_person.len() == cases.len() && !cases[0].is_restart_tried {
        ensure!(receipts(cluster) == before, "it has changed something");
    }
    if for_a_person.iter().all(|case| case.undo.is_some()) {
        for undo in for_a_person.iter().filter_map(|case| case.undo.as_ref()) {
            undo(cluster);
        }
        wait::until("the rest to be repaired", NOTICE_TIME, || {
            cluster.hosts.run_quietly(&line)
        })?;
        cluster.hosts.works_within(NOTICE_TIME)?;
    }
    Ok(Verdict::LeftToAPerson)
}
