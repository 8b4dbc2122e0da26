//! Collects the backup jobs of hosts, and the files that a schedule names. It changes nothing.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use etcdha_clients::s3::S3Credentials;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::node::check::listeners;
use etcdha_host::scratch_dir::ScratchDir;
use etcdha_host::{parallel_map, scratch, stat, systemd};
use etcdha_inventory::Part;
use etcdha_inventory::node_setup::{BackupJobs, CarriedArchive, JobHost, Services};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::snapshot_job::STATUS_DIR;
use etcdha_model::{MemberSpec, Role};
use etcdha_planner::commands::schedule::{
    COPIED_NAMES, COPIES, FOLLOWER, JobFile, PACKAGED_UNITS, SERVICE, ScheduleRequest, TIMER,
    carried_path, is_carried, job_files, recipients_in,
};
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::FileToPut;
use zeroize::Zeroizing;

use crate::Cluster;
use crate::hosts::files::operator_node;
use crate::hosts::services::{add_files, add_unit, read_file};
use crate::hosts::survey::Survey;
use crate::hosts::{identity, program};
use crate::snapshot::files::{CarriedFiles, FileSources};

/// Reads the `chosen` members for a schedule. `cluster_file` goes into the backups, if they are encrypted.
///
/// # Errors
/// A file or systemd's state can't be read.
pub fn observe_members(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    cluster_file: &Path,
    chosen: &[&MemberSpec],
) -> Result<BackupJobs, FileError> {
    observe_with_files(schedule, spec, (cluster_file, None), chosen)
}

/// Like [`observe_members`], for a plan that first gives the cluster file this text.
///
/// # Errors
/// As [`observe_members`].
pub fn observe_members_after_edit(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    (cluster_file, text): (&Path, &str),
    chosen: &[&MemberSpec],
) -> Result<BackupJobs, FileError> {
    let directory = ScratchDir::begin(&scratch::directory(None, cluster_file)?, "etcdha-file")?;
    let edited = directory.path().join("etcdha.yaml");
    files::write_new(&edited, text.as_bytes(), 0o600)?;
    observe_with_files(schedule, spec, (cluster_file, Some(&edited)), chosen)
}

fn observe_with_files(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    cluster_file: (&Path, Option<&Path>),
    chosen: &[&MemberSpec],
) -> Result<BackupJobs, FileError> {
    let mut jobs = observe_bare_hosts(schedule, spec, chosen)?;
    if !schedule.job.encoding.recipients.is_empty() {
        jobs.carried = Some(carried(schedule, spec, cluster_file, chosen, &jobs.hosts)?);
    }
    Ok(jobs)
}

/// Like [`observe_members`], for hosts that have no cluster whose files could be archived.
pub(crate) fn observe_bare_hosts(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    chosen: &[&MemberSpec],
) -> Result<BackupJobs, FileError> {
    let hosts = parallel_map(chosen, |member| observe_member(schedule, spec, member));
    let mut jobs = BackupJobs {
        hosts: hosts.into_iter().collect::<Result<_, _>>()?,
        credentials_problem: credentials_problem(schedule)?,
        ..BackupJobs::default()
    };
    for path in schedule.provided_files() {
        let is_needed = jobs.hosts.iter().any(|host| !host.existing.contains(&path));
        if is_needed && let Some(file) = read_file(&operator_node(), &path)? {
            jobs.operator_files.insert(path, file);
        }
    }
    Ok(jobs)
}

/// Reads this machine as a host outside the cluster. If the files are `only_printed`, it does not look
/// at what is installed.
///
/// # Errors
/// The directory for the files is missing, or a file or systemd's state can't be read.
pub fn observe_this_machine(
    schedule: &ScheduleRequest,
    only_printed: bool,
) -> Result<BackupJobs, FileError> {
    let node = operator_node();
    let host = if only_printed {
        unread(&node)?
    } else {
        observe_target(schedule, &node)?
    };
    Ok(BackupJobs {
        hosts: vec![host],
        credentials_problem: credentials_problem(schedule)?,
        ..BackupJobs::default()
    })
}

