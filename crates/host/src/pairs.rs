//! A private key and its certificate, committed together.
//!
//! Invariant: a certificate is never visible without its key. If the key stays, one rename replaces
//! the certificate, and the pair matches at all times. If the key is new, both files are staged
//! under fixed names and synced. Then the key is renamed, then the certificate; in between they
//! don't match. After a kill, the staged files show how far the commit got: if both exist, nothing
//! was renamed (roll back); if only the certificate's exists, the key was (roll forward). So the
//! next run can recover without knowing their contents.
//!
//! A replacement keeps the old file's owner and group, and its mode as far as that is safe: etcd
//! need not run as root, and reads both files for each new connection.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::thread;

use etcdha_model::SecretBytes;
use zeroize::Zeroizing;

use super::files::{self, FileError, SyncMode, failed};
use super::links::write_target;
use super::path::HostPath;
use super::remote::{self, PairHeader, Request};
use super::stat;

/// A key and a certificate, with their paths.
#[derive(Debug)]
pub struct Pair {
    pub key_path: HostPath,
    /// The new key; `None` if the existing one stays.
    pub key: Option<SecretBytes>,
    /// The certificate's path.
    pub cert_path: HostPath,
    /// The certificate.
    pub cert: Vec<u8>,
}

/// Which file of a pair this is; decides its permissions.
#[derive(Clone, Copy)]
enum PairFile {
    Key,
    Certificate,
}

impl PairFile {
    /// The mode of a new file.
    const fn default_mode(self) -> u32 {
        match self {
            Self::Key => 0o600,
            Self::Certificate => 0o644,
        }
    }

    /// Returns the mode for a file that may replace one with mode `old`. Only the owner may write,
    /// and read permissions are preserved. A key stays group-readable only if no other group or
    /// world bit was set: a key that was open to all was not shared with its group on purpose.
    fn mode_replacing(self, old: Option<u32>) -> u32 {
        let Some(old) = old else {
            return self.default_mode();
        };
        let kept = match self {
            Self::Key if old & 0o037 != 0 => 0,
            Self::Key => old & 0o040,
            Self::Certificate => old & 0o044,
        };
        0o600 | kept
    }
}

/// Returns the mode for a certificate that is written to `path`.
///
/// # Errors
/// The existing file can't be inspected.
pub fn certificate_mode(path: &HostPath) -> Result<u32, FileError> {
    let old = stat::at(path)?.map(|found| found.mode);
    Ok(PairFile::Certificate.mode_replacing(old))
}

/// Threads that write and sync in parallel: file systems batch concurrent syncs into one commit.
const WRITERS: usize = 8;

/// Suffix of the staged names of a new key and its certificate.
const NEXT: &str = "next";

/// Suffix of the staged name of a certificate whose key stays. It differs from `NEXT` so that
/// recovery never mistakes the file for an interrupted commit that must be finished.
const CERT_ONLY: &str = "renewed";

/// Writes all pairs, replacing existing ones. Missing directories are created with `dir_mode`.
///
/// # Errors
/// The first failure. Pairs committed before it stay; the others are unchanged.
pub fn commit(pairs: &[Pair], dir_mode: u32) -> Result<(), FileError> {
    if pairs.iter().any(|pair| pair.key_path.remote().is_some()) {
        return commit_remote(pairs, dir_mode);
    }
    let sync = SyncMode::of(pairs.len());
    let pairs: Vec<_> = pairs
        .iter()
        .map(|pair| {
            (
                pair,
                Targets::of(pair.key_path.path(), pair.cert_path.path()),
            )
        })
        .collect();
    let directories: BTreeSet<&Path> = pairs
        .iter()
        .flat_map(|(_, targets)| [targets.key.parent(), targets.cert.parent()])
        .flatten()
        .collect();
    let directories = Vec::from_iter(directories);
    // Sorted, so outer directories come first: one that holds a key must not be created as the mere
    // parent of another, which would make it world-readable.
    for directory in &directories {
        files::make_dir(directory, dir_mode, sync)?;
    }
    let staging = try_for_each_parallel(&pairs, |(pair, targets)| {
        targets.recover()?;
        stage_pair(pair, targets, sync)
    });
    if let Err(error) = staging {
        for (_, targets) in &pairs {
            let _ = files::remove(staged(&targets.key, NEXT));
            let _ = files::remove(staged(&targets.cert, NEXT));
            let _ = files::remove(staged(&targets.cert, CERT_ONLY));
        }
        return Err(error);
    }
    // The staged names must be durable before the first rename, or a power cut could leave a
    // renamed key and no trace of its certificate.
    sync_all(&directories, sync)?;
    for (pair, Targets { key, cert }) in &pairs {
        let name = match pair.key {
            Some(_) => {
                files::rename_unsynced(&staged(key, NEXT), key)?;
                NEXT
            }
            None => CERT_ONLY,
        };
        files::rename_unsynced(&staged(cert, name), cert)?;
    }
    sync_all(&directories, sync)
}

