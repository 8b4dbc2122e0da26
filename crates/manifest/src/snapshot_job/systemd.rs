//! The service, its timer, and the service of a continuous backup (systemd.service(5), systemd.timer(5)).

use std::path::Path;

use super::{DECLARED, MARK, SnapshotJob, SnapshotJobError, path};
use crate::systemd::{quoted_path, quoted_word};

/// What differs between the two services. Each field but the first has whole lines.
struct Service {
    description: &'static str,
    unit: &'static str,
    start: &'static str,
    priority: &'static str,
}

const SNAPSHOT: Service = Service {
    description: "etcd snapshot by etcdha",
    unit: "",
    start: "Type=oneshot\n",
    priority: "Nice=10\nIOSchedulingClass=idle\n",
};

/// It has the usual priority, because writes are lost for as long as it has to wait.
const FOLLOWER: Service = Service {
    description: "Continuous backup of etcd by etcdha",
    unit: "StartLimitIntervalSec=0\n",
    start: "Restart=always\nRestartSec=5\n",
    priority: "",
};

fn marks(job: &SnapshotJob) -> String {
    [MARK, if job.is_declared { DECLARED } else { "" }].concat()
}

/// Renders `etcdha-snapshot.service` and `etcdha-snapshot.timer`.
///
/// # Errors
/// systemd does not accept one of the paths.
pub fn render_units(job: &SnapshotJob) -> Result<(String, String), SnapshotJobError> {
    let (marks, service) = (marks(job), service(&SNAPSHOT, job, &job.command)?);
    // Persistent: a run that was missed while the host was off starts after the next boot.
    let timer = format!(
        "{marks}[Unit]\n\
         Description=Times of etcd snapshots by etcdha\n\
         \n\
         [Timer]\n\
         OnCalendar={}\n\
         RandomizedDelaySec={}\n\
         AccuracySec=1s\n\
         Persistent=true\n\
         \n\
         [Install]\n\
         WantedBy=timers.target\n",
        job.on_calendar, job.jitter_seconds
    );
    Ok((service, timer))
}

/// Renders `etcdha-follow.service`, which runs `command` with the job's files and directories.
///
/// # Errors
/// As [`render_units`].
pub fn render_follower(job: &SnapshotJob, command: &[String]) -> Result<String, SnapshotJobError> {
    Ok(service(&FOLLOWER, job, command)? + "\n[Install]\nWantedBy=multi-user.target\n")
}

fn service(
    kind: &Service,
    job: &SnapshotJob,
    command: &[String],
) -> Result<String, SnapshotJobError> {
    let command: Vec<_> = command.iter().map(|word| quoted_word(word)).collect();
    let command = command.join(" ");
    let environment = path(&job.environment_file)?.replace('%', "%%");
    let (mut mounts, mut own_directories) = (String::new(), String::new());
    let (mut writable, mut mkdir_lines) = (String::new(), String::new());
    let own = job.write.iter().map(|directory| (directory, true));
    let others = job.write_foreign.iter().map(|directory| (directory, false));
    for (directory, is_own) in own.chain(others) {
        if ["/tmp", "/var/tmp"]
            .iter()
            .any(|own| directory.starts_with(own))
        {
            let directory = directory.display().to_string();
            return Err(SnapshotJobError::Temporary(directory));
        }
        let directory = path(directory)?;
        let quoted = quoted_path(directory);
        // With "-": systemd 252 also applies it to the mkdir that creates the directory.
        writable += &format!("ReadWritePaths=-{quoted}\n");
        if is_own {
            mounts += &format!("RequiresMountsFor={quoted}\n");
            own_directories += &format!(" {}", quoted_word(directory));
            continue;
        }
        // Another user reads it, so each level is named: -m is not applied to parents. A failure
        // here must not keep the snapshot from being saved.
        let levels = Path::new(directory).ancestors();
        let mut levels: Vec<_> = levels.filter(|level| level.parent().is_some()).collect();
        levels.reverse();
        let levels = levels.iter().map(|it| quoted_word(&it.to_string_lossy()));
        let levels = Vec::from_iter(levels).join(" ");
        mkdir_lines += &format!("ExecStartPre=-+/bin/mkdir -p -m 0755 -- {levels}\n");
    }
    // With "+" it may write outside of ReadWritePaths (systemd.service(5)).
    if !own_directories.is_empty() {
        mkdir_lines += &format!("ExecStartPre=+/bin/mkdir -p -m 0700 --{own_directories}\n");
    }
    let Service {
        description,
        unit,
        start,
        priority,
    } = kind;
    let marks = marks(job);
    // The environment file holds secrets, and may be absent if no store is used. etcdha exits with
    // 130 when it is stopped. The whole host stays readable, because its files go into the backup.
    Ok(format!(
        "{marks}[Unit]\n\
         Description={description}\n\
         Wants=network-online.target\n\
         After=network-online.target time-sync.target\n\
         {unit}\
         {mounts}\
         \n\
         [Service]\n\
         {start}\
         EnvironmentFile=-{environment}\n\
         {mkdir_lines}\
         ExecStart={command}\n\
         SuccessExitStatus=130\n\
         {priority}\
         UMask=0077\n\
         NoNewPrivileges=yes\n\
         PrivateTmp=yes\n\
         ProtectHome=read-only\n\
         ProtectSystem=strict\n\
         StateDirectory=etcdha\n\
         {writable}"
    ))
}
