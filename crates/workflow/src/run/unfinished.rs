//! Finds the run that has left a cluster between two states, whoever started it and from where.
//!
//! Receipts are copied to all connected hosts. The latest one with an effect on the hosts decides, in
//! its highest revision. If it has no result or is partly applied, only the same command may change
//! the cluster, or one that leads out of that state, such as `etcd downgrade` after `etcd upgrade`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use etcdha_engine::{ReceiptError, load_receipt, load_trusted_receipt, store_receipt};
use etcdha_host::node::receipts_on;
use etcdha_host::{Host, HostPath, Hosts, files, parallel_map};
use etcdha_planner::commands::release::needs_snapshot;
use etcdha_steps::{Action, ClusterRecord, InitPart, Receipt, Request, RunResult};

use crate::receipts::owner::{Owner, owner};
use crate::receipts::store::{Digests, concerns_hosts};
use crate::receipts::{APPLY, RESET};

/// A run with changes in effect that has neither finished nor been undone or abandoned.
#[derive(Clone, Debug)]
pub struct Unfinished {
    /// The latest version of its receipt.
    pub receipt: Receipt,
    /// Where that was found.
    pub path: HostPath,
    /// True if it still holds a lock.
    pub is_running: bool,
}

/// The latest run that has changed the cluster's hosts decides: an earlier one that was unfinished
/// has been continued by it, or it would have been refused.
pub(super) fn find(
    local: &Path,
    on_hosts: &[(HostPath, Digests)],
    cluster: &ClusterRecord,
) -> Option<(HostPath, Receipt)> {
    // By name, one path for each version.
    let mut copies: BTreeMap<String, BTreeMap<&str, HostPath>> = BTreeMap::new();
    for name in files::list(local).unwrap_or_default() {
        if name.ends_with(".json") && !name.starts_with('.') {
            let path = local.join(&name).into();
            copies.entry(name).or_default().insert("", path);
        }
    }
    let own = etcdha_host::records::digests(local).unwrap_or_default();
    for (directory, digests) in on_hosts {
        for (name, digest) in digests
            .iter()
            .filter(|(name, it)| own.get(*name) != Some(it))
        {
            let versions = copies.entry(name.clone()).or_default();
            versions.insert(digest, directory.join(name));
        }
    }
    let latest_version = |versions: BTreeMap<&str, HostPath>| {
        let load = |path: HostPath| Some((load_receipt(&path).ok()?, path));
        // Whoever ends a run may have missed its last steps, so an end outranks any revision.
        // Among equals the last one wins, which is this machine's.
        let loaded = versions.into_values().rev().filter_map(load);
        loaded.max_by_key(|(receipt, _)| (!receipt.can_resume(), receipt.revision))
    };
    let mut newest = copies.into_values().rev().filter_map(latest_version);
    let (receipt, path) = newest.find(|(receipt, _)| {
        let has_effect = receipt.result == Some(RunResult::Done) || !receipt.in_effect().is_empty();
        has_effect
            && !receipt.is_repair
            && concerns_hosts(&receipt.plan)
            && owner(receipt, cluster) == Owner::This
    })?;
    receipt.can_resume().then_some((path, receipt))
}

/// True if `request` repeats that of a receipt. Its flags may differ, because advice adds some.
/// `planned` is the `command` of its plan, which `member replace` shares with `member add`.
pub(super) fn continues(request: &Request, planned: Option<&str>, receipt: &Receipt) -> bool {
    // It finishes no whole restore, and a run of its own never counts as unfinished.
    if request.command == "restore" && request.has_option("only") {
        return false;
    }
    let is_same_plan =
        [Some(request.command.as_str()), planned].contains(&Some(&receipt.plan.command));
    let Some(earlier) = &receipt.request else {
        // In 0.1.0, each plan of a command had a receipt of its own.
        let words: Vec<_> = request.command.split(' ').collect();
        return is_same_plan || receipt.arguments.windows(words.len()).any(|it| it == words);
    };
    let is_same_target = request.targets.is_empty()
        || earlier.targets.is_empty()
        || request
            .targets
            .iter()
            .any(|it| earlier.targets.contains(it));
    // A reset is the way out of a cluster that could not be created, or a host that could not join.
    let is_way_out = request.command == RESET && earlier.command == APPLY;
    // An upgrade that has stopped half way can also be taken back.
    let is_way_back = request.command == "etcd downgrade" && needs_snapshot(&receipt.plan);
    // A database that is too large even without its history needs a higher quota first.
    let is_for_space = request.command == "member restart" && earlier.has_option("nospace");
    // `apply` can't finish a master whose member somebody has left as a learner.
    let is_for_join = request.command == "member promote" && earlier.command == APPLY;
    let is_way_out = is_way_out || is_way_back || is_for_space || is_for_join;
    (is_same_plan || is_way_out || earlier.command == request.command) && is_same_target
}

