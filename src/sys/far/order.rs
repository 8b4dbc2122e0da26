//! Everything that can be asked of another host's files: each is a function that does it on this machine.

use std::path::PathBuf;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::keys;
use super::wire::{Text, encoded};
use crate::model::RemoteKey;
use crate::sys::access::Reader;
use crate::sys::files::{self, FileError, failed};
use crate::sys::pairs::{self, Pair, SecretBytes};
use crate::sys::walk::{self, WalkedFile};
use crate::sys::{kernel, links, look, probe, processes, records, space, staged_dir, systemd};

/// One of them. Paths begin at the host's root directory.
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
    /// [`look::at`].
    Look(PathBuf),
    /// [`look::link_at`].
    LookAtLink(PathBuf),
    /// [`files::read_optional`].
    Read(PathBuf),
    /// [`files::read_part`].
    ReadPart(PathBuf, u64, usize),
    /// [`walk::walk`].
    Walk(PathBuf),
    /// [`walk::read_one`].
    WalkedOne(PathBuf),
    /// [`files::list`].
    List(PathBuf),
    /// [`files::demand_dir`].
    DemandDir(PathBuf),
    /// [`links::follow`].
    Follow(PathBuf),
    /// [`files::is_spent`].
    IsSpent(PathBuf),
    /// [`files::is_locked`].
    IsLocked(PathBuf),
    /// [`files::open_to_others`].
    OpenToOthers(PathBuf),
    /// [`Reader::barrier`].
    Barrier(PathBuf, Reader),
    /// [`staged_dir::is_one_mount`].
    IsOneMount(PathBuf, PathBuf),
    /// [`space::free_bytes`].
    FreeBytes(PathBuf),
    /// [`processes::of`].
    Processes(String),
    /// [`records::digests`].
    Records(PathBuf),
    /// [`systemd::systemctl`].
    Systemctl(Vec<String>),
    /// [`kernel::change`].
    Kernel(kernel::KernelChange),
    /// [`probe::clock`].
    Clock,
    /// [`probe::ask`].
    Probe(probe::Question),
    /// [`files::write_atomic`].
    Write(PathBuf, u32),
    /// [`files::write_new`].
    WriteNew(PathBuf, u32),
    /// [`files::ensure_dir`].
    EnsureDir(PathBuf, u32),
    /// [`files::give`].
    Give(PathBuf, Option<u32>, Option<u32>),
    /// [`files::change_mode`].
    ChangeMode(PathBuf, u32),
    /// [`files::sweep`].
    Sweep(PathBuf),
    /// [`files::remove`].
    Remove(PathBuf),
    /// [`files::remove_tree`].
    RemoveTree(PathBuf),
    /// [`files::remove_empty_dir`].
    RemoveEmptyDir(PathBuf),
    /// [`files::rename`].
    Rename(PathBuf, PathBuf),
    /// [`staged_dir::rename_new`].
    RenameNew(PathBuf, PathBuf),
    /// `files::sync_dir`.
    SyncDir(PathBuf),
    /// [`pairs::commit`].
    CommitPairs(Vec<PairOrder>, u32),
    /// [`pairs::recover`].
    RecoverPair(PathBuf, PathBuf),
    /// Signs with a key of this host.
    Sign(Box<RemoteKey>, u16),
}

/// A pair whose contents go beside the order, one behind the other.
#[derive(Debug, Serialize, Deserialize)]
pub struct PairOrder {
    /// Where the key is or goes.
    pub key_path: PathBuf,
    /// Length of the new key.
    pub key: Option<usize>,
    /// Where the certificate goes.
    pub cert_path: PathBuf,
    /// Its length.
    pub cert: usize,
}

impl Order {
    /// What it changes or runs, for the log; none where it only looks.
    pub(super) fn change(&self) -> Option<String> {
        let (verb, path) = match self {
            Self::Write(path, _) | Self::WriteNew(path, _) => ("write", path),
            Self::Give(path, ..) => ("change the owner of", path),
            Self::ChangeMode(path, _) => ("change the mode of", path),
            Self::Remove(path) | Self::RemoveTree(path) | Self::RemoveEmptyDir(path) => {
                ("remove", path)
            }
            Self::Rename(from, to) | Self::RenameNew(from, to) => {
                return Some(format!("rename {} to {}", from.display(), to.display()));
            }
            Self::CommitPairs(pairs, _) => {
                let paths = pairs.iter().map(|pair| pair.cert_path.to_string_lossy());
                return Some(format!("install {}", Vec::from_iter(paths).join(", ")));
            }
            Self::Systemctl(words) => return Some(format!("systemctl {}", words.join(" "))),
            Self::Kernel(change) => return Some(format!("change the kernel: {change:?}")),
            _ => return None,
        };
        Some(format!("{verb} {}", path.display()))
    }

    /// True where it may be done a second time, should the first answer get lost.
    pub(super) fn is_repeatable(&self) -> bool {
        !matches!(
            self,
            Self::WriteNew(..) | Self::Rename(..) | Self::RenameNew(..)
        )
    }

    /// True where the answer holds whole files, of which a private key could be one.
    pub(super) fn gives_contents(&self) -> bool {
        matches!(self, Self::Read(_) | Self::Walk(_) | Self::WalkedOne(_))
    }

