//! Runs the step [`DataSwap`].

use std::path::PathBuf;
use std::sync::PoisonError;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::{ClientWrites, Node};
use etcdha_host::staged_dir::rename_new;
use etcdha_host::{HostPath, selinux, stat};
use etcdha_steps::{DataSwap, Outcome, SwapPaths};

use super::restore_mark::ensure_no_mark;
use super::stage_data::discard;
use super::{Operation, wait_stopped};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_steps::client_writes;

/// Returns the client writes to the restored data; `None` if it is not in place or is unused.
///
/// # Errors
/// It can't be determined which data is in place.
pub fn writes_since(step: &DataSwap, node: &Node) -> Result<Option<ClientWrites>, FileError> {
    if !has_new_log(node, step)? {
        return Ok(None);
    }
    // A log that can't be read proves nothing, and must not keep the old data from coming back.
    let writes = client_writes(node, &step.log_dir()).unwrap_or_default();
    Ok((!writes.is_none()).then_some(writes))
}

impl Operation for DataSwap {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        swap(context, on, self).await
    }

    async fn undo(&self, context: &Context, on: &str, _outcome: &Outcome) -> Result<(), StepError> {
        undo_swap(context, on, self).await
    }
}

/// The only entry of a data directory that belongs to etcd.
const MEMBER: &str = "member";

/// The three directories on their host.
struct HostPaths {
    place: HostPath,
    new: HostPath,
    before: HostPath,
}

impl HostPaths {
    fn of(node: &Node, paths: &SwapPaths) -> Self {
        Self {
            place: node.path(&paths.place),
            new: node.path(&paths.new),
            before: node.path(&paths.before),
        }
    }
}

/// True if the new data is in place, whether or not its server has run since.
pub(super) fn is_new_in_place(node: &Node, swap: &DataSwap) -> Result<bool, FileError> {
    let data = HostPaths::of(node, &swap.data_dir);
    Ok(has_member(&data.place)? && !has_member(&data.new)? && has_new_log(node, swap)?)
}

fn has_member(directory: &HostPath) -> Result<bool, FileError> {
    Ok(stat::at(directory.join(MEMBER))?.is_some())
}

/// Gives the new data the SELinux label of the directory that it will be moved into.
pub(super) fn copy_labels(node: &Node, swap: &DataSwap) -> Result<(), FileError> {
    for paths in std::iter::once(&swap.data_dir).chain(&swap.wal_dir) {
        let local = HostPaths::of(node, paths);
        if stat::at(&local.new)?.is_some() {
            selinux::copy_label(&local.place, &local.new)?;
        }
    }
    Ok(())
}

fn has_new_log(node: &Node, swap: &DataSwap) -> Result<bool, FileError> {
    Ok(node.log_identity(&swap.log_dir())? == Some((swap.member_id, swap.cluster_id)))
}

/// Moves the old data aside and the new data into its place.
async fn swap(context: &Context, on: &str, swap: &DataSwap) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let data = HostPaths::of(node, &swap.data_dir);
    let wal = swap.wal_dir.as_ref().map(|wal| HostPaths::of(node, wal));
    if is_new_in_place(node, swap)? {
        files::remove_empty_dir(&data.new)?;
        return Ok(Outcome::Unchanged);
    }
    // The preceding wait has seen the member stop; this check is for a resumed run.
    if wait_stopped::member_runs(&context.hosts, node, swap.into())
        .await?
        .is_some()
    {
        wait_stopped::ensure_stopped(&context.hosts, node, swap).await?;
    }
    if !stat::is_dir(data.new.join(MEMBER))? {
        return Err(StepError::PreconditionFailed {
            what: data.new.to_string(),
            expected: "the data that was made before".into(),
            found: "none".into(),
        });
    }
    prepare_dir(&data.place, swap)?;
    if let Some(wal) = &wal {
        prepare_dir(&wal.place, swap)?;
    }
    // A directory that was missing has a label only now.
    copy_labels(node, swap)?;
    move_all(&data.place, &data.before, |name| name == MEMBER)?;
    if let Some(wal) = &wal {
        if !has_new_log(node, swap)? {
            move_all(&wal.place, &wal.before, is_wal_entry)?;
        }
        // Move the WAL first: data without its WAL would start as a new member.
        move_all(&wal.new, &wal.place, is_wal_entry)?;
        files::remove_empty_dir(&wal.new)?;
    }
    move_all(&data.new, &data.place, |name| name == MEMBER)?;
    files::remove_empty_dir(&data.new)?;
    Ok(Outcome::Plain)
}