impl Unfinished {
    /// Returns false if it may have stopped a member or a pod on purpose, so that starting one could
    /// bring back data that it was about to replace.
    pub fn allows_repairs(&self) -> bool {
        let steps = self.receipt.plan.steps.iter().zip(&self.receipt.steps);
        let mut begun = steps.filter(|(_, record)| record.state.has_begun());
        !begun.any(|(step, _)| match &step.action {
            Action::SetService(service) => !service.runs && service.unit != "kubelet",
            Action::KubeadmInit(init) => init.part != InitPart::Preflight,
            Action::StopPod(_)
            | Action::StopService(_)
            | Action::SwapData(_)
            | Action::RetireMember(_)
            | Action::KubeadmReset(_) => true,
            _ => false,
        })
    }

    /// Writes its result into every copy of the receipt. One is enough for all who reach it.
    pub(super) fn close(
        &self,
        result: RunResult,
        local: &Path,
        hosts: &Hosts,
    ) -> Result<(), ReceiptError> {
        let name = self.receipt.file_name();
        let closed = |receipt: &Receipt| Receipt {
            result: Some(result),
            revision: self.receipt.revision + 1,
            ..receipt.clone()
        };
        let mut written = parallel_map(hosts.connected(), |host| {
            let directory = receipts_on(&Host::Ssh(host));
            files::ensure_dir(&directory, 0o700)?;
            store_receipt(&closed(&self.receipt), directory.join(&name))
        });
        // A host's version must not replace this machine's: see `store::fetch`.
        if let Ok(own) = load_trusted_receipt(&local.join(&name)) {
            written.push(store_receipt(&closed(&own), local.join(&name)));
        }
        if written.iter().any(Result::is_ok) {
            return Ok(());
        }
        written.into_iter().collect()
    }
}

/// One sentence without a full stop.
impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let receipt = &self.receipt;
        let state = match (self.is_running, receipt.result) {
            (true, None) => "is running, now",
            (false, None) => "is unfinished: it was interrupted",
            (_, Some(_)) => "is unfinished: it stopped",
        };
        let step = receipt.steps.iter().rposition(|it| it.state.has_begun());
        write!(f, "`etcdha {}`", receipt.command())?;
        write!(
            f,
            " ({}, started {:.0}",
            receipt.plan.headline, receipt.started_at
        )?;
        if let Some(machine) = &receipt.machine {
            write!(f, " on {machine}")?;
        }
        let (step, steps) = (step.map_or(1, |index| index + 1), receipt.steps.len());
        write!(f, ") {state} at step {step} of {steps}")
    }
}

#[cfg(test)]
mod tests {
    use etcdha_steps::{Action, MemberRecord, Plan, RemoveDir, Step, StepState};
    use jiff::Timestamp;

    use super::*;

    fn cluster(address: &str) -> ClusterRecord {
        let (name, address) = ("m1".parse().unwrap(), address.parse().unwrap());
        ClusterRecord {
            name: "prod".into(),
            members: vec![MemberRecord { name, address }],
        }
    }

    fn receipt(second: i64, on: &str, state: StepState, result: Option<RunResult>) -> Receipt {
        let action = Action::RemoveDir(RemoveDir {
            path: "/srv/x".into(),
            whole: true,
        });
        let plan = Plan {
            command: "member add".into(),
            steps: vec![Step::new(on, action)],
            ..Plan::default()
        };
        let started = Timestamp::from_second(second).unwrap();
        let mut receipt = Receipt::new(plan, Vec::new(), "/".into(), started);
        (receipt.steps[0].state, receipt.result) = (state, result);
        receipt.cluster = Some(cluster("10.0.0.11"));
        receipt
    }

    /// The start of the unfinished run, given the receipts here and on a host.
    fn found(here: &[Receipt], on_host: &[Receipt]) -> Option<i64> {
        let [local, remote] = [here, on_host].map(|receipts| {
            let dir = tempfile::tempdir().unwrap();
            for receipt in receipts {
                store_receipt(receipt, dir.path().join(receipt.file_name())).unwrap();
            }
            dir
        });
        let digests = etcdha_host::records::digests(remote.path()).unwrap();
        let found = find(
            local.path(),
            &[(remote.path().into(), digests)],
            &cluster("10.0.0.11"),
        );
        found.map(|(_, receipt)| receipt.started_at.as_second())
    }

