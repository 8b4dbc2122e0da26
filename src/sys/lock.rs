//! One run at a time: an advisory lock on a file, released by the kernel when its holder dies.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use super::far::{self, Ended, Failure, FarHost, Job, NoAnswer, decoded, encoded};
use super::files::{self, FileError};
use super::machine;
use super::trust::{self, Distrusted};

/// The job of a far end that holds a lock.
pub(super) const JOB: &str = "lock";

/// Pause between two looks whether it is still wanted.
const INTERVAL: Duration = Duration::from_millis(20);

/// A held lock; dropping it releases it.
#[derive(Debug)]
pub struct RunLock {
    _held: Held,
}

#[derive(Debug)]
enum Held {
    Here {
        _file: File,
    },
    /// By the far end.
    There {
        _hold: far::Held,
    },
}

/// Why there is no lock.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another run holds it.
    #[error("another run holds {path}: {holder}", path = path.display())]
    Held {
        /// The lock file.
        path: PathBuf,
        /// What that run wrote about itself.
        holder: String,
    },
    /// The lock file is somebody else's, or could be: whoever holds it open keeps every run away.
    #[error(transparent)]
    Distrusted(#[from] Distrusted),
    /// The lock file can't be opened.
    #[error(transparent)]
    File(#[from] FileError),
}

impl RunLock {
    /// Takes the lock without waiting; `holder` tells others who has it.
    pub fn take(path: &Path, holder: &str) -> Result<Self, LockError> {
        if let Some((host, path)) = far::host_of(path) {
            return take_there(&host, &path, holder);
        }
        if let Some(parent) = path.parent() {
            files::ensure_dir(parent, 0o700)?;
        }
        let fail = |source| FileError {
            doing: "lock",
            path: path.to_owned(),
            source,
        };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            // A link in its place would have us write into what it leads to.
            .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
            .open(path)
            .map_err(fail)?;
        trust::demand_of(path, &file.metadata().map_err(fail)?)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(std::fs::TryLockError::WouldBlock) => {
                let mut holder = String::new();
                file.read_to_string(&mut holder).map_err(fail)?;
                return Err(LockError::Held {
                    path: path.to_owned(),
                    holder,
                });
            }
            Err(std::fs::TryLockError::Error(error)) => return Err(fail(error).into()),
        }
        match write_holder(&mut file, holder) {
            // It is held all the same, and a full disk must not stop the way back.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => written.map_err(fail)?,
        }
        let _held = Held::Here { _file: file };
        Ok(Self { _held })
    }
}

/// What a lock says of its holder: who it is, where, and since when.
pub fn holder(command: &str) -> String {
    let names = ["SUDO_USER", "USER", "LOGNAME"];
    let mut names = names.iter().filter_map(|name| std::env::var(name).ok());
    let user = names.find(|name| !name.is_empty());
    let user = user.unwrap_or_else(|| format!("user {}", rustix::process::geteuid().as_raw()));
    format!(
        "etcdha {command}, pid {}, {user} on {}, since {:.0}",
        std::process::id(),
        machine::name(),
        jiff::Timestamp::now()
    )
}

/// Why a far end holds no lock.
#[derive(Debug, Serialize, Deserialize)]
enum Refused {
    Held(PathBuf, String),
    Distrusted(PathBuf, String, String),
    File(Failure),
}

/// True where a lock says that a process of this machine has it which is gone. Its connection to the lock's host has ended
/// somewhere on the way, and the host has not noticed yet.
fn is_left_behind(holder: &str) -> bool {
    let is_ours = holder.contains(&format!(" on {}, since ", machine::name()));
    let pid = holder
        .split_once(", pid ")
        .and_then(|(_, rest)| rest.split_once(','));
    let pid = pid.and_then(|(pid, _)| pid.parse::<u32>().ok());
    is_ours && pid.is_some_and(|pid| !Path::new("/proc").join(pid.to_string()).exists())
}

