//! Decides whether `apply` creates an etcd without Kubernetes, or changes one that exists.
//!
//! Invariant: a cluster is created only if every host was seen, and none has had a member before.
//!
//! Each member gets the CA's key, so that any one of them may be lost.

use etcdha_inventory::nodes::EtcdHost;
use etcdha_model::host::{Finding, Rule};
use etcdha_model::request::{Backup, Query, SetupRequest, WorkflowRequest};
use etcdha_model::{
    ClusterSpec, EtcdVersion, MemberSpec, NodeName, Refusal, RefusalId, Severity, advice,
};
use etcdha_steps::{Action, Receipt};

use super::{external_etcd, hosts};

/// Returns true if the cluster has yet to be created, or if its creation was interrupted. `hosts` are
/// those that could be read.
///
/// # Errors
/// No host has a member's data, but one may have had it.
pub fn is_creation_due(
    spec: &ClusterSpec,
    hosts: &[EtcdHost],
    unreachable: &[MemberSpec],
) -> Result<bool, Refusal> {
    if hosts.iter().any(|host| host.has_member) {
        return Ok(unreachable.is_empty() && external_etcd::is_unfinished(spec, hosts)?);
    }
    if let Some(member) = unreachable.first() {
        let what = format!(
            "{} can't be reached by ssh, and may have a cluster",
            member.name
        );
        let fix = advice!("{} says why", Query::CheckNodes);
        return Err(Refusal::new(RefusalId::HostRootMissing, what, fix));
    }
    let used = external_etcd::used_host(spec, hosts)?;
    // A member that is stopped during its first start leaves files, but no log.
    let is_started = |host: &&EtcdHost| used.is_none() && host.environment.is_some();
    if let Some(host) = hosts.iter().find(|host| host.has_data && !is_started(host)) {
        let name = &host.member.name;
        let what = format!("{name} has files in {}", spec.data_dir(name).display());
        let fix = advice!(
            "for an etcd that runs there, write the cluster file with {}; to start a new one, \
             stop any etcd on {name}, and move those files away",
            SetupRequest::Discover
        );
        return Err(Refusal::new(RefusalId::ClusterExists, what, fix));
    }
    let Some(host) = used else {
        return Ok(true);
    };
    let what = format!(
        "no host has a member's data, but etcd has been set up on {}",
        host.member.name
    );
    let service = &spec.etcd.service;
    let fix = advice!(
        "to get the data back: {}; to start an empty cluster, stop etcd and remove {} and {} on \
         each host",
        WorkflowRequest::restore(Backup::by_default()),
        service.unit.display().to_string(),
        service.environment_file.display().to_string()
    );
    Err(Refusal::new(RefusalId::ClusterExists, what, fix))
}

/// Returns true if a run was going to create the CA, and did not get that far. Only such a run explains
/// why the cluster file names a CA that no host has.
pub fn has_yet_to_make_ca(interrupted: &Receipt) -> bool {
    let mut steps = interrupted.plan.steps.iter().zip(&interrupted.steps);
    steps.any(|(step, record)| matches!(step.action, Action::MakeCa(_)) && !record.state.is_done())
}

/// Refuses to create a cluster from a file that has described one before. `apply` records the place of
/// the CA in that file, so a `holder` that lacks the CA is what reinstalled hosts look like.
///
/// # Errors
/// There is such a host, and no interrupted run [has yet to make the CA](has_yet_to_make_ca).
pub fn ensure_first_use(holder: Option<&NodeName>, is_ca_pending: bool) -> Result<(), Refusal> {
    let Some(holder) = holder else {
        return Ok(());
    };
    if is_ca_pending {
        return Ok(());
    }
    let what = format!(
        "the cluster file names a CA on {holder}, but no host has that CA or any data; if the hosts \
         were reinstalled, a new cluster would be empty, and would reject the old clients"
    );
    let fix = advice!(
        "to get the cluster back: {}; to start an empty one with a new CA, delete pki.ca from \
         the cluster file",
        WorkflowRequest::restore(Backup::with_files())
    );
    Err(Refusal::new(RefusalId::ClusterExists, what, fix))
}

/// Returns the release with which the members will start, if their programs tell it.
///
/// # Errors
/// The hosts have different releases.
pub fn common_release(found: &[(NodeName, EtcdVersion)]) -> Result<Option<EtcdVersion>, Refusal> {
    let Some((first, release)) = found.first() else {
        return Ok(None);
    };
    let Some((other, other_release)) = found.iter().find(|(_, it)| it != release) else {
        return Ok(Some(release.clone()));
    };
    let what = format!("{first} would run etcd {release}, and {other} would run {other_release}");
    let fix = "give all hosts the same release; --install-etcd FILE supplies those that have none";
    Err(Refusal::new(RefusalId::VersionMismatch, what, fix))
}

/// Refuses a program for restored data, unless it has the minor release that the backup was checked
/// against.
///
/// # Errors
/// The cluster file declares another minor release.
pub fn ensure_declared_release(spec: &ClusterSpec, program: &EtcdVersion) -> Result<(), Refusal> {
    let declared = &spec.etcd.version;
    if program.minor() == declared.minor() {
        return Ok(());
    }
    let what = format!("--install-etcd names etcd {program}, and the cluster ran {declared}");
    let fix = format!("name etcd {declared}, and upgrade after the restore");
    Err(Refusal::new(RefusalId::VersionMismatch, what, fix))
}

