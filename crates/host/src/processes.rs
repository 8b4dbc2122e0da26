//! Finds and signals a host's processes, if they are visible from here.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use serde::{Deserialize, Serialize};

use super::files::{FileError, failed};
use super::host::Host;
use super::remote::Request;

/// Clock ticks in a second, as `/proc` counts them (`USER_HZ`).
const TICKS: u64 = 100;

/// A process and its command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Its id as seen from here.
    pub pid: u32,
    /// Its command line.
    pub argv: Vec<String>,
    /// Its start time in clock ticks since boot; 0 if that can't be read.
    pub started: u64,
    /// How long it has run, if that can be read.
    pub age_seconds: Option<u64>,
    /// The container that a kubelet started it in, if any.
    pub container: Option<PodContainer>,
    /// Its mount points whose source has been deleted. It can't see what has replaced that source.
    #[serde(default)]
    pub deleted_mounts: Vec<PathBuf>,
}

/// A container of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodContainer {
    pub pod_uid: String,
    pub name: String,
}

/// The signal that is sent to a process.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Stop {
    /// With SIGTERM.
    Terminate,
    /// With SIGKILL.
    Kill,
    /// SIGCONT lets a frozen process go on.
    Continue,
}

impl Process {
    /// True for the same process, as opposed to a later one with its id.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.pid, self.started, &self.argv) == (other.pid, other.started, &other.argv)
    }
}

/// True if the host's processes can be signalled. The PIDs below a mounted root refer to other
/// processes on this machine.
pub fn can_stop(host: &Host) -> bool {
    host.remote().is_some() || (host.is_local() && geteuid().is_root())
}

/// Signals a process that `of` has found, unless it has ended since.
///
/// # Errors
/// It may not be signalled, or the host can't be reached.
pub fn stop(host: &Host, process: &Process, stop: Stop) -> Result<(), FileError> {
    host.dispatch(Request::Stop(process.clone(), stop), |root| {
        signal(root, process, stop)
    })
}

fn signal(root: &Path, process: &Process, stop: Stop) -> Result<(), FileError> {
    let directory = root.join(format!("proc/{}", process.pid));
    let is_running = read_one(&directory, process.pid).is_some_and(|now| now.is_same(process));
    let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
    let signal = match stop {
        Stop::Terminate => Signal::TERM,
        Stop::Kill => Signal::KILL,
        Stop::Continue => Signal::CONT,
    };
    let sent = match pid {
        _ if root != Path::new("/") => Err(Errno::PERM),
        Some(pid) if is_running => kill_process(pid, signal),
        _ => Ok(()),
    };
    match sent {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(failed("signal", &directory)(error.into())),
    }
}

/// Finds the processes on a host whose first or second argument is a
/// program of that name.
///
/// They are read from the host's own `/proc`, or from this machine's if the root has none mounted;
/// then processes of other hosts may be included. Best effort, because a process may exit while it
/// is read.
pub(crate) fn of(host: &Host, program: &str) -> Result<Vec<Process>, FileError> {
    host.dispatch(Request::Processes(program.to_owned()), |root| {
        let own = read_all(&root.join("proc"), program);
        Ok(own
            .or_else(|| read_all(Path::new("/proc"), program))
            .unwrap_or_default())
    })
}

/// Finds the processes that a signal has suspended. Those with a terminal are left out, because a person
/// has suspended them there.
///
/// # Errors
/// The host can't be reached.
pub fn frozen(host: &Host) -> Result<Vec<Process>, FileError> {
    host.dispatch(Request::FrozenProcesses, |root| {
        let entries = fs::read_dir(root.join("proc"))
            .into_iter()
            .flatten()
            .flatten();
        let found = entries.filter_map(|entry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            is_frozen(&stat).then(|| read_one(&entry.path(), pid))?
        });
        Ok(found.collect())
    })
}

/// The third field of `/proc/PID/stat` is the state, and the seventh is the terminal (proc(5)).
fn is_frozen(stat: &str) -> bool {
    let rest = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    matches!(Vec::from_iter(rest.split(' '))[..], ["T", _, _, _, "0", ..])
}

/// Returns `None` if the directory lists no process at all.
fn read_all(proc: &Path, program: &str) -> Option<Vec<Process>> {
    let entries = fs::read_dir(proc).ok()?;
    let numbers = entries.filter_map(|entry| {
        let name = entry.ok()?.file_name();
        name.to_str()?.parse::<u32>().ok()
    });
    let mut pids: Vec<u32> = numbers.collect();
    pids.sort_unstable();
    if pids.is_empty() {
        return None;
    }
    let read = |pid: u32| read_one(&proc.join(pid.to_string()), pid);
    let is_wanted = |process: &Process| {
        let mut heads = process.argv.iter().take(2);
        // Another thread or another etcdha may be asking the program for its release.
        let prints_version = process.argv.last().is_some_and(|arg| arg == "--version");
        !prints_version && heads.any(|arg| arg.rsplit('/').next() == Some(program))
    };
    let uptime = fs::read_to_string(proc.join("uptime")).unwrap_or_default();
    let uptime: Option<u64> = uptime.split('.').next().and_then(|it| it.parse().ok());
    let complete = |process: Process| {
        let mounts = fs::read(proc.join(format!("{}/mountinfo", process.pid)));
        let mounts = mounts.unwrap_or_default();
        let mounts = String::from_utf8_lossy(&mounts);
        Process {
            age_seconds: uptime.map(|now| now.saturating_sub(process.started / TICKS)),
            container: container(&mounts),
            deleted_mounts: deleted_mounts(&mounts),
            ..process
        }
    };
    let wanted = pids.into_iter().filter_map(read).filter(is_wanted);
    Some(wanted.map(complete).collect())
}