/// As [`take_once`], but waits for the host to let go of what nobody holds any more.
fn take_there(host: &Arc<FarHost>, path: &Path, holder: &str) -> Result<RunLock, LockError> {
    let begin = Instant::now();
    loop {
        match take_once(host, path, holder) {
            Err(LockError::Held { holder, .. })
                if is_left_behind(&holder) && begin.elapsed() < host.letting_go() =>
            {
                tracing::info!("{}: waiting for the end of {holder}", host.name());
                thread::sleep(INTERVAL * 10);
            }
            taken => return taken,
        }
    }
}

fn take_once(host: &Arc<FarHost>, path: &Path, holder: &str) -> Result<RunLock, LockError> {
    let at = |path: PathBuf| host.root().join(super::links::inside(&path));
    let refused = match Arc::clone(host).hold(JOB, encoded(&(path, holder))) {
        Ok(hold) => {
            let _held = Held::There { _hold: hold };
            return Ok(RunLock { _held });
        }
        Err(NoAnswer::Lost(why)) => return Err(host.lost(&why).into()),
        Err(NoAnswer::Failed(why)) => decoded(&why),
    };
    let refused: Refused = refused.map_err(|error| host.lost(&error.to_string()))?;
    Err(match refused {
        Refused::Held(path, holder) => LockError::Held {
            path: at(path),
            holder,
        },
        Refused::Distrusted(path, why, fix) => {
            let path = at(path);
            Distrusted { path, why, fix }.into()
        }
        Refused::File(failure) => failure.error(host.root()).into(),
    })
}

/// Holds a lock here for a run on another machine.
pub(super) fn hold(job: &Job<'_>) -> Ended {
    let order = decoded::<(PathBuf, String)>(&job.order);
    let (path, holder) = order.map_err(|error| encoded(&error.to_string()))?;
    let _lock = RunLock::take(&path, &holder).map_err(|error| {
        encoded(&match error {
            LockError::Held { path, holder } => Refused::Held(path, holder),
            LockError::Distrusted(it) => Refused::Distrusted(it.path, it.why, it.fix),
            LockError::File(error) => Refused::File(Failure::of(&error)),
        })
    })?;
    (job.tell)(encoded(&()));
    while !job.is_ended.load(Ordering::Relaxed) {
        thread::sleep(INTERVAL);
    }
    Ok(encoded(&()))
}

fn write_holder(file: &mut File, holder: &str) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(holder.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_is_told_who_holds_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("locks/prod.lock");
        let first = RunLock::take(&path, "member add, pid 7").unwrap();
        let Err(LockError::Held { holder, .. }) = RunLock::take(&path, "other") else {
            panic!("two runs hold one lock")
        };
        assert_eq!(holder, "member add, pid 7");
        drop(first);
        RunLock::take(&path, "third").unwrap();
    }

    #[test]
    fn only_a_process_of_this_machine_is_known_to_be_gone() {
        let gone = u32::MAX; // Higher than any.
        let own = holder("member add");
        let pid = format!("pid {}", std::process::id());
        assert!(!is_left_behind(&own), "{own}");
        let left = own.replace(&pid, &format!("pid {gone}"));
        assert!(is_left_behind(&left), "{left}");
        let elsewhere = format!(" on {}x, since ", machine::name());
        let elsewhere = left.replace(&format!(" on {}, since ", machine::name()), &elsewhere);
        assert!(!is_left_behind(&elsewhere), "{elsewhere}");
        assert!(!is_left_behind(""));
    }

    #[test]
    fn a_link_or_a_file_of_others_is_no_lock() {
        let dir = tempfile::tempdir().unwrap();
        let (victim, link) = (dir.path().join("victim"), dir.path().join("a.lock"));
        files::write_atomic(&victim, b"precious", 0o600).unwrap();
        std::os::unix::fs::symlink(&victim, &link).unwrap();
        assert!(matches!(RunLock::take(&link, "x"), Err(LockError::File(_))));
        assert_eq!(files::read(&victim).unwrap(), b"precious");
        files::change_mode(&victim, 0o666).unwrap();
        let refused = RunLock::take(&victim, "x").unwrap_err();
        assert!(matches!(refused, LockError::Distrusted(_)), "{refused}");
        assert_eq!(files::read(&victim).unwrap(), b"precious");
    }
}
