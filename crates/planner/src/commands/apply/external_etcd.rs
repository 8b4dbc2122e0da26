//! Plans the external etcd of a new cluster.
//!
//! Its members all start at once. There is no data to protect yet, and the first apiserver can then be
//! given all of them.

use std::path::Path;

use etcdha_inventory::nodes::EtcdHost;
use etcdha_manifest::{ClusterState, render_unit};
use etcdha_model::{ClusterSpec, MemberSpec, Refusal, RefusalId};
use etcdha_steps::{
    Action, FileExpectation, PrepareDataDir, SetService, Step, Target, VerifyMembers, WriteFile,
};

use super::create::{target, unrenderable};
use crate::commands::add::check_service_host;
use crate::member_files::{UNIT_MODE, chown_files, unit_config};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Files,
    Start,
    Verify,
}

impl Part {
    /// The line that stands for this part in a plan.
    pub fn headline(self) -> &'static str {
        match self {
            Self::Files => "set up etcd",
            Self::Start => "start etcd",
            Self::Verify => "verify etcd",
        }
    }
}

/// Returns true if a host's unit and environment file are missing, or are those that [`plan`] writes.
fn is_ours(spec: &ClusterSpec, host: &EtcdHost) -> Result<bool, Refusal> {
    let [unit, new, existing] = files(spec, &host.member)?.map(String::into_bytes);
    let environment = host.environment.as_ref();
    Ok(!spec.etcd.static_pod
        && host.unit.as_ref().is_none_or(|found| *found == unit)
        && environment.map_or(!host.has_data, |found| *found == new || *found == existing))
}

fn foreign_host<'h>(
    spec: &ClusterSpec,
    hosts: &'h [EtcdHost],
) -> Result<Option<&'h EtcdHost>, Refusal> {
    for host in hosts {
        if !is_ours(spec, host)? {
            return Ok(Some(host));
        }
    }
    Ok(None)
}

/// Returns the hosts whose members `apply` starts: none if somebody else has set up that etcd.
///
/// # Errors
/// No unit can be rendered from the cluster file.
pub fn own_hosts<'h>(spec: &ClusterSpec, hosts: &'h [EtcdHost]) -> Result<&'h [EtcdHost], Refusal> {
    Ok(foreign_host(spec, hosts)?.map_or(hosts, |_| &[]))
}

/// Returns a host that has the files of a member which has been part of a cluster, or which somebody
/// else has set up.
pub(super) fn used_host<'h>(
    spec: &ClusterSpec,
    hosts: &'h [EtcdHost],
) -> Result<Option<&'h EtcdHost>, Refusal> {
    for host in hosts {
        let has_files = host.unit.is_some() || host.environment.is_some();
        let [_, new, _] = files(spec, &host.member)?;
        let is_new = host
            .environment
            .as_ref()
            .is_none_or(|found| found == new.as_bytes());
        if has_files && !(is_new && is_ours(spec, host)?) {
            return Ok(Some(host));
        }
    }
    Ok(None)
}

