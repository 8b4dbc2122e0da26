//! Asks systemd about the services that a node should run, and finds its frozen processes.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, find_service, pod_log, service_log};
use etcdha_host::processes;
use etcdha_host::systemd::{self, LoadedUnit};
use etcdha_inventory::Schedule;
use etcdha_inventory::backup_files::KUBELET_CONFIG;
use etcdha_inventory::programs::{
    CONTAINERD_DATABASE, FrozenProcess, KUBELET, Service, ServiceRole, ServiceState,
};
use etcdha_manifest::frontend_job;
use etcdha_manifest::kubeadm::component::Component;

use super::Subject;
use super::balancers::{BALANCERS, names_api};
use super::files::CONTAINERD_CONFIG;
use crate::collect::named_setting::Settings;

/// How far back a journal is searched for the reason of an exit.
const JOURNAL_AGE: Duration = Duration::from_secs(30 * 24 * 3600);

/// A program that can't start exits within this time, also on a busy host.
const PROBATION: Duration = Duration::from_secs(8);

/// The kubelet exits with this if containerd runs without the plugin that serves it.
const NO_CRI: &str = "unknown service runtime.";

const RUNTIMES: [&str; 2] = ["crio", "containerd"];

fn name_of(unit: &str) -> &str {
    unit.trim_suffix(".service")
}

pub(super) fn observe(subject: &Subject<'_>) -> Result<Vec<Service>, FileError> {
    if !subject.has_systemd {
        return Ok(Vec::new());
    }
    let node = &subject.node;
    let etcd = subject
        .setup
        .as_ref()
        .and_then(|setup| setup.unit.as_deref());
    let optional = [frontend_job::NAME, Schedule::TIMER, Schedule::FOLLOWER];
    let mut names = Vec::from_iter(RUNTIMES.into_iter().chain([KUBELET]).chain(etcd));
    names.extend(BALANCERS.map(|(name, _)| name).into_iter().chain(optional));
    let units = systemd::loaded_units(&node.host, &names)?;
    let find = |name: &str| {
        units
            .iter()
            .find(|unit| name_of(&unit.name) == name_of(name))
    };

    let mut wanted = Vec::new();
    if subject.needs_kubelet() {
        let runtimes = RUNTIMES.into_iter().filter_map(find);
        let in_use = runtimes.min_by_key(|unit| (unit.state.is_idle(), !unit.starts_at_boot));
        wanted.extend(in_use.map(|unit| (unit, ServiceRole::Runtime)));
        wanted.extend(find(KUBELET).map(|unit| (unit, ServiceRole::Kubelet)));
    }
    wanted.extend(etcd.and_then(find).map(|unit| (unit, ServiceRole::Etcd)));
    // Whoever has disabled one of these does not want it to run.
    let enabled = |name: &str| find(name).filter(|unit| unit.starts_at_boot);
    wanted.extend(enabled(frontend_job::NAME).map(|unit| (unit, ServiceRole::Balancer)));
    for (name, configuration) in BALANCERS {
        if let Some(unit) = enabled(name)
            && serves_api(subject, name, configuration)?
        {
            wanted.push((unit, ServiceRole::Balancer));
        }
    }
    let jobs = [Schedule::TIMER, Schedule::FOLLOWER]
        .into_iter()
        .filter_map(enabled);
    wanted.extend(jobs.map(|unit| (unit, ServiceRole::Backup)));

    let describe = |(unit, role): (&LoadedUnit, ServiceRole)| {
        Ok(Service {
            name: name_of(&unit.name).to_owned(),
            role,
            state: state_of(node, &after_probation(node, unit)?)?,
            starts_at_boot: unit.starts_at_boot,
        })
    };
    wanted.into_iter().map(describe).collect()
}

/// A host may run such a program for other purposes too.
fn serves_api(subject: &Subject<'_>, name: &str, configuration: &str) -> Result<bool, FileError> {
    let Subject { spec, node, .. } = subject;
    let bytes = node.read(Path::new(configuration))?.unwrap_or_default();
    if names_api(spec, name, &bytes) {
        return Ok(spec.control_planes().next().is_some());
    }
    // A damaged file no longer shows its purpose. haproxy does not start without the last line break.
    if name != "haproxy"
        || bytes.ends_with(b"\n")
        || spec.apiserver.control_plane_endpoint.is_none()
    {
        return Ok(false);
    }
    let found = find_service(node, Path::new("haproxy.service"))?;
    Ok(found.is_some_and(|it| {
        it.service
            .command()
            .iter()
            .any(|word| word == configuration)
    }))
}

