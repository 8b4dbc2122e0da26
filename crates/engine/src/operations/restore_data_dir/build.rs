//! Writes the data directory's files, verifies them, sets their owner and moves them into place.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::thread;

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::snapshot::HashKv;
use etcdha_formats::snapshot::restore::{
    BootstrapCluster, BootstrapMember, Edit, Image, RestoreError, Rewritten, SEGMENT_BYTES,
    SEGMENT_NAME, TERM, WriteError, bootstrap_segment, bootstrap_snap, read_segment, read_snap,
    rewrite, snap_name, verify_rewritten,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::space;
use etcdha_host::staged_dir::{StagedDir, create_file, make_dir};
use etcdha_host::write_behind::WriteBehind;
use etcdha_steps::{Outcome, OwnerIds, RestoreDataDir};

use super::{LocalPaths, WorkerState, target};
use crate::error::StepError;

/// Builds the directory. Leaves nothing behind on failure.
pub(super) fn make(
    params: &RestoreDataDir,
    paths: &LocalPaths,
    shared: &WorkerState,
) -> Result<Outcome, StepError> {
    target::sweep(paths)?;
    target::ensure_empty(params, paths)?;
    let founding = params.founding()?;
    let member = founding
        .member(&params.member)
        .ok_or_else(|| StepError::Message(format!("{} is not among the members", params.member)))?;
    let mut data = StagedDir::begin(&paths.data)?;
    let wal = paths.wal.as_deref().map(StagedDir::begin).transpose()?;
    let contents = data.contents();
    let mut built = Built::default();
    built.dir(contents.clone());
    for name in ["member", "member/snap"] {
        built.made(contents.join(name))?;
    }
    let segments = match &wal {
        Some(wal) => wal.contents(),
        None => {
            built.made(contents.join("member/wal"))?;
            contents.join("member/wal")
        }
    };
    if wal.is_some() {
        built.dir(segments.clone());
    }
    let db = contents.join(DATABASE);
    built.files.push(db.clone());
    let (database, rewritten) = write_database(params, paths, &founding, &db, shared)?;
    let segment = segments.join(SEGMENT_NAME);
    built.files.push(segment.clone());
    write_segment(&segment, &bootstrap_segment(&founding, member))?;
    let snap = contents.join("member/snap").join(snap_name(&founding));
    built.files.push(snap.clone());
    write_small(&snap, &bootstrap_snap(&founding))?;
    let files = Files { db, segment, snap };
    // Sync to disk while the CPU verifies.
    let (synced, checked) = thread::scope(|scope| {
        let syncing = scope.spawn(|| database.sync_all());
        let checked = check(params, &founding, member, &files, &rewritten, shared);
        let synced = syncing.join();
        (
            synced.unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            checked,
        )
    });
    let hash_kv = checked?;
    synced.map_err(failed("sync", &files.db))?;
    built.finish(params.owner)?;
    target::set_owner_and_mode(params, paths)?;
    target::commit(
        &mut data,
        wal.as_ref(),
        paths,
        &bootstrap_segment(&founding, member),
    )?;
    Ok(Outcome::Restored {
        hash_kv: hash_kv.hash,
        revision: hash_kv.revision,
    })
}

struct Files {
    db: PathBuf,
    segment: PathBuf,
    snap: PathBuf,
}

fn failed<'a>(doing: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> FileError + 'a {
    move |source| FileError {
        action: doing,
        path: path.to_owned(),
        source,
    }
}

/// Adds the file's path to a write error.
fn with_path(error: RestoreError, path: &Path) -> StepError {
    match error {
        RestoreError::Write(WriteError::Io(source)) => failed("write", path)(source).into(),
        error => StepError::Restore(error),
    }
}

/// Writes the database and returns its file, which is not synced yet.
fn write_database(
    params: &RestoreDataDir,
    paths: &LocalPaths,
    founding: &BootstrapCluster,
    path: &Path,
    shared: &WorkerState,
) -> Result<(File, Rewritten), StepError> {
    let image = Image::open(paths.source(params)?).map_err(RestoreError::from)?;
    let edit = Edit {
        bootstrap: founding,
        first_revision: params.first_revision,
    };
    let sink = WriteBehind::new(create_file(path)?).map_err(failed("write", path))?;
    let watch = |bytes| {
        shared.done.store(bytes, Ordering::Relaxed);
        !shared.stop.load(Ordering::Relaxed)
    };
    let (sink, rewritten) =
        rewrite(&image, &edit, sink, &watch).map_err(|error| with_path(error, path))?;
    if rewritten.read != params.content {
        return Err(StepError::Restore(RestoreError::Differs {
            what: "the snapshot, read again,",
            found: rewritten.read,
            expected: params.content,
        }));
    }
    let file = sink.finish().map_err(failed("write", path))?;
    Ok((file, rewritten))
}

/// Returns the checksum of the database that this restore would write, without writing it.
///
/// # Errors
/// The snapshot can't be read.
pub(super) fn content_of(params: &RestoreDataDir, paths: &LocalPaths) -> Result<u32, StepError> {
    let image = Image::open(paths.source(params)?).map_err(RestoreError::from)?;
    let founding = params.founding()?;
    let edit = Edit {
        bootstrap: &founding,
        first_revision: params.first_revision,
    };
    let (_, rewritten) = rewrite(&image, &edit, NullWriter, &|_| true)?;
    Ok(rewritten.content)
}

struct NullWriter;

impl Write for NullWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for NullWriter {
    fn seek(&mut self, _: SeekFrom) -> io::Result<u64> {
        Ok(0)
    }
}

/// Writes a WAL segment and preallocates it as etcd does. If the file system can't preallocate, the
/// file ends with its data, which etcd accepts too.
fn write_segment(path: &Path, bytes: &[u8]) -> Result<(), StepError> {
    write_small(path, bytes)?;
    Ok(space::allocate(path, SEGMENT_BYTES)?)
}

fn write_small(path: &Path, bytes: &[u8]) -> Result<(), StepError> {
    let mut file = create_file(path)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    Ok(written.map_err(failed("write", path))?)
}

/// Reads everything back as a starting server would. Returns the HashKV that it will report.
fn check(
    params: &RestoreDataDir,
    founding: &BootstrapCluster,
    member: &BootstrapMember,
    files: &Files,
    rewritten: &Rewritten,
    shared: &WorkerState,
) -> Result<HashKv, StepError> {
    let open = |path: &Path| File::open(path).map_err(failed("open", path));
    let image = Image::open(open(&files.db)?).map_err(RestoreError::from)?;
    let watch = |bytes| {
        shared
            .done
            .store(params.image_bytes + bytes, Ordering::Relaxed);
        !shared.stop.load(Ordering::Relaxed)
    };
    let hash_kv = verify_rewritten(&image, rewritten, &watch)?;
    let wrong = |path: &Path, found: String| StepError::PreconditionFailed {
        what: path.display().to_string(),
        expected: format!(
            "member {} of cluster {:x}",
            member.hex_id(),
            founding.cluster_id()
        ),
        found,
    };
    let segment = read_segment(open(&files.segment)?)
        .map_err(|error| wrong(&files.segment, error.to_string()))?;
    let ids = (segment.member_id, segment.cluster_id, segment.commit);
    if ids != (member.id, founding.cluster_id(), founding.index()) {
        return Err(wrong(&files.segment, format!("{segment:?}")));
    }
    let snap = read_snap(&files::read(&files.snap)?)
        .map_err(|error| wrong(&files.snap, error.to_string()))?;
    if (snap.index, snap.term) != (founding.index(), TERM) {
        let found = format!("index {} of term {}", snap.index, snap.term);
        return Err(wrong(&files.snap, found));
    }
    Ok(hash_kv)
}

/// The created files and directories, which are then chowned and synced.
#[derive(Default)]
struct Built {
    dirs: Vec<PathBuf>,
    files: Vec<PathBuf>,
}

impl Built {
    fn dir(&mut self, path: PathBuf) {
        self.dirs.push(path);
    }

    fn made(&mut self, path: PathBuf) -> Result<(), FileError> {
        make_dir(&path)?;
        self.dirs.push(path);
        Ok(())
    }

    /// The files' contents are durable already.
    fn finish(&self, owner: Option<OwnerIds>) -> Result<(), FileError> {
        if let Some(OwnerIds { uid, gid }) = owner {
            for path in self.files.iter().chain(&self.dirs) {
                files::chown(path, Some(uid), Some(gid))?;
            }
            for path in &self.files {
                let synced = File::open(path).and_then(|file| file.sync_all());
                synced.map_err(failed("sync", path))?;
            }
        }
        // From the inside out.
        self.dirs.iter().rev().try_for_each(files::sync_dir)
    }
}