/// Returns true if a run has started these members, and has not got to its last steps.
pub(super) fn is_unfinished(spec: &ClusterSpec, hosts: &[EtcdHost]) -> Result<bool, Refusal> {
    for host in own_hosts(spec, hosts)? {
        let [_, new, existing] = files(spec, &host.member)?;
        if new != existing && host.environment.as_deref() == Some(new.as_bytes()) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn check(spec: &ClusterSpec, hosts: &[EtcdHost]) -> Result<(), Refusal> {
    let service = &spec.etcd.service;
    if let Some(host) = foreign_host(spec, hosts)? {
        if hosts.iter().any(|host| host.has_data) {
            return Ok(());
        }
        if spec.etcd.static_pod {
            let what = "etcd.staticPod is set, and a new external etcd is only created as units";
            let fix = "start etcd yourself first, or remove etcd.staticPod";
            return Err(Refusal::new(RefusalId::HostUnfit, what, fix));
        }
        let what = format!(
            "{} has another {} or {}",
            host.member.name,
            service.unit.display(),
            service.environment_file.display()
        );
        return Err(Refusal::new(
            RefusalId::HostUnexpected,
            what,
            "move it away",
        ));
    }
    for host in hosts {
        let name = &host.member.name;
        check_service_host(spec, name, host.has_binary, host.account.is_some())?;
        if !service.manage || !host.has_systemd {
            let what = format!("etcdha may not start units on {name}");
            return Err(Refusal::new(
                RefusalId::HostUnfit,
                what,
                "start etcd yourself first",
            ));
        }
    }
    Ok(())
}

/// A member's unit, and its environment file for the first start and for all later ones.
fn files(spec: &ClusterSpec, member: &MemberSpec) -> Result<[String; 3], Refusal> {
    let all = spec
        .etcd_members()
        .map(|member| (member.etcd_name().to_owned(), spec.peer_url(member)));
    let all: Vec<_> = all.collect();
    let render =
        |state| render_unit(&unit_config(spec, member, all.clone(), state)).map_err(unrenderable);
    let new = render(ClusterState::New)?;
    // A single member has no others to join. It gets that state when the cluster grows.
    let existing = render(match all.len() {
        1 => ClusterState::New,
        _ => ClusterState::Existing,
    })?;
    Ok([new.unit, new.environment, existing.environment])
}

/// Plans one part of the start of external members.
pub fn plan(spec: &ClusterSpec, hosts: &[EtcdHost], part: Part) -> Result<Vec<Step>, Refusal> {
    let service = &spec.etcd.service;
    let hosts = own_hosts(spec, hosts)?;
    let mut steps = Vec::new();
    if part == Part::Verify && !hosts.is_empty() {
        let voters = hosts.len();
        steps.push(Step::new(
            Target::Cluster,
            Action::VerifyMembers(VerifyMembers::of(voters)),
        ));
    }
    for host in hosts {
        let [unit, new, existing] = files(spec, &host.member)?;
        let mut actions = Vec::new();
        match part {
            Part::Files => {
                actions.extend(host.preparations.iter().cloned());
                actions.extend((!host.has_data).then(|| {
                    let path = spec.data_dir(&host.member.name).to_owned();
                    let member = target(spec, &host.member);
                    Action::PrepareDataDir(PrepareDataDir {
                        path,
                        member,
                        wal_dir: None,
                    })
                }));
                actions.extend(host.account.and_then(|account| {
                    chown_files(
                        spec,
                        &host.member,
                        account,
                        vec![spec.data_dir(&host.member.name).to_owned()],
                    )
                }));
                let absent = || FileExpectation::Absent;
                actions.extend(
                    host.unit
                        .is_none()
                        .then(|| write(&service.unit, "", unit, absent())),
                );
                let environment = || write(&service.environment_file, " (new)", new, absent());
                actions.extend(host.environment.is_none().then(environment));
            }
            Part::Start => actions.push(Action::SetService(SetService {
                unit: service
                    .unit
                    .file_stem()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned(),
                runs: true,
                at_boot: true,
                release: None,
            })),
            // Otherwise members with empty disks could bootstrap a second cluster.
            Part::Verify
                if new != existing && host.environment.as_deref() != Some(existing.as_bytes()) =>
            {
                let before = FileExpectation::of_text(&new);
                actions.push(write(
                    &service.environment_file,
                    " (existing)",
                    existing,
                    before,
                ));
            }
            Part::Verify => {}
        }
        steps.extend(
            actions
                .into_iter()
                .map(|action| Step::new(&host.member.name, action).independent()),
        );
    }
    Ok(steps)
}

fn write(path: &Path, remark: &str, contents: String, expect: FileExpectation) -> Action {
    Action::WriteFile(WriteFile {
        what: format!("{}{remark}", path.file_name().unwrap_or_default().display()),
        path: path.to_owned(),
        mode: UNIT_MODE,
        contents: contents.into(),
        expect,
        starts: None,
    })
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    /// Returns how many files are written once a new etcd of this size serves.
    fn rewritten_files(members: usize) -> usize {
        let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                        topology: external\netcd: {version: 3.5.30}\nmembers:\n"
            .to_owned();
        for number in 1..=members {
            writeln!(text, "- {{name: e{number}, address: 10.0.0.{number}}}").unwrap();
        }
        let spec = ClusterSpec::parse(&text).unwrap().spec;
        let bare = |member: &MemberSpec| EtcdHost {
            member: member.clone(),
            has_data: false,
            has_member: false,
            preparations: Vec::new(),
            unit: None,
            environment: None,
            account: None,
            has_binary: true,
            has_systemd: true,
        };
        let hosts: Vec<_> = spec.etcd_members().map(bare).collect();
        let steps = plan(&spec, &hosts, Part::Verify).unwrap();
        let writes = |step: &&Step| matches!(step.action, Action::WriteFile(_));
        steps.iter().filter(writes).count()
    }

    #[test]
    fn only_members_that_have_peers_get_the_state_existing() {
        assert_eq!([1, 3].map(rewritten_files), [0, 3]);
    }
}