/// A service that exits at each start runs for a moment in between. So one that systemd has just
/// started again is watched until it has exited, or has lasted.
fn after_probation(node: &Node, unit: &LoadedUnit) -> Result<LoadedUnit, FileError> {
    let program = name_of(&unit.name)
        .split(['-', '@'])
        .next()
        .unwrap_or_default();
    let mut unit = unit.clone();
    let begin = Instant::now();
    while unit.state.is_restarting
        && !unit.is_between_starts
        && !unit.state.is_idle()
        && begin.elapsed() < PROBATION
    {
        let has_lasted =
            |process: &processes::Process| process.age_seconds >= Some(PROBATION.as_secs());
        if node.processes(program)?.iter().any(has_lasted) {
            break;
        }
        std::thread::sleep(PROBATION / 32);
        node.host.forget_answers();
        unit = systemd::loaded_units(&node.host, &[&unit.name])?
            .pop()
            .unwrap_or(unit);
    }
    Ok(unit)
}

fn state_of(node: &Node, unit: &LoadedUnit) -> Result<ServiceState, FileError> {
    if unit.is_frozen {
        return Ok(ServiceState::Frozen);
    }
    if !unit.is_between_starts && !unit.state.is_idle() {
        return Ok(ServiceState::Runs);
    }
    // A service that is stopped while it is busy is killed, and counts as failed.
    if !unit.is_between_starts
        && ["success", "signal", "timeout"].contains(&unit.state.result.as_str())
    {
        return Ok(ServiceState::Stopped);
    }
    let journal = systemd::journal(&node.host, &unit.name, SystemTime::now() - JOURNAL_AGE)?;
    let mut message = pod_log::exit_of_service(&journal).join("; ");
    let mut culprit = culprit_of(&unit.name, &message);
    let setting = if message.contains(NO_CRI) {
        let settings = Settings::read(node, &[Path::new(CONTAINERD_CONFIG)])?;
        let journal = systemd::journal(&node.host, "containerd", SystemTime::now() - JOURNAL_AGE)?;
        if let Some(failure) = service_log::cri_failure(&journal) {
            message += &format!("; containerd logs: {failure}");
            culprit = culprit_of("containerd", &failure).or(Some(CONTAINERD_CONFIG));
            settings.named_in(&failure)
        } else {
            // containerd says nothing about a plugin that is in `disabled_plugins`.
            let mut names = ["io.containerd.grpc.v1.cri", "cri"].into_iter();
            names.find_map(|name| settings.with_word(name, true))
        }
    } else {
        Settings::of_service(node, &unit.name)?.named_in(&message)
    };
    Ok(ServiceState::Exits {
        culprit: culprit.map(PathBuf::from),
        message,
        setting,
    })
}

/// Returns the file that a service complains about without naming it.
fn culprit_of(unit: &str, message: &str) -> Option<&'static str> {
    // These are errors of the library bbolt.
    let is_of_database = ["freelist", "freepages", "invalid database", "page "]
        .iter()
        .any(|it| message.contains(it));
    if name_of(unit) == "containerd" && is_of_database {
        Some(CONTAINERD_DATABASE)
    } else if message.contains("failed to validate kubelet configuration") {
        Some(KUBELET_CONFIG)
    } else {
        let mut files = BALANCERS.iter().map(|(_, file)| *file);
        files.find(|file| message.contains(file))
    }
}

pub(super) fn frozen(subject: &Subject<'_>) -> Result<Vec<FrozenProcess>, FileError> {
    let mut programs = vec![KUBELET, "etcd", "kube-proxy", "kube-vip"];
    programs.extend(RUNTIMES.into_iter().chain(BALANCERS.map(|(name, _)| name)));
    programs.extend(Component::ALL.map(Component::name));
    let found = processes::frozen(&subject.node.host)?
        .into_iter()
        .filter_map(|process| {
            // nginx rewrites its command line to "nginx: worker process".
            let first = process.argv.first()?.split([':', ' ']).next()?;
            let has = |word: &str| process.argv.iter().any(|it| it == word);
            let program = match first.rsplit('/').next()? {
                "etcdha" if has("frontend") => frontend_job::NAME,
                "etcdha" if has("follow") => name_of(Schedule::FOLLOWER),
                name => programs.iter().find(|it| **it == name)?,
            };
            Some(FrozenProcess {
                program: program.to_owned(),
                pid: process.pid,
                started: process.started,
            })
        });
    Ok(found.collect())
}