/// Refuses hosts on which new members could not find each other.
///
/// # Errors
/// A port is taken or closed, or the clocks differ.
pub fn ensure_fit(violations: &[Finding]) -> Result<(), Refusal> {
    let is_final = |found: &&Finding| {
        found.severity == Severity::Error
            && matches!(
                found.rule,
                Rule::PortTaken | Rule::PortClosed | Rule::ClockDiffers
            )
    };
    hosts::refuse_unfit(&Vec::from_iter(violations.iter().filter(is_final)))
}

#[cfg(test)]
mod tests {
    use etcdha_steps::Action;

    use super::*;
    use crate::commands::apply::external_etcd::Part;

    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: etcd\n\
        topology: external\netcd: {version: 3.5.30}\nmembers:\n\
        - {name: e1, address: 10.0.0.1}\n- {name: e2, address: 10.0.0.2}\n\
        - {name: e3, address: 10.0.0.3}\n";

    fn empty_hosts(spec: &ClusterSpec) -> Vec<EtcdHost> {
        let empty = |member: &MemberSpec| EtcdHost {
            member: member.clone(),
            has_data: false,
            has_member: false,
            unit: None,
            environment: None,
            account: None,
            has_binary: true,
            has_systemd: true,
            preparations: Vec::new(),
        };
        spec.etcd_members().map(empty).collect()
    }

    /// Returns the hosts before the first step of a creation, and after each one.
    fn states(spec: &ClusterSpec) -> Vec<Vec<EtcdHost>> {
        let mut hosts = empty_hosts(spec);
        let mut states = vec![hosts.clone()];
        for part in [Part::Files, Part::Start, Part::Verify] {
            for step in external_etcd::plan(spec, &hosts.clone(), part).unwrap() {
                let mut each = hosts.iter_mut();
                let Some(host) = each.find(|it| it.member.name.as_str() == step.on.name()) else {
                    continue;
                };
                match step.action {
                    Action::WriteFile(file) if file.path == spec.etcd.service.unit => {
                        host.unit = Some(file.contents.into_bytes());
                    }
                    Action::WriteFile(file) => host.environment = Some(file.contents.into_bytes()),
                    Action::SetService(_) => (host.has_data, host.has_member) = (true, true),
                    _ => {}
                }
                states.push(hosts.clone());
            }
        }
        states
    }

    #[test]
    fn a_creation_is_continued_after_any_step_and_never_repeated() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let mut states = states(&spec);
        let mut finished = states.pop().unwrap();
        assert!(states.len() > 10);
        for hosts in &states {
            assert!(is_creation_due(&spec, hosts, &[]).unwrap(), "{hosts:?}");
        }
        assert!(!is_creation_due(&spec, &finished, &[]).unwrap());

        // A host that was reinstalled joins the others.
        finished[0] = empty_hosts(&spec).remove(0);
        assert!(!is_creation_due(&spec, &finished, &[]).unwrap());
        // Members that have all lost their data need a restore.
        for host in &mut finished {
            (host.has_data, host.has_member) = (false, false);
        }
        let refusal = is_creation_due(&spec, &finished, &[]).unwrap_err();
        assert!(refusal.fix.contains("etcdha restore"), "{refusal:?}");
    }

    #[test]
    fn nothing_is_created_beside_foreign_files_or_a_host_that_is_out_of_reach() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let mut hosts = empty_hosts(&spec);
        let refusal = is_creation_due(&spec, &hosts[1..], &spec.members[..1]).unwrap_err();
        assert_eq!(refusal.id, RefusalId::HostRootMissing);
        hosts[2].has_data = true;
        let refusal = is_creation_due(&spec, &hosts, &[]).unwrap_err();
        assert_eq!(refusal.id, RefusalId::ClusterExists);
    }

    #[test]
    fn a_missing_ca_is_made_only_by_the_creation_that_has_declared_it() {
        let holder = "e1".parse().unwrap();
        ensure_first_use(None, false).unwrap();
        ensure_first_use(Some(&holder), true).unwrap();
        let refusal = ensure_first_use(Some(&holder), false).unwrap_err();
        assert!(refusal.fix.contains("etcdha restore"), "{refusal:?}");
    }

    #[test]
    fn restored_data_gets_a_program_of_its_own_minor_release() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        ensure_declared_release(&spec, &EtcdVersion::new(3, 5, 16)).unwrap();
        for minor in [4, 6] {
            let refusal = ensure_declared_release(&spec, &EtcdVersion::new(3, minor, 30));
            assert_eq!(refusal.unwrap_err().id, RefusalId::VersionMismatch);
        }
    }

    #[test]
    fn new_members_start_with_one_release() {
        let on = |name: &str, patch| (name.parse().unwrap(), EtcdVersion::new(3, 5, patch));
        let same = common_release(&[on("e1", 30), on("e2", 30)]).unwrap();
        assert_eq!(same, Some(EtcdVersion::new(3, 5, 30)));
        let refusal = common_release(&[on("e1", 30), on("e2", 16)]).unwrap_err();
        assert_eq!(refusal.id, RefusalId::VersionMismatch);
    }
}