    #[test]
    fn the_latest_run_with_an_effect_on_the_hosts_decides() {
        use {RunResult as R, StepState as S};
        let killed = receipt(1, "m1", S::Started, None);
        let mut elsewhere = receipt(2, "m1", S::Done, Some(R::Done));
        elsewhere.cluster = Some(cluster("10.9.0.11"));
        for (later, expected) in [
            (receipt(2, "m1", S::Done, Some(R::Done)), None),
            (receipt(2, "m1", S::Done, Some(R::Abandoned)), None),
            (
                receipt(2, "m1", S::Done, Some(R::FailedPartlyApplied)),
                Some(2),
            ),
            (receipt(2, "m1", S::Undone, Some(R::FailedUndone)), Some(1)),
            (receipt(2, "m1", S::Pending, None), Some(1)),
            (receipt(2, "here", S::Done, Some(R::Done)), Some(1)),
            (elsewhere, Some(1)),
        ] {
            let (here, on_host) = ([later.clone()], [killed.clone()]);
            assert_eq!(found(&here, &on_host), expected, "{later:?}");
        }
    }

    #[test]
    fn the_order_of_runs_does_not_depend_on_their_clocks() {
        for clocks in [[9000, 100, 101], [100, 9000, 50], [70, 70, 70], [1, 2, 3]] {
            let mut runs: Vec<Receipt> = Vec::new();
            for second in clocks {
                let mut killed = receipt(second, "m1", StepState::Started, None);
                let names = Vec::from_iter(runs.iter().map(Receipt::file_name));
                killed.order_after(names.iter().map(String::as_str));
                assert!(names.iter().all(|name| *name < killed.file_name()));
                assert_eq!(found(&runs, &[killed.clone()]), Some(second), "{clocks:?}");
                (killed.steps[0].state, killed.result) = (StepState::Done, Some(RunResult::Done));
                runs.push(killed);
                assert_eq!(found(&[], &runs), None, "{clocks:?}");
            }
            // With right clocks, the names are those that earlier releases compute.
            let is_unchanged = runs.iter().all(|it| it.ordered_at.is_none());
            assert_eq!(is_unchanged, clocks == [1, 2, 3]);
        }
    }

    #[test]
    fn a_host_that_missed_the_end_of_a_run_does_not_reopen_it() {
        let mut outdated = [receipt(1, "m1", StepState::Started, None)];
        let mut ended = [receipt(1, "m1", StepState::Done, Some(RunResult::Done))];
        ended[0].revision = 1;
        assert_eq!(found(&outdated, &ended), None);
        assert_eq!(found(&ended, &outdated), None);
        // Its own machine has recorded steps that no host has, and a colleague abandons it.
        (outdated[0].revision, ended[0].result) = (5, Some(RunResult::Abandoned));
        assert_eq!(found(&outdated, &ended), None);
    }

    #[test]
    fn only_the_same_command_for_the_same_members_continues_a_run() {
        let request = |command: &str, targets: &[&str]| Request {
            command: command.to_owned(),
            targets: targets.iter().map(ToString::to_string).collect(),
            ..Request::default()
        };
        let mut earlier = receipt(1, "m1", StepState::Started, None);
        earlier.arguments = ["-v", "member", "replace", "m2"].map(String::from).into();
        assert!(continues(
            &request("member replace", &["m2"]),
            None,
            &earlier
        ));
        earlier.request = Some(request("member add", &["m2", "m3"]));
        for (now, planned, expected) in [
            (request("member add", &[]), None, true),
            (request("member add", &["m3"]), None, true),
            (request("member replace", &[]), Some("member add"), true),
            (request("member add", &["m4"]), Some("member add"), false),
            (
                request("member replace", &["m2"]),
                Some("member replace"),
                false,
            ),
        ] {
            assert_eq!(continues(&now, planned, &earlier), expected, "{now:?}");
        }
    }

    #[test]
    fn bringing_back_some_keys_does_not_finish_a_whole_restore() {
        let whole = Request {
            command: "restore".into(),
            ..Request::default()
        };
        let mut earlier = receipt(1, "m1", StepState::Started, None);
        earlier.request = Some(whole.clone());
        assert!(continues(&whole, None, &earlier));
        let only = Request {
            options: Some([("only".into(), vec!["/a/".into()])].into()),
            ..whole
        };
        assert!(!continues(&only, None, &earlier));
    }
}
