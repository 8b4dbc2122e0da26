//! Snapshots of the generated files.

use super::*;
use crate::pod::StaticPod;

fn job() -> SnapshotJob {
    SnapshotJob {
        command: [
            "/usr/local/bin/etcdha",
            "snapshot",
            "schedule",
            "run",
            "/var/backups/etcd",
        ]
        .map(str::to_owned)
        .into(),
        image: "registry.example/etcdha:0.1.0".into(),
        on_calendar: "*-*-* 00/6:00:00 UTC".into(),
        cron: "0 0-23/6 * * *".into(),
        jitter_seconds: 300,
        read: vec!["/etc/kubernetes/pki/etcd".into()],
        write: vec!["/var/backups/etcd".into()],
        write_foreign: vec!["/var/lib/node_exporter".into()],
        has_time_zone: true,
        environment_file: "/etc/etcdha/snapshot.env".into(),
        secret: Some("etcdha-s3".into()),
        metrics: Some(("127.0.0.1".into(), 9379)),
        limits: ResourceList::default(),
        is_declared: false,
    }
}

#[test]
fn units_in_full() {
    let (service, timer) = render_units(&job()).unwrap();
    insta::assert_snapshot!(format!("{service}---\n{timer}"));
    assert!(is_ours(&service) && is_ours(&timer));
}

#[test]
fn the_static_pod_reads_as_a_pod_without_a_secret() {
    let text = render_static_pod(&job()).unwrap();
    let pod = StaticPod::parse(text.as_bytes()).unwrap();
    assert_eq!(pod.name(), "etcdha-snapshot");
    assert!(!text.contains("secretRef"));
    insta::assert_snapshot!(text);
}

#[test]
fn the_cron_job_in_full() {
    insta::assert_snapshot!(render_cron_job(&job()).unwrap());
}

#[test]
fn a_path_with_blanks_is_refused() {
    let mut job = job();
    job.write = vec!["/var/my backups".into()];
    assert!(render_units(&job).is_err());
    assert!(render_cron_job(&job).is_err());
}

#[test]
fn a_dollar_is_one_in_paths_and_two_in_commands() {
    let mut job = job();
    job.write = vec!["/srv/b$x".into()];
    job.command.push("/srv/b$x".into());
    let (service, _) = render_units(&job).unwrap();
    for line in [
        "RequiresMountsFor=/srv/b$x\n",
        "ReadWritePaths=-/srv/b$x\n",
        "ExecStartPre=+/bin/mkdir -p -m 0700 -- /srv/b$$x\n",
        " /srv/b$$x\nSuccessExitStatus",
    ] {
        assert!(service.contains(line), "{line}: {service}");
    }
}

#[test]
fn an_older_cluster_is_given_no_time_zone() {
    let mut job = job();
    assert!(render_cron_job(&job).unwrap().contains("timeZone: Etc/UTC"));
    job.has_time_zone = false;
    assert!(!render_cron_job(&job).unwrap().contains("timeZone"));
}

#[test]
fn the_status_file_is_found_in_units_and_manifests() {
    let mut job = job();
    assert_eq!(status_file_in(&render_units(&job).unwrap().0), None);
    let path = status_file(&[0xab; 32]);
    job.command
        .extend(["--status-file".to_owned(), path.display().to_string()]);
    for text in [
        render_units(&job).unwrap().0,
        render_static_pod(&job).unwrap(),
    ] {
        assert_eq!(status_file_in(&text), Some(path.clone()), "{text}");
    }
}

#[test]
fn the_follower_has_the_job_s_sandbox_and_a_declared_unit_is_recognised() {
    let mut job = job();
    let (service, _) = render_units(&job).unwrap();
    assert!(!is_declared(&service));
    job.is_declared = true;
    let follower = render_follower(&job, &["/bin/follow".to_owned()]).unwrap();
    assert!(is_ours(&follower) && is_declared(&follower));
    let sandbox = &service[service.find("UMask=").unwrap()..];
    for part in [sandbox, "Restart=always\n", "ExecStart=/bin/follow\n"] {
        assert!(follower.contains(part), "{part}: {follower}");
    }
}