/// Has each host commit its own pairs, one host after the other, in the given order.
fn commit_remote(pairs: &[Pair], dir_mode: u32) -> Result<(), FileError> {
    let host_of = |pair: &Pair| pair.key_path.remote().map(|(host, _)| host.clone());
    let is_same_host = |one: &Pair, other: &Pair| host_of(one) == host_of(other);
    pairs.chunk_by(is_same_host).try_for_each(|pairs| {
        let Some(host) = pairs.first().and_then(host_of) else {
            return commit(pairs, dir_mode);
        };

        let mut bytes = Zeroizing::new(Vec::new());
        let mut headers = Vec::with_capacity(pairs.len());
        for pair in pairs {
            let key = pair.key.as_ref().map(|key| key.0.as_slice());
            bytes.extend_from_slice(key.unwrap_or_default());
            bytes.extend_from_slice(&pair.cert);
            headers.push(PairHeader {
                key_path: pair.key_path.path().to_owned(),
                key: key.map(<[u8]>::len),
                cert_path: pair.cert_path.path().to_owned(),
                cert: pair.cert.len(),
            });
        }
        let request = Request::CommitPairs(headers, dir_mode);
        host.request(&request, &bytes).map(|(done, _)| done)
    })
}

fn stage_pair(pair: &Pair, targets: &Targets, sync: SyncMode) -> Result<(), FileError> {
    let Targets { key, cert } = targets;
    match &pair.key {
        Some(contents) => {
            stage((key, cert), PairFile::Key, &contents.0, NEXT, sync)?;
            stage((cert, key), PairFile::Certificate, &pair.cert, NEXT, sync)
        }
        None => stage(
            (cert, key),
            PairFile::Certificate,
            &pair.cert,
            CERT_ONLY,
            sync,
        ),
    }
}

/// Makes the changes in these directories durable: only their entries if each file was synced
/// already, otherwise the whole file systems.
fn sync_all(directories: &[&Path], sync: SyncMode) -> Result<(), FileError> {
    match sync {
        SyncMode::PerFile => {
            try_for_each_parallel(directories, |directory| files::sync_dir(directory))
        }
        SyncMode::WholeFileSystem => files::sync_file_systems(directories),
    }
}

/// Finishes or rolls back what an interrupted [`commit`] left of this pair.
pub fn recover(
    key_path: impl Into<HostPath>,
    cert_path: impl Into<HostPath>,
) -> Result<(), FileError> {
    key_path.into().dispatch_with(
        &cert_path.into(),
        Request::RecoverPair,
        |key_path, cert_path| Targets::of(key_path, cert_path).recover(),
    )
}

/// True if a [`commit`] of this pair was killed and has not been recovered.
///
/// # Errors
/// The staged files can't be inspected.
pub fn is_interrupted(
    key_path: impl Into<HostPath>,
    cert_path: impl Into<HostPath>,
) -> Result<bool, FileError> {
    key_path.into().dispatch_with(
        &cert_path.into(),
        Request::IsPairInterrupted,
        |key, cert| {
            let Targets { key, cert } = Targets::of(key, cert);
            Ok(stat::exists(staged(&key, NEXT))? || stat::exists(staged(&cert, NEXT))?)
        },
    )
}