/// Adds the members and the `absent` nodes that have a job, although they are not to get one.
///
/// # Errors
/// A host can't be read.
pub fn add_leftovers(
    jobs: &mut BackupJobs,
    spec: &Cluster,
    absent: &[&MemberSpec],
) -> Result<(), FileError> {
    // An entry may stay in the file while its address goes to a new member.
    let is_reused = |node: &MemberSpec| spec.members.iter().any(|it| it.address == node.address);
    let absent = absent
        .iter()
        .copied()
        .filter(|node| !node.is_worker() && !is_reused(node));
    let others = spec.all_but_workers().chain(absent);
    let others = others.filter(|member| jobs.hosts.iter().all(|host| host.name != member.name));
    let found = parallel_map(others, |member| {
        let node = spec.node(member);
        let service = Path::new(JobFile::Systemd.default_directory()).join(SERVICE);
        if node.host.login_error().is_some() || !stat::exists(node.path(service))? {
            return Ok(None);
        }
        let mut with_member = spec.spec.clone();
        if spec.member(&member.name).is_none() {
            with_member.members.push(member.clone());
        }
        let is_right_host = identity::ensure(&spec.with_spec(with_member), [member]).is_ok();
        is_right_host.then(|| find_installed(&node)).transpose()
    });
    for host in found {
        jobs.hosts.extend(host?);
    }
    Ok(())
}

/// Reads the units, the manifest and the copied files of a host's jobs.
///
/// # Errors
/// A file or systemd's state can't be read.
pub fn find_installed(node: &Node) -> Result<JobHost, FileError> {
    let mut host = unread(node)?;
    host.is_controllable = systemd::is_controllable(&node.host)?;
    let services = &mut host.services;
    add_files(services, node, job_files())?;
    for (target, unit) in [
        ("timers.target", TIMER),
        ("multi-user.target", SERVICE),
        ("multi-user.target", FOLLOWER),
    ] {
        // systemctl can't stop a unit that has no file.
        let has_own = services.files.keys().any(|path| path.ends_with(unit));
        if has_own || stat::exists(node.path(PACKAGED_UNITS).join(unit))? {
            add_unit(services, node, target, unit)?;
        }
    }
    let mut copies = paths_in(node, COPIES)?;
    copies.retain(|path| is_carried(path) || COPIED_NAMES.iter().any(|name| path.ends_with(name)));
    add_files(services, node, copies)?;
    Ok(host)
}

/// Returns the recipients of the jobs on the hosts that can be read.
pub(crate) fn installed_recipients(spec: &Cluster) -> Vec<String> {
    let _observation = Survey::of(&[Part::Schedules]).begin(spec);
    let hosts = parallel_map(spec.backup_hosts(), |it| find_installed(&spec.node(it)));
    let files = hosts
        .iter()
        .flatten()
        .flat_map(|it| it.services.files.values());
    let named = files.flat_map(|file| recipients_in(&String::from_utf8_lossy(&file.bytes)));
    Vec::from_iter(BTreeSet::from_iter(named))
}

/// Returns a host of which nothing that is installed has been read.
fn unread(node: &Node) -> Result<JobHost, FileError> {
    Ok(JobHost {
        name: node.name.clone(),
        root: node.host.root().shown(),
        shows_processes: node.host.can_run(),
        is_controllable: false,
        usual_program: program::default_path(node)?,
        services: Services::default(),
        existing: [].into(),
        apiserver_tls: None,
        listeners: Vec::new(),
    })
}

fn paths_in(node: &Node, directory: &str) -> Result<Vec<PathBuf>, FileError> {
    let names = files::list(node.path(directory))?.into_iter();
    Ok(names.map(|name| Path::new(directory).join(name)).collect())
}

/// Reads a host on which the schedule is to be installed.
fn observe_target(schedule: &ScheduleRequest, node: &Node) -> Result<JobHost, FileError> {
    let directory = &schedule.directory;
    if !schedule.is_only_printed {
        files::require_dir(node.path(directory))?;
    }
    if schedule.file == JobFile::CronJob
        || directory != Path::new(schedule.file.default_directory())
    {
        let mut host = unread(node)?;
        let names = schedule.file.names().iter().chain([&FOLLOWER]);
        add_files(
            &mut host.services,
            node,
            names.map(|name| directory.join(name)),
        )?;
        return Ok(host);
    }
    let mut host = find_installed(node)?;
    let can_run = if schedule.file == JobFile::Systemd {
        let path = schedule
            .binary
            .as_ref()
            .map_or(host.usual_program.clone(), PathBuf::from);
        let found = program::observe(node, &path)?;
        host.services.program = Some((path, found));
        host.is_controllable
    } else {
        if host.shows_processes {
            host.listeners = listeners(node)?;
        }
        host.shows_processes
    };
    if can_run {
        let mut records = paths_in(node, STATUS_DIR)?;
        records.retain(|path| path.extension().is_some_and(|ending| ending == "json"));
        add_files(&mut host.services, node, records)?;
    }
    Ok(host)
}

