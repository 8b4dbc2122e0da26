//! Judges which etcd each apiserver uses, whether it is ready, and who holds the leases.

use etcdha_inventory::{ApiserverRow, LeaseRow};
use etcdha_manifest::kubeadm::component::Component;

use super::second_cluster::Stray;
use crate::findings::{Danger, Finding, FindingId};

/// Finds the apiservers that send requests to a second cluster.
pub(crate) fn second_cluster_users(apiservers: &[ApiserverRow], strays: &[Stray]) -> Vec<Finding> {
    let line = |row: &ApiserverRow| {
        let servers = row.running.as_ref().or(row.on_disk.as_ref())?;
        let mut names = servers.label.split(' ');
        let stray = names.find(|name| strays.iter().any(|stray| stray.node.as_str() == *name))?;
        let message = format!(
            "the apiserver of {} uses the etcd on {stray}: it loses writes, and its reads are wrong",
            row.node
        );
        Some(Finding::new(FindingId::ApiserverUsesSecondCluster, message))
    };
    apiservers.iter().filter_map(line).collect()
}

/// Finds what is wrong with these apiservers and leases.
pub fn problems(apiservers: &[ApiserverRow], leases: &[LeaseRow]) -> Vec<Finding> {
    let danger_of_outage = if apiservers.iter().any(|row| row.ready.is_ok()) {
        Danger::Warning
    } else {
        Danger::Critical
    };
    let mut problems = Vec::new();
    for row in apiservers {
        let node = &row.node;
        if let Some(problem) = &row.manifest_problem {
            let message = format!("{node}: {problem}");
            problems.push(Finding::new(FindingId::ApiserverManifest, message));
        }
        if let Err(why) = &row.ready {
            let message = format!("the apiserver of {node} is not ready: {why}");
            let finding = Finding::new(FindingId::ApiserverDown, message);
            let finding = finding.on(node).about(Component::Apiserver.name());
            problems.push(finding.with_danger(danger_of_outage));
        }
        if let (Some(disk), Some(running)) = (&row.on_disk, &row.running)
            && disk.urls != running.urls
        {
            let message = format!(
                "the apiserver of {node} runs with {} although its manifest says {}",
                running.label, disk.label
            );
            problems.push(Finding::new(FindingId::ApiserverOutdated, message));
        }
    }
    problems.extend(leases.iter().filter_map(lapsed_lease));
    problems
}

fn lapsed_lease(row: &LeaseRow) -> Option<Finding> {
    let held = row.found.as_ref().ok()?;
    if !held.is_abandoned {
        return None;
    }
    let program = &row.name;
    if held.is_recovering {
        let message = format!(
            "it is not yet known whether {program} works: an apiserver or etcd has just started, \
             and no {program} has taken the lease since"
        );
        return Some(Finding::new(FindingId::StillStarting, message).about(program));
    }
    let holder = if held.holder.is_empty() {
        "the holder"
    } else {
        &held.host
    };
    let message = format!("there is no leader for {program}: {holder} has not renewed its lease");
    Some(Finding::new(FindingId::NoComponentLeader, message).about(program))
}

#[cfg(test)]
mod tests {
    use etcdha_inventory::{EtcdServers, Fact, HeldLease};

    use super::*;

    fn row(node: &str, disk: &str, running: Option<&str>) -> ApiserverRow {
        let servers = |label: &str| EtcdServers {
            urls: vec![label.to_owned()],
            label: label.to_owned(),
        };
        ApiserverRow {
            node: node.into(),
            url: "https://10.0.0.11:6443".into(),
            on_disk: Some(servers(disk)),
            running: running.map(servers),
            ready: Ok(()),
            version: None,
            manifest_problem: None,
            pod: Fact::Absent,
        }
    }

    #[test]
    fn an_apiserver_that_uses_a_second_cluster_is_named() {
        let rows = [row("m1", "m1", None), row("m2", "m2 m1 m3", None)];
        let stray = Stray {
            node: "m3".parse().unwrap(),
            cause: crate::examine::second_cluster::Cause::StartedEmpty,
        };
        let found = second_cluster_users(&rows, &[stray]);
        assert!(found.len() == 1 && found[0].message.contains("of m2 uses the etcd on m3"));
    }

    #[test]
    fn only_what_is_wrong_is_a_problem() {
        let lease = |is_abandoned| LeaseRow {
            name: "kube-scheduler".into(),
            found: Ok(HeldLease {
                holder: "m1_x".into(),
                host: "m1".into(),
                renewed: None,
                age_seconds: None,
                is_abandoned,
                is_recovering: false,
            }),
        };
        let mut rows = vec![row("m1", "m1 m2", Some("m1 m2")), row("m2", "m2", None)];
        assert_eq!(problems(&rows, &[lease(false)]), []);
        rows[0].running = row("m1", "", Some("m1")).running;
        rows[1].ready = Err("/readyz?verbose answers 500".into());
        insta::assert_snapshot!(crate::findings::lines(&problems(&rows, &[lease(true)])).join("\n"), @r"
        the apiserver of m1 runs with m1 although its manifest says m1 m2
        the apiserver of m2 is not ready: /readyz?verbose answers 500
        there is no leader for kube-scheduler: m1 has not renewed its lease
        ");
    }
}