/// True for an entry of a WAL directory that belongs neither to the file system nor to etcdha.
pub(super) fn is_wal_entry(name: &str) -> bool {
    name != "lost+found" && !name.starts_with(".etcdha")
}

/// Ensures that the directory exists, with the owner and the mode that etcd needs.
fn prepare_dir(place: &HostPath, swap: &DataSwap) -> Result<(), FileError> {
    files::ensure_dir(place, 0o700)?;
    if let Some(owner) = swap.owner {
        files::chown(place, Some(owner.uid), Some(owner.gid))?;
    }
    files::change_mode(place, 0o700)
}

/// Moves the matching entries to another directory, which is created if there is something to move.
pub(super) fn move_all(
    from: &HostPath,
    to: &HostPath,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<(), FileError> {
    let mut names = files::list(from)?;
    names.retain(|name| is_wanted(name));
    if names.is_empty() {
        return Ok(());
    }
    files::ensure_dir(to, 0o700)?;
    for name in names {
        rename_new(from.join(&name), to.join(&name))?;
    }
    files::sync_dir(to)?;
    files::sync_dir(from)
}

/// Restores the old data. The new data is removed only if its WAL shows that no client has written
/// to it, because it can then be rebuilt from the snapshot.
async fn undo_swap(context: &Context, on: &str, swap: &DataSwap) -> Result<(), StepError> {
    ensure_no_mark(context, on, swap.cluster_id)?;
    let node = context.node(on)?;
    let data = HostPaths::of(node, &swap.data_dir);
    let is_swapped = is_new_in_place(node, swap)?;
    if !is_swapped && !has_member(&data.before)? {
        // The swap never started, or there was no old data.
        return restore_wal(context, node, swap);
    }
    wait_stopped::ensure_stopped(&context.hosts, node, swap).await?;
    if is_swapped {
        // Move it away atomically first, so that what is deleted later is no longer in use.
        let target = destination(context, node, swap, &swap.data_dir)?;
        move_all(&data.place, &target, |name| name == MEMBER)?;
    }
    restore_wal(context, node, swap)?;
    move_all(&data.before, &data.place, |name| name == MEMBER)?;
    files::remove_empty_dir(&data.before)?;
    if is_swapped {
        discard(node, swap)?;
    }
    if swap.is_new {
        files::remove_empty_dir(&data.place)?;
    }
    Ok(())
}

/// Returns where a rollback moves restored files: to a directory that is kept, or back to the
/// staging directory, which is discarded.
fn destination(
    context: &Context,
    node: &Node,
    swap: &DataSwap,
    paths: &SwapPaths,
) -> Result<HostPath, StepError> {
    if writes_since(swap, node)?.is_none() {
        return Ok(node.path(&paths.new));
    }
    let kept = undone_path(paths, node)?;
    tracing::warn!(
        "{}: the restored data may hold writes of clients, and is kept in {}",
        node.name,
        kept.display()
    );
    let directories = context.writes_set_aside.lock();
    let mut directories = directories.unwrap_or_else(PoisonError::into_inner);
    directories.push((node.name.clone(), kept.clone()));
    Ok(node.path(&kept))
}

fn restore_wal(context: &Context, node: &Node, swap: &DataSwap) -> Result<(), StepError> {
    let Some(paths) = &swap.wal_dir else {
        return Ok(());
    };
    let wal = HostPaths::of(node, paths);
    if has_new_log(node, swap)? {
        move_all(
            &wal.place,
            &destination(context, node, swap, paths)?,
            is_wal_entry,
        )?;
    }
    move_all(&wal.before, &wal.place, is_wal_entry)?;
    Ok(files::remove_empty_dir(&wal.before)?)
}

/// An unused directory in which a rollback keeps restored data that clients wrote to.
///
/// # Errors
/// A directory can't be listed.
pub fn undone_path(paths: &SwapPaths, node: &Node) -> Result<PathBuf, FileError> {
    let before = paths
        .before
        .file_name()
        .unwrap_or_default()
        .to_string_lossy();
    let (head, tail) = before.rsplit_once("before").unwrap_or((&before, ""));
    let mut path = paths.before.with_file_name(format!("{head}undone{tail}"));
    let mut number = 1;
    // The same snapshot may be restored and rolled back more than once.
    while !files::list(node.path(&path))?.is_empty() {
        number += 1;
        path.set_file_name(format!("{head}undone{tail}-{number}"));
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use etcdha_model::{ClusterId, MemberId};

    use super::*;

    const HEAD: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.5.wal.head");
    const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

    /// A host with old data and new data beside it, with or without a separate WAL directory.
    struct Fixture {
        _root: tempfile::TempDir,
        context: Context,
        swap: DataSwap,
        has_wal: bool,
    }

    fn paths(place: &str) -> SwapPaths {
        SwapPaths {
            place: place.into(),
            new: format!("{place}.new").into(),
            before: format!("{place}.before").into(),
        }
    }

    impl Fixture {
        fn new(has_wal: bool) -> Self {
            let root = tempfile::tempdir().unwrap();
            let node = Node {
                name: "m1".parse().unwrap(),
                host: etcdha_host::Host::at(root.path()),
            };
            let fixture = Self {
                context: Context {
                    nodes: vec![node],
                    backup_dir: "/state".into(),
                    ..Context::default()
                },
                swap: DataSwap {
                    member_id: MemberId(0xbdd9_228d_0ad6_358c),
                    cluster_id: ClusterId(0x2619_acb4_877e_7ec8),
                    data_dir: paths("/data"),
                    wal_dir: has_wal.then(|| paths("/log")),
                    owner: None,
                    is_new: false,
                    // Nothing listens there.
                    peer_url: "http://127.0.0.1:1".parse().unwrap(),
                    is_service: false,
                },
                _root: root,
                has_wal,
            };
            fixture.write("/data/member/snap/db", b"old");
            fixture.write("/data/lost+found/x", b"");
            fixture.write("/data.new/member/snap/db", b"new");
            let (old, new) = if has_wal {
                ("/log", "/log.new")
            } else {
                ("/data/member/wal", "/data.new/member/wal")
            };
            fixture.write(&format!("{old}/old.wal"), b"old");
            fixture.write(&format!("{new}/{SEGMENT}"), HEAD);
            fixture
        }

        fn node(&self) -> &Node {
            &self.context.nodes[0]
        }

        fn write(&self, path: &str, bytes: &[u8]) {
            let local = self.node().path(Path::new(path));
            files::ensure_dir(local.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&local, bytes, 0o600).unwrap();
        }

        fn read(&self, path: &str) -> String {
            let found = self.node().read(Path::new(path)).unwrap();
            found.map_or("none".into(), |bytes| String::from_utf8(bytes).unwrap())
        }

        fn has(&self, path: &str) -> bool {
            stat::exists(self.node().path(path)).unwrap()
        }

        fn swap(&self) -> Outcome {
            runtime()
                .block_on(swap(&self.context, "m1", &self.swap))
                .unwrap()
        }

        fn is_swapped(&self) {
            assert!(is_new_in_place(self.node(), &self.swap).unwrap());
            assert_eq!(self.read("/data/member/snap/db"), "new");
            assert_eq!(self.read("/data.before/member/snap/db"), "old");
            assert!(!self.has("/data.new") && !self.has("/log.new"));
            assert!(self.has("/data/lost+found/x"));
            if self.has_wal {
                assert_eq!(self.read("/log.before/old.wal"), "old");
                assert!(self.has(&format!("/log/{SEGMENT}")));
            }
        }

        fn undo_swap(&self) {
            let taken = undo_swap(&self.context, "m1", &self.swap);
            runtime().block_on(taken).unwrap();
            assert_eq!(self.read("/data/member/snap/db"), "old");
            assert!(!self.has("/data.before") && !self.has("/log.before"));
            let log = if self.has_wal {
                "/log"
            } else {
                "/data/member/wal"
            };
            assert_eq!(self.read(&format!("{log}/old.wal")), "old");
            assert!(!self.has(&format!("{log}/{SEGMENT}")));
        }
    }

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    }

    #[test]
    fn old_and_new_data_are_swapped_and_swapped_back() {
        for has_wal in [false, true] {
            let fixture = Fixture::new(has_wal);
            assert_eq!(fixture.swap(), Outcome::Plain);
            fixture.is_swapped();
            assert_eq!(fixture.swap(), Outcome::Unchanged);
            fixture.is_swapped();
            fixture.undo_swap();
            fixture.undo_swap();
        }
    }

    #[test]
    fn after_a_kill_at_any_point_the_swap_can_be_resumed_or_undone() {
        // Each kill happens one rename later.
        let moves = [
            ("/data/member", "/data.before/member"),
            ("/log/old.wal", "/log.before/old.wal"),
            ("/log.new/SEGMENT", "/log/SEGMENT"),
        ];
        for done in 0..=moves.len() {
            for resumes in [true, false] {
                let fixture = Fixture::new(true);
                for (from, to) in &moves[..done] {
                    let local = |path: &str| {
                        let path = path.replace("SEGMENT", SEGMENT);
                        fixture.node().path(Path::new(&path))
                    };
                    files::ensure_dir(local(to).parent().unwrap(), 0o700).unwrap();
                    files::rename(local(from), local(to)).unwrap();
                }
                if resumes {
                    fixture.swap();
                    fixture.is_swapped();
                }
                fixture.undo_swap();
            }
        }
    }

    #[test]
    fn restored_data_is_deleted_only_if_its_log_proves_that_nobody_wrote() {
        for has_wal in [false, true] {
            let unused = Fixture::new(has_wal);
            unused.swap();
            unused.undo_swap();
            assert!(!unused.has("/data.undone") && !unused.has("/log.undone"));
            assert_eq!(*unused.context.writes_set_aside.lock().unwrap(), []);

            let fixture = Fixture::new(has_wal);
            fixture.write("/data.undone/member/snap/db", b"of an earlier rollback");
            fixture.swap();
            let log = fixture.swap.log_dir().join(SEGMENT);
            fixture.write(log.to_str().unwrap(), &[HEAD, b"torn"].concat());
            fixture.undo_swap();
            fixture.undo_swap();
            assert_eq!(fixture.read("/data.undone-2/member/snap/db"), "new");
            let reported = fixture.context.writes_set_aside.lock().unwrap().clone();
            assert_eq!(reported[0].1, Path::new("/data.undone-2"));
            let kept = if has_wal {
                "/log.undone"
            } else {
                "/data.undone-2/member/wal"
            };
            assert!(fixture.has(&format!("{kept}/{SEGMENT}")));
        }
    }

    #[test]
    fn a_verified_restore_is_never_undone() {
        let fixture = Fixture::new(false);
        fixture.swap();
        let mark = etcdha_steps::RestoreMark {
            cluster_id: fixture.swap.cluster_id,
            snapshot_sha256: String::new(),
            first_revision: 1,
            hash_kv: 1,
            proven_at: jiff::Timestamp::UNIX_EPOCH,
            old_data: "/data.before".into(),
        };
        fixture.write("/state/restored.json", &serde_json::to_vec(&mark).unwrap());
        let taken = undo_swap(&fixture.context, "m1", &fixture.swap);
        let error = runtime().block_on(taken).unwrap_err();
        assert!(
            error.to_string().contains("clients write to it now"),
            "{error}"
        );
        fixture.is_swapped();
    }
}
