//! Tests of installation plans, from constructed facts.

use std::path::Path;
use std::time::Duration;

use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_inventory::node_setup::HostProgram;
use etcdha_inventory::node_setup::{BackupJobs, FoundFile, JobHost};
use etcdha_manifest::snapshot_job::{SnapshotJob, status_file};
use etcdha_model::ResourceList;
use etcdha_steps::InstallProgram;

use super::host_files::HostFiles;
use super::state::Observed;
use super::*;

/// Returns m1 with these files.
fn job_host(files: &[(&Path, &str)]) -> JobHost {
    let mut host = etcdha_examples::job_host(&"m1".parse().unwrap());
    for (path, text) in files {
        host.services.files.insert(path.to_path_buf(), found(text));
    }
    host
}

fn found(text: &str) -> FoundFile {
    FoundFile {
        bytes: text.into(),
        mode: 0o600,
    }
}

/// A host that has nothing yet.
fn host(name: &str, file: JobFile) -> ScheduleHost {
    let request = InstallRequest {
        name: name.parse().unwrap(),
        root: "/".into(),
        file,
        job: SnapshotJob {
            command: vec!["/usr/local/bin/etcdha".into()],
            image: "localhost/etcdha:1".into(),
            on_calendar: "daily".into(),
            cron: "0 0 * * *".into(),
            jitter_seconds: 0,
            read: Vec::new(),
            write: Vec::new(),
            write_foreign: Vec::new(),
            has_time_zone: true,
            environment_file: "/etc/etcdha/snapshot.env".into(),
            secret: None,
            metrics: None,
            limits: ResourceList::default(),
            is_declared: false,
        },
        directory: file.default_directory().into(),
        copies: Vec::new(),
        status_file: Some(status_file(&[0; 32])),
        follower: None,
        carried: None,
        new_archive: None,
    };
    let program = HostProgram::Install(InstallProgram {
        path: "/usr/local/bin/etcdha".into(),
        sha256: String::new(),
        replaces: None,
    });
    let observed = Observed {
        can_run: true,
        program: (file == JobFile::Systemd).then_some(program),
        ..Observed::default()
    };
    let texts = rendered(&request).unwrap();
    (request, texts, observed)
}

/// A host whose schedule is installed, and whose last run ended with `error`.
fn installed(file: JobFile, error: Option<&str>) -> ScheduleHost {
    let (request, texts, mut observed) = host("m1", file);
    for (name, text) in &texts {
        let path = request.directory.join(name);
        observed.files.insert(path, text.clone().into());
    }
    let record = last_run(error).to_json().into();
    observed.files.insert(status_file(&[0; 32]), record);
    (observed.timer_is_on, observed.program) = (true, None);
    (request, texts, observed)
}

fn last_run(error: Option<&str>) -> LastRun {
    LastRun {
        finished_at: "2026-02-03T06:00:00Z".parse().unwrap(),
        duration_seconds: 60,
        every_seconds: 3600,
        jitter_seconds: 300,
        snapshot: None,
        error: error.map(str::to_owned),
        files: None,
        is_elsewhere: None,
        is_signed: false,
        last_saved: None,
        before_empty_start: None,
    }
}

fn steps(hosts: &[ScheduleHost]) -> Vec<String> {
    let plan = plan(hosts, Duration::from_secs(600)).unwrap();
    let steps = plan.steps.iter();
    steps.map(|it| format!("{} {}", it.on, it.action)).collect()
}

const RUN: &str = "m1 run etcdha-snapshot.service once (≤ 10m)";
const START: &str = "m1 enable and start etcdha-snapshot.timer";