/// The files that a commit replaces: the paths of a pair with their links resolved.
struct Targets {
    key: PathBuf,
    cert: PathBuf,
}

impl Targets {
    fn of(key_path: &Path, cert_path: &Path) -> Self {
        Self {
            key: write_target(key_path),
            cert: write_target(cert_path),
        }
    }

    fn recover(&self) -> Result<(), FileError> {
        let cert_only = staged(&self.cert, CERT_ONLY);
        if cert_only.exists() {
            files::remove(&cert_only)?;
        }
        let (key, cert) = (staged(&self.key, NEXT), staged(&self.cert, NEXT));
        match (key.exists(), cert.exists()) {
            (false, true) if self.key.exists() => files::rename(&cert, &self.cert),
            (has_key, has_cert) => {
                if has_key {
                    files::remove(&key)?;
                }
                if has_cert {
                    files::remove(&cert)?;
                }
                Ok(())
            }
        }
    }
}

/// Returns the staging path beside `path`, which is one of [`Targets`].
fn staged(path: &Path, stage: &str) -> PathBuf {
    let name = path
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    path.with_file_name(format!(".{name}.etcdha-{stage}"))
}

/// Writes the staged file for `path`; `other` is the other file of its pair.
fn stage(
    (path, other): (&Path, &Path),
    kind: PairFile,
    contents: &[u8],
    stage: &str,
    sync: SyncMode,
) -> Result<(), FileError> {
    remote::keys::reject_placeholders(contents).map_err(failed("write", path))?;
    files::refuse_special(path)?;
    let staged = staged(path, stage);
    let old = fs::metadata(path).ok();
    let mode = kind.mode_replacing(old.as_ref().map(MetadataExt::mode));
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(kind.default_mode() & mode)
        .open(&staged);
    let mut file = file.map_err(failed("write", path))?;
    // A file that did not exist gets the owner of the pair's other file.
    let owner = old.or_else(|| fs::metadata(other).ok());
    let written = owner
        .map_or(Ok(()), |owner| chown_like(&file, &owner))
        .map_err(failed("keep the owner of", path))
        .and_then(|()| {
            let written = files::set_mode(&file, mode).and_then(|()| file.write_all(contents));
            let synced = written.and_then(|()| match sync {
                SyncMode::PerFile => file.sync_all(),
                SyncMode::WholeFileSystem => Ok(()),
            });
            synced.map_err(failed("write", path))
        });
    if written.is_err() {
        // Best effort: don't leave part of a key behind, even on a full disk.
        let _ = files::remove(&staged);
    }
    written
}

/// Sets the file's owner and group to those of `like`, if they differ.
fn chown_like(file: &File, like: &fs::Metadata) -> std::io::Result<()> {
    let made = file.metadata()?;
    let uid = (made.uid() != like.uid()).then(|| like.uid());
    let gid = (made.gid() != like.gid()).then(|| like.gid());
    match (uid, gid) {
        (None, None) => Ok(()),
        _ => fchown(file, uid, gid),
    }
}

