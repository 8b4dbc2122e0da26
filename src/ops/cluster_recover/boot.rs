//! A copy of the data in a directory that is thrown away, and an etcd on it that knows nobody else.

use std::fs::{File, OpenOptions};
use std::io::{BufReader, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::{ClusterAccess, ClusterError, Connection};
use crate::datadir::wal::{LogEnd, committed};
use crate::model::ClientUrl;
use crate::node::{HostFile, LocalNode};
use crate::ops::snapshot_drill::{Boot, EtcdProgram, Server, ServerError};
use crate::sys::files::{self, FileError};
use crate::sys::scratch_dir::{ScratchDir, leftovers};
use crate::sys::staged_dir::{create_file, make_dir};

use super::observe::{Survivor, Whole};

/// Beginning of the scratch directories' names.
const NAME: &str = "etcdha-recover";

/// Longest time until the copy tells where it is reached: members tell each other, and it is alone.
const PATIENCE: Duration = Duration::from_secs(30);

/// A copy that answers. It ends with this value, and its directory with it.
pub struct Copy {
    // In this order: etcd ends before its directory goes.
    server: Server,
    _scratch: ScratchDir,
}

/// Why none does.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// No etcd booted from the copy.
    #[error("boot etcd from a copy of the data")]
    Server(#[from] ServerError),
    /// It answered, and then it did not.
    #[error("ask the etcd that booted")]
    Cluster(#[from] ClusterError),
}

impl Copy {
    /// How it is reached.
    pub fn access(&self) -> &ClusterAccess {
        self.server.access()
    }

    /// Where.
    pub fn endpoint(&self) -> &ClientUrl {
        &self.server.access().endpoints[0]
    }
}

/// Copies the data of a survivor whose etcd has ended, and boots it as the only member of its cluster. `tell` hears of what is
/// copied.
///
/// To be awaited on a thread that outlives the copy: the kernel ends etcd with the thread that started it.
///
/// # Errors
/// [`BootError`]; nothing is left then.
pub async fn boot(
    node: &LocalNode,
    survivor: &Survivor,
    program: &EtcdProgram,
    scratch: &Path,
    tell: &dyn Fn(&str),
) -> Result<Copy, BootError> {
    for leftover in leftovers(scratch, NAME) {
        leftover.remove()?;
    }
    let scratch = ScratchDir::begin(scratch, NAME)?;
    let data_dir = scratch.path().join("etcd");
    let member = data_dir.join("member");
    for directory in [
        &data_dir,
        &member,
        &member.join("snap"),
        &member.join("wal"),
    ] {
        make_dir(directory)?;
    }
    for (from, to) in [
        (survivor.files.data_dir.join("member/snap"), "snap"),
        (survivor.files.log_dir(), "wal"),
    ] {
        copy_all(&node.local(&from), &member.join(to), tell)?;
    }
    commit_all(&member.join("wal"), survivor.end)?;
    tell("boot etcd on it");
    let boot = Boot {
        name: &format!("copy-of-{}", survivor.node),
        program: &program.path,
        used_bytes: survivor.db_size,
        more: &["--force-new-cluster"],
    };
    let server = Server::boot(&boot, &scratch.path(), &data_dir).await?;
    let copy = Copy {
        server,
        _scratch: scratch,
    };
    copy.is_published().await?;
    Ok(copy)
}

/// Every regular file of a directory, but those that an etcd had not finished.
fn copy_all(from: &Path, to: &Path, tell: &dyn Fn(&str)) -> Result<(), FileError> {
    let names = files::list(from)?.into_iter();
    let is_whole = |name: &String| {
        [".wal", ".snap", "db"]
            .iter()
            .any(|end| name.ends_with(end))
    };
    for name in names.filter(is_whole) {
        tell(&name);
        let path: PathBuf = from.join(&name);
        let mut source = Whole {
            file: HostFile::open(&path)?,
            at: 0,
        };
        let mut target: File = create_file(&to.join(&name))?;
        std::io::copy(&mut source, &mut target).map_err(|source| FileError {
            doing: "copy",
            path,
            source,
        })?;
    }
    Ok(())
}

/// Has etcd take every entry of the copied log for committed: some of the last ones were acknowledged.
fn commit_all(wal: &Path, end: LogEnd) -> Result<(), FileError> {
    let names = files::list(wal)?;
    let Some(last) = names.iter().rfind(|name| name.ends_with(".wal")) else {
        return Ok(());
    };
    let path = wal.join(last);
    let write = || {
        let mut file = OpenOptions::new().read(true).write(true).open(&path)?;
        let length = file.metadata()?.len();
        let (at, record) = committed(BufReader::new(&mut file), end)?;
        file.set_len(at)?;
        file.seek(SeekFrom::Start(at))?;
        file.write_all(&record)?;
        file.set_len(length.max(at + record.len() as u64))
    };
    write().map_err(|source| FileError {
        doing: "write",
        path: path.clone(),
        source,
    })
}

impl Copy {
    /// Until it has published its own URL, it lists the one that the member had.
    async fn is_published(&self) -> Result<(), ClusterError> {
        let (access, begin) = (self.access(), Instant::now());
        let connection = Connection::open(self.endpoint(), access).await?;
        loop {
            let (_, members) = connection.member_list().await?;
            let mut urls = members.iter().flat_map(|member| &member.client_urls);
            if urls.any(|url| url == self.endpoint()) || begin.elapsed() > PATIENCE {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}