fn observe_member(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<JobHost, FileError> {
    let node = spec.node(member);
    let mut host = observe_target(schedule, &node)?;
    host.apiserver_tls = apiserver_tls(&node)?;
    let of_apiserver = host.apiserver_tls.clone().into_iter().flatten();
    for path in schedule
        .named_paths(spec, &member.name)
        .into_iter()
        .chain(of_apiserver)
    {
        if stat::at(node.path(&path))?.is_some() {
            host.existing.insert(path);
        }
    }
    if host.existing.contains(&schedule.environment_file) {
        add_files(
            &mut host.services,
            &node,
            [schedule.environment_file.clone()],
        )?;
    }
    Ok(host)
}

/// Returns the files with which the host's apiserver connects to etcd, if it has one.
fn apiserver_tls(node: &Node) -> Result<Option<[PathBuf; 3]>, FileError> {
    let manifest = node.read(Path::new(&Component::Apiserver.manifest()))?;
    let pod = manifest.and_then(|it| ComponentPod::parse(Component::Apiserver, &it).ok());
    Ok(pod.and_then(|pod| {
        let file = |flag: &str| pod.flag(flag).map(PathBuf::from);
        Some([
            file("etcd-cafile")?,
            file("etcd-certfile")?,
            file("etcd-keyfile")?,
        ])
    }))
}

/// Tries the credentials that the cluster file names. A file that this machine lacks may be on the hosts.
fn credentials_problem(schedule: &ScheduleRequest) -> Result<Option<String>, FileError> {
    let Some(path) = schedule
        .job
        .store
        .credentials
        .as_ref()
        .filter(|_| schedule.is_declared)
    else {
        return Ok(None);
    };
    let Some(bytes) = files::read_optional(path)?.map(Zeroizing::new) else {
        return Ok(None);
    };
    let parsed = S3Credentials::parse(std::str::from_utf8(&bytes).unwrap_or_default());
    Ok(parsed.err().map(|error| error.to_string()))
}

/// Lists the files of the other hosts, and has them encrypted if a host lacks their archive.
fn carried(
    schedule: &ScheduleRequest,
    spec: &Cluster,
    (cluster_file, edited): (&Path, Option<&Path>),
    chosen: &[&MemberSpec],
    hosts: &[JobHost],
) -> Result<CarriedArchive, FileError> {
    // A pod sees only the directories that are mounted into it.
    let mut reads_master = schedule.file == JobFile::Systemd;
    for member in chosen {
        let has = |path: &str| stat::exists(spec.node(member).path(path));
        let is_to_join =
            schedule.is_declared && member.roles.contains(&Role::ControlPlane) && !has(ADMIN_CONF)?;
        reads_master &= is_to_join || has(&Component::Apiserver.manifest())?;
    }
    let sources = FileSources {
        cluster: Some((spec.for_inspection(), cluster_file.to_owned())),
        carried: None,
    };
    let listed = CarriedFiles::list(
        &sources,
        &schedule.job.encoding.recipients,
        reads_master,
        edited,
    );
    let path = carried_path(&listed.digest);
    if hosts
        .iter()
        .all(|host| host.services.files.contains_key(&path))
    {
        return Ok(CarriedArchive { path, file: None });
    }
    let tar = listed.encrypt().to_tar().map_err(|error| FileError {
        action: "make",
        path: path.clone(),
        source: io::Error::other(error.to_string()),
    })?;
    let file = FileToPut {
        path: path.clone(),
        mode: 0o600,
        contents: Zeroizing::new(tar),
    };
    Ok(CarriedArchive {
        path,
        file: Some(file),
    })
}