/// Runs `work` on the items in parallel, and returns the first error.
fn try_for_each_parallel<T: Sync>(
    items: &[T],
    work: impl Fn(&T) -> Result<(), FileError> + Sync,
) -> Result<(), FileError> {
    let chunk = items.len().div_ceil(WRITERS).max(1);
    thread::scope(|scope| {
        let work = &work;
        let writers: Vec<_> = items
            .chunks(chunk)
            .map(|chunk| scope.spawn(move || chunk.iter().try_for_each(work)))
            .collect();
        let results = writers.into_iter().map(|writer| match writer.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        results.collect::<Vec<_>>().into_iter().collect()
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn pair(dir: &Path, name: &str, text: &str) -> Pair {
        Pair {
            key_path: dir.join(format!("{name}.key")).into(),
            key: Some(SecretBytes(Zeroizing::new(
                format!("{text} key").into_bytes(),
            ))),
            cert_path: dir.join(format!("{name}.crt")).into(),
            cert: format!("{text} cert").into_bytes(),
        }
    }

    fn names(dir: &Path) -> BTreeSet<String> {
        let entries = fs::read_dir(dir).unwrap();
        entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect()
    }

    #[test]
    fn a_commit_follows_links_and_keeps_them() {
        let dir = tempfile::tempdir().unwrap();
        let live = dir.path().join("live");
        commit(&[pair(&live, "etcd", "old")], 0o700).unwrap();
        for name in ["etcd.key", "etcd.crt"] {
            std::os::unix::fs::symlink(live.join(name), dir.path().join(name)).unwrap();
        }
        let pair = pair(dir.path(), "etcd", "new");
        commit(std::slice::from_ref(&pair), 0o700).unwrap();
        assert!(
            fs::symlink_metadata(pair.key_path.path())
                .unwrap()
                .is_symlink()
        );
        assert_eq!(fs::read(live.join("etcd.crt")).unwrap(), b"new cert");
        assert_eq!(fs::read(live.join("etcd.key")).unwrap(), b"new key");
        assert_eq!(names(&live).len(), 2);
        // Killed between the two renames.
        files::write_new(staged(&live.join("etcd.crt"), NEXT), b"newest cert", 0o644).unwrap();
        assert!(is_interrupted(&pair.key_path, &pair.cert_path).unwrap());
        recover(&pair.key_path, &pair.cert_path).unwrap();
        assert_eq!(fs::read(live.join("etcd.crt")).unwrap(), b"newest cert");
        assert_eq!(names(&live).len(), 2);
    }

    #[test]
    fn pairs_are_written_with_their_modes_and_replaced_together() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["old", "new"] {
            let pairs: Vec<_> = (0..20)
                .map(|number| pair(dir.path(), &number.to_string(), text))
                .collect();
            commit(&pairs, 0o700).unwrap();
        }
        assert_eq!(names(dir.path()).len(), 40);
        let key = dir.path().join("7.key");
        assert_eq!(fs::read(&key).unwrap(), b"new key");
        assert_eq!(fs::read(dir.path().join("7.crt")).unwrap(), b"new cert");
        assert_eq!(
            fs::metadata(key).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn a_kill_at_any_point_is_recovered() {
        for staged_files in 0..4 {
            let dir = tempfile::tempdir().unwrap();
            let old = pair(dir.path(), "server", "old");
            commit(std::slice::from_ref(&old), 0o700).unwrap();
            let new = pair(dir.path(), "server", "new");
            let (key, cert) = (new.key_path.path(), new.cert_path.path());
            let contents = &new.key.as_ref().unwrap().0;
            if staged_files > 0 {
                stage(
                    (key, cert),
                    PairFile::Key,
                    contents,
                    NEXT,
                    SyncMode::PerFile,
                )
                .unwrap();
            }
            if staged_files > 1 {
                let kind = PairFile::Certificate;
                stage((cert, key), kind, &new.cert, NEXT, SyncMode::PerFile).unwrap();
            }
            if staged_files > 2 {
                files::rename(staged(key, NEXT), key).unwrap();
            }
            recover(key, cert).unwrap();
            let expected = if staged_files > 2 { &new } else { &old };
            assert_eq!(fs::read(key).unwrap(), *expected.key.as_ref().unwrap().0);
            assert_eq!(fs::read(cert).unwrap(), expected.cert);
            assert_eq!(names(dir.path()).len(), 2);
        }
    }

    /// If the key stays, a kill can leave nothing, a partly or fully staged certificate, or the
    /// renamed certificate. In each case the pair on disk matches, before and after recovery.
    #[test]
    fn if_the_key_stays_a_kill_never_leaves_a_mismatched_pair() {
        let key = b"the key";
        for (written, is_renamed) in [
            (None, false),
            (Some(2), false),
            (Some(8), false),
            (Some(8), true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (key_path, cert_path) =
                (dir.path().join("server.key"), dir.path().join("server.crt"));
            files::write_atomic(&key_path, key, 0o600).unwrap();
            files::write_atomic(&cert_path, b"old cert", 0o644).unwrap();
            let place = (cert_path.as_path(), key_path.as_path());
            if let Some(bytes) = written {
                let part = &b"new cert"[..bytes];
                stage(
                    place,
                    PairFile::Certificate,
                    part,
                    CERT_ONLY,
                    SyncMode::PerFile,
                )
                .unwrap();
            }
            if is_renamed {
                files::rename(staged(&cert_path, CERT_ONLY), &cert_path).unwrap();
            }
            let whole: &[u8] = if is_renamed { b"new cert" } else { b"old cert" };
            let fits = || {
                assert_eq!(fs::read(&cert_path).unwrap(), whole, "{written:?}");
                assert_eq!(fs::read(&key_path).unwrap(), key);
            };
            fits();
            assert!(
                !is_interrupted(&key_path, &cert_path).unwrap(),
                "there is nothing to finish"
            );
            recover(&key_path, &cert_path).unwrap();
            fits();
            assert_eq!(names(dir.path()).len(), 2, "{written:?}");

            let again = Pair {
                key: None,
                cert: b"last cert".to_vec(),
                key_path: key_path.clone().into(),
                cert_path: cert_path.clone().into(),
            };
            commit(&[again], 0o700).unwrap();
            assert_eq!(fs::read(&cert_path).unwrap(), b"last cert");
            assert_eq!(fs::read(&key_path).unwrap(), key);
            assert_eq!(names(dir.path()).len(), 2);
        }
    }

    #[test]
    fn owner_group_and_mode_stay_as_far_as_they_are_safe() {
        // Only root may chown files; other users own theirs before and after.
        let owner = if rustix::process::geteuid().is_root() {
            (4321, 8765)
        } else {
            (
                rustix::process::geteuid().as_raw(),
                rustix::process::getegid().as_raw(),
            )
        };
        for (modes, expected, has_new_key) in [
            ([0o600, 0o644], [0o600, 0o644], true),
            ([0o640, 0o640], [0o640, 0o640], true),
            ([0o400, 0o600], [0o600, 0o600], true),
            ([0o666, 0o666], [0o600, 0o644], true),
            ([0o644, 0o600], [0o644, 0o600], false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mut new = pair(dir.path(), "server", "old");
            let paths = [&new.key_path, &new.cert_path].map(|it| it.path().to_owned());
            for (path, mode) in paths.iter().zip(modes) {
                files::write_atomic(path, b"old", mode).unwrap();
                files::chown(path, Some(owner.0), Some(owner.1)).unwrap();
            }
            new.key = new.key.filter(|_| has_new_key);
            commit(&[new], 0o700).unwrap();
            for (path, mode) in paths.iter().zip(expected) {
                let metadata = fs::metadata(path).unwrap();
                assert_eq!(
                    (metadata.uid(), metadata.gid()),
                    owner,
                    "{}",
                    path.display()
                );
                assert_eq!(metadata.mode() & 0o7777, mode, "{modes:?}");
            }
        }
    }

    #[test]
    fn a_missing_file_gets_the_owner_of_the_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let new = pair(dir.path(), "server", "new");
        files::write_atomic(&new.key_path, b"old", 0o600).unwrap();
        if rustix::process::geteuid().is_root() {
            files::chown(&new.key_path, Some(4321), Some(8765)).unwrap();
        }
        let key = fs::metadata(new.key_path.path()).unwrap();
        let cert_path = new.cert_path.clone();
        commit(&[new], 0o700).unwrap();
        let cert = fs::metadata(cert_path.path()).unwrap();
        assert_eq!((cert.uid(), cert.gid()), (key.uid(), key.gid()));
    }

    #[test]
    fn a_directory_that_cannot_be_made_is_an_error_and_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let pairs = tempfile::tempdir().unwrap();
        files::write_atomic(dir.path().join("file"), b"", 0o644).unwrap();
        let lost = pair(&dir.path().join("file/none"), "server", "new");
        let error = commit(&[pair(pairs.path(), "peer", "new"), lost], 0o700).unwrap_err();
        assert!(
            error.to_string().starts_with("create directory "),
            "{error}"
        );
        assert!(names(pairs.path()).is_empty());
    }
}