    /// Does it on this machine. `bytes` are what is to be written.
    pub(super) fn run(self, bytes: Vec<u8>) -> Result<(Text, Vec<u8>), FileError> {
        let bytes = Zeroizing::new(bytes);
        let told = match self {
            Self::Read(path) => {
                let found = files::read_optional(&path)?;
                let is_there = encoded(&found.is_some());
                return Ok((
                    is_there,
                    keys::without_keys(&path, found.unwrap_or_default()),
                ));
            }
            Self::ReadPart(path, offset, length) => {
                return Ok((encoded(&()), files::read_part(&path, offset, length)?));
            }
            Self::Walk(path) => return Ok(sent(walk::walk(&path, &|path| path.to_owned())?)),
            Self::WalkedOne(path) => return Ok(sent(vec![walk::read_one(&path)?])),
            Self::Sign(key, scheme) => {
                let path = key.path.clone().unwrap_or_default();
                let signed = keys::sign(&key, scheme, &bytes);
                return Ok((encoded(&()), signed.map_err(failed("sign with", &path))?));
            }
            Self::Look(path) => encoded(&look::at(&path)?),
            Self::LookAtLink(path) => encoded(&look::link_at(&path)?),
            Self::List(path) => encoded(&files::list(&path)?),
            Self::DemandDir(path) => encoded(&files::demand_dir(&path)?),
            Self::Follow(path) => encoded(&links::follow(&path)?),
            Self::IsSpent(path) => encoded(&files::is_spent(&path)),
            Self::IsLocked(path) => encoded(&files::is_locked(&path)?),
            Self::OpenToOthers(path) => encoded(&files::open_to_others(&path, "/".as_ref())),
            Self::Barrier(path, reader) => encoded(&reader.barrier(&path, "/".as_ref())),
            Self::IsOneMount(one, other) => encoded(&staged_dir::is_one_mount(&one, &other)?),
            Self::FreeBytes(path) => encoded(&space::free_bytes(&path)?),
            Self::Processes(program) => encoded(&processes::of("/".as_ref(), &program)),
            Self::Systemctl(words) => {
                let words: Vec<_> = words.iter().map(String::as_str).collect();
                encoded(&systemd::systemctl("/".as_ref(), &words)?)
            }
            Self::Kernel(change) => encoded(&kernel::change("/".as_ref(), &change)?),
            Self::Clock => encoded(&SystemTime::now()),
            Self::Probe(question) => encoded(&probe::answer(&question)),
            Self::Records(path) => encoded(&records::digests(&path)?),
            Self::Write(path, mode) => {
                let bytes = keys::with_keys(&bytes).map_err(failed("write", &path))?;
                encoded(&files::write_atomic(&path, &bytes, mode)?)
            }
            Self::WriteNew(path, mode) => {
                let bytes = keys::with_keys(&bytes).map_err(failed("write", &path))?;
                encoded(&files::write_new(&path, &bytes, mode)?)
            }
            Self::EnsureDir(path, mode) => encoded(&files::ensure_dir(&path, mode)?),
            Self::Give(path, uid, gid) => encoded(&files::give(&path, uid, gid)?),
            Self::ChangeMode(path, mode) => encoded(&files::change_mode(&path, mode)?),
            Self::Sweep(path) => encoded(&files::sweep(&path)),
            Self::Remove(path) => encoded(&files::remove(&path)?),
            Self::RemoveTree(path) => encoded(&files::remove_tree(&path)?),
            Self::RemoveEmptyDir(path) => encoded(&files::remove_empty_dir(&path)?),
            Self::Rename(from, to) => encoded(&files::rename(&from, &to)?),
            Self::RenameNew(from, to) => encoded(&staged_dir::rename_new(&from, &to)?),
            Self::SyncDir(path) => encoded(&files::sync_dir(&path)?),
            Self::CommitPairs(orders, dir_mode) => {
                encoded(&pairs::commit(&parted(orders, &bytes)?, dir_mode)?)
            }
            Self::RecoverPair(key, cert) => encoded(&pairs::recover(&key, &cert)?),
        };
        Ok((told, Vec::new()))
    }
}

fn sent(mut files: Vec<WalkedFile>) -> (Text, Vec<u8>) {
    for file in &mut files {
        if let Ok(contents) = &mut file.contents {
            let found = std::mem::take(&mut **contents);
            *contents = Zeroizing::new(keys::without_keys(&file.path, found));
        }
    }
    let (files, mut contents) = walk::send(&files);
    (encoded(&files), std::mem::take(&mut *contents))
}

/// The pairs with their contents.
fn parted(orders: Vec<PairOrder>, bytes: &[u8]) -> Result<Vec<Pair>, FileError> {
    let mut left = bytes;
    let mut next = |length: usize| {
        let (part, rest) = left.split_at(length.min(left.len()));
        left = rest;
        part.to_vec()
    };
    let pair = |order: PairOrder| {
        let key = order.key.map(|length| keys::with_keys(&next(length)));
        let key = key.transpose().map_err(failed("write", &order.key_path))?;
        Ok(Pair {
            key: key.map(SecretBytes),
            cert: next(order.cert),
            key_path: order.key_path,
            cert_path: order.cert_path,
        })
    };
    orders.into_iter().map(pair).collect()
}