#[test]
fn no_timer_starts_before_every_host_has_saved_a_snapshot() {
    let hosts = ["m1", "m2"].map(|name| host(name, JobFile::Systemd));
    insta::assert_snapshot!(steps(&hosts).join("\n"), @r"
    m1 copy etcdha to /usr/local/bin/etcdha
    m2 copy etcdha to /usr/local/bin/etcdha
    m1 write etcdha-snapshot.service
    m1 write etcdha-snapshot.timer
    m2 write etcdha-snapshot.service
    m2 write etcdha-snapshot.timer
    m1 run etcdha-snapshot.service once (≤ 10m)
    m2 run etcdha-snapshot.service once (≤ 10m)
    m1 enable and start etcdha-snapshot.timer
    m2 enable and start etcdha-snapshot.timer
    ");
}

#[test]
fn a_job_runs_again_unless_it_is_known_to_work() {
    let after = |change: fn(&mut ScheduleHost)| {
        let mut host = installed(JobFile::Systemd, None);
        change(&mut host);
        steps(&[host])
    };
    assert_eq!(after(|_| ()), [""; 0]);
    assert_eq!(after(|host| host.2.timer_is_on = false), [RUN, START]);
    assert_eq!(after(|host| host.2.service_failed = true), [RUN]);
    assert_eq!(steps(&[installed(JobFile::Systemd, Some("full"))]), [RUN]);
    let stop = "m1 stop and disable etcdha-snapshot.timer";
    let write = "m1 write etcdha-snapshot.timer";
    let changed = after(|host| host.1[1].1.push('\n'));
    assert_eq!(changed, [stop, write, RUN, START]);
}

#[test]
fn a_follower_is_enabled_after_it_has_worked_and_goes_with_its_flag() {
    let follower = install::Follower {
        command: vec!["/usr/local/bin/etcdha".into()],
        status_file: status_file(&[1; 32]),
    };
    let mut host = installed(JobFile::Systemd, None);
    host.0.follower = Some(follower.clone());
    host.1 = rendered(&host.0).unwrap();
    let start = [
        "m1 start etcdha-follow.service and see it work (≤ 10m)",
        "m1 enable and start etcdha-follow.service",
    ];
    let new = steps(std::slice::from_ref(&host));
    let write = "m1 write etcdha-follow.service";
    assert_eq!(new[1..], [write, RUN, start[0], START, start[1]]);

    let unit = host.0.directory.join(FOLLOWER);
    host.2.files.insert(unit, host.1[2].1.clone().into());
    (host.2.has_follower, host.2.follower_is_on) = (true, true);
    let stop = "m1 stop and disable etcdha-follow.service";
    assert_eq!(
        steps(std::slice::from_ref(&host)),
        [stop, start[0], start[1]]
    );
    let status = r#"{"updatedAt": "2026-02-03T06:00:00Z", "savedRevision": 7}"#;
    host.2.files.insert(follower.status_file, status.into());
    assert_eq!(steps(std::slice::from_ref(&host)), [""; 0]);

    host.0.follower = None;
    host.1.pop();
    assert_eq!(steps(&[host]), [stop]);
}

#[test]
fn a_changed_pod_is_not_credited_with_an_earlier_run() {
    let mut host = installed(JobFile::StaticPod, None);
    assert_eq!(steps(std::slice::from_ref(&host)), [""; 0]);
    host.1[0].1.push('\n');
    insta::assert_snapshot!(steps(&[host]).join("\n"), @r"
    m1 remove the record of an earlier run
    m1 write etcdha-snapshot.yaml
    m1 wait for the pod's first snapshot (≤ 10m)
    ");
}

#[test]
fn a_job_that_can_not_be_started_is_called_untested() {
    let mut host = host("m1", JobFile::Systemd);
    (host.2.can_run, host.2.program) = (false, Some(HostProgram::Missing));
    let hosts = [host];
    assert_eq!(steps(&hosts).len(), 2);
    let notes = plan(&hosts, Duration::ZERO).unwrap().notes;
    assert!(notes[0].contains("etcdha is missing"), "{notes:?}");
    assert!(notes[1].contains("untested"), "{notes:?}");
    assert!(next_commands(&hosts).contains("systemctl start etcdha-snapshot.service"));
}

#[test]
fn a_file_is_copied_only_to_a_host_that_lacks_it_and_stays_out_of_the_plan() {
    let named = Path::new("/home/ada/s3");
    let provide = |jobs: &BackupJobs, host: &JobHost| {
        let mut files = HostFiles::new(jobs, host);
        let path = files.provide(named, "s3-credentials", "name one");
        path.map(|path| (path, files.copies))
    };
    let mut jobs = BackupJobs::default();
    let Err(ScheduleError::Refused(refusal)) = provide(&jobs, &job_host(&[])) else {
        panic!("nobody has the file");
    };
    assert_eq!(refusal.id.as_str(), "schedule-file-missing");

    jobs.operator_files.insert(named.to_owned(), found("hush"));
    let (copy, steps) = provide(&jobs, &job_host(&[])).unwrap();
    assert_eq!(copy, Path::new("/etc/etcdha/snapshot/s3-credentials"));
    assert_eq!(steps.len(), 1);
    assert!(!serde_json::to_string(&steps).unwrap().contains("hush"));
    let mut host = job_host(&[(&copy, "hush")]);
    assert_eq!(provide(&jobs, &host).unwrap(), (copy, Vec::new()));
    host.existing.insert(named.to_owned());
    assert_eq!(
        provide(&jobs, &host).unwrap(),
        (named.to_owned(), Vec::new())
    );
}

#[test]
fn a_removal_stops_the_job_before_it_takes_its_files() {
    assert!(plan_removal(&[(&job_host(&[])).into()]).unwrap().is_empty());
    let copies = Path::new(COPIES);
    let mut m1 = job_host(&[
        (&copies.join("environment"), "hush"),
        (&copies.join("of-the-operator"), ""),
    ]);
    for kind in [JobFile::Systemd, JobFile::StaticPod] {
        let (request, texts, _) = host("m1", kind);
        for (name, text) in texts {
            m1.services
                .files
                .insert(request.directory.join(name), found(&text));
        }
    }
    let installed = InstalledSchedule {
        timer_is_enabled: true,
        running: vec![SERVICE],
        ..(&m1).into()
    };
    let plan = plan_removal(&[installed]).unwrap();
    let steps: Vec<_> = plan.steps.iter().map(|it| it.action.to_string()).collect();
    insta::assert_snapshot!(steps.join("\n"), @r"
    stop and disable etcdha-snapshot.timer
    stop etcdha-snapshot.service
    remove /etc/systemd/system/etcdha-snapshot.timer
    remove /etc/systemd/system/etcdha-snapshot.service
    remove /etc/kubernetes/manifests/etcdha-snapshot.yaml
    delete the store's credentials
    ");
    assert!(!serde_json::to_string(&plan).unwrap().contains("hush"));

    let timer = Path::new("/etc/systemd/system").join(TIMER);
    m1.services.files.insert(timer, found("[Timer]\n"));
    let refusal = plan_removal(&[(&m1).into()]).unwrap_err();
    assert_eq!(refusal.id.as_str(), "file-exists");
}

#[test]
fn a_pod_is_not_installed_if_another_program_has_its_port() {
    let (mut request, _, mut observed) = host("m1", JobFile::StaticPod);
    request.job.metrics = Some(("127.0.0.1".into(), 9379));
    let texts = rendered(&request).unwrap();
    let refusal = |observed: &Observed, listeners: [&str; 2]| {
        let observed = Observed {
            listeners: listeners.map(|address| address.parse().unwrap()).into(),
            ..observed.clone()
        };
        plan(
            &[(request.clone(), texts.clone(), observed)],
            Duration::ZERO,
        )
        .err()
    };
    assert!(refusal(&observed, ["10.0.0.1:9379", "127.0.0.1:2379"]).is_none());
    let taken = ["127.0.0.1:9379", "[::]:9380"];
    let fix = refusal(&observed, taken).unwrap().fix;
    assert!(fix.ends_with("--metrics-listen 127.0.0.1:9381"), "{fix}");
    let (name, text) = &texts[0];
    observed
        .files
        .insert(request.directory.join(name), text.clone().into());
    assert!(
        refusal(&observed, taken).is_none(),
        "it is the pod's own port"
    );
}