/// The kubelet mounts `…/pods/UID/containers/NAME/ID` into each container, for its termination
/// message. The source of a mount is the fourth field of `mountinfo` (proc(5)).
fn container(mountinfo: &str) -> Option<PodContainer> {
    mountinfo.lines().find_map(|line| {
        // A container outlives the deletion of the kubelet's directory.
        let source = line.split(' ').nth(3)?.trim_end_matches("//deleted");
        let source: Vec<_> = source.split('/').collect();
        let [.., "pods", uid, "containers", name, _] = source[..] else {
            return None;
        };
        Some(PodContainer {
            pod_uid: uid.to_owned(),
            name: name.to_owned(),
        })
    })
}

/// The kernel appends `//deleted` to such a source. The mount point is the field after it.
fn deleted_mounts(mountinfo: &str) -> Vec<PathBuf> {
    let deleted = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let is_deleted = fields.next()?.ends_with("//deleted");
        fields.next().filter(|_| is_deleted).map(PathBuf::from)
    });
    deleted.collect()
}

fn read_one(directory: &Path, pid: u32) -> Option<Process> {
    let path: PathBuf = directory.join("cmdline");
    let bytes = fs::read(path).ok()?;
    let args = bytes.split(|byte| *byte == 0);
    let mut argv: Vec<String> = args
        .map(|arg| String::from_utf8_lossy(arg).into_owned())
        .collect();
    // The last argument is NUL-terminated, too.
    if argv.last().is_some_and(String::is_empty) {
        argv.pop();
    }
    let stat = fs::read_to_string(directory.join("stat")).unwrap_or_default();
    (!argv.is_empty()).then_some(Process {
        pid,
        argv,
        started: started(&stat).unwrap_or_default(),
        ..Process::default()
    })
}

/// The 22nd field of `/proc/PID/stat` (proc(5)). The second, the program's name in parentheses, may
/// hold blanks and parentheses itself.
fn started(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(") ")?;
    rest.split(' ').nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    #[test]
    fn a_container_is_known_after_the_directory_of_its_pod_was_deleted() {
        let line = "1 2 0:3 /var/lib/kubelet/pods/4d15/containers/etcd/9c//deleted /dev/termination-log rw";
        assert_eq!(container(line).unwrap().pod_uid, "4d15");
    }

    #[test]
    fn the_start_time_is_parsed_after_any_program_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 4711 10 11 12";
        assert_eq!(started(stat), Some(4711));
        assert_eq!(started("7 (a"), None);
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "the test needs the child's exit status"
    )]
    fn a_process_with_a_reused_pid_is_not_signalled() {
        use std::os::unix::process::ExitStatusExt;

        let mut child = std::process::Command::new("sleep")
            .arg("600")
            .spawn()
            .unwrap();
        let find = || {
            of(&Host::Local, "sleep")
                .unwrap()
                .into_iter()
                .find(|it| it.pid == child.id())
        };
        let found = std::iter::repeat_with(find).flatten().next().unwrap();
        let earlier = Process {
            started: found.started - 1,
            ..found.clone()
        };
        stop(&Host::Local, &earlier, Stop::Kill).unwrap();
        let mounted = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/proc", mounted.path().join("proc")).unwrap();
        assert!(stop(&Host::at(mounted.path()), &found, Stop::Kill).is_err());
        stop(&Host::Local, &found, Stop::Terminate).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    }

    #[test]
    fn a_mount_whose_source_was_deleted_is_listed() {
        let mounts = "1 0 8:1 /a/pki//deleted /etc/kubernetes/pki ro - ext4 /dev/sda1 rw\n\
                      2 0 8:1 /a/deleted /etc/ssl/certs ro - ext4 /dev/sda1 rw\n";
        assert_eq!(deleted_mounts(mounts), [Path::new("/etc/kubernetes/pki")]);
    }

    #[test]
    fn a_nodes_own_proc_is_preferred_over_this_machines() {
        let root = tempfile::tempdir().unwrap();
        // This test itself is a process of this host.
        let own = std::env::args().next().unwrap();
        let own = own.rsplit('/').next().unwrap().to_owned();
        assert!(
            of(&Host::at(root.path()), &own)
                .unwrap()
                .iter()
                .any(|p| p.pid == std::process::id())
        );
        for (pid, line) in [
            ("12", "/bin/kube-apiserver\0--v=2\0"),
            ("13", "sleep\0"),
            ("14", "/bin/kube-apiserver\0--version\0"),
        ] {
            let path = root.path().join("proc").join(pid).join("cmdline");
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, line.as_bytes(), 0o644).unwrap();
        }
        let found = of(&Host::at(root.path()), "kube-apiserver").unwrap();
        assert_eq!(
            found,
            [Process {
                pid: 12,
                argv: vec!["/bin/kube-apiserver".into(), "--v=2".into()],
                ..Process::default()
            }]
        );
        assert!(of(&Host::at(root.path()), &own).unwrap().is_empty());
    }
}
