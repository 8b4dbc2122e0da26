//! The requests that an agent serves. Each stands for the function of this crate that the agent
//! calls.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use etcdha_model::{RemoteKey, SecretBytes};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::keys::{self, KeyStore};
use super::wire::{COMPRESSION_LEVEL, Payload, encode};
use crate::access::Reader;
use crate::files::{self, FileError, failed};
use crate::pairs::{self, Pair};
use crate::walk::{self, WalkedFile};
use crate::{
    Host, bulk, data_search, kernel, kubeadm, named_paths, node, probe, processes, program,
    records, run, space, staged_dir, stat, transfer, versions,
};

/// A request to an agent. Paths are absolute paths on its host.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// [`stat::at`].
    Stat(PathBuf),
    /// [`stat::link_at`].
    StatLink(PathBuf),
    /// [`files::read_optional`].
    Read(PathBuf),
    /// [`files::read_part`]. The bytes of the response are compressed.
    ReadPart(PathBuf, u64, usize),
    /// [`walk::walk`].
    Walk(PathBuf),
    /// [`walk::read_one`].
    WalkOne(PathBuf),
    /// [`files::list`].
    List(PathBuf),
    /// [`files::list_with_sizes`].
    ListWithSizes(PathBuf),
    /// [`files::require_dir`].
    RequireDir(PathBuf),
    /// [`Host::follow`].
    Follow(PathBuf),

    /// [`files::is_locked`].
    IsLocked(PathBuf),
    /// [`files::replaceable_by_others`].
    ReplaceableByOthers(PathBuf),
    /// [`Reader::blocker`].
    Blocker(PathBuf, Reader),
    /// [`staged_dir::is_same_mount`].
    IsSameMount(PathBuf, PathBuf),
    /// [`space::free_bytes`].
    FreeBytes(PathBuf),
    /// `space::is_read_only`.
    IsReadOnly(PathBuf),
    /// [`processes::of`].
    Processes(String),
    /// [`processes::frozen`].
    FrozenProcesses,
    /// [`processes::stop`].
    Stop(processes::Process, processes::Stop),

    /// [`Host::query`].
    Query(run::RunRequest),
    /// [`kubeadm::render_control_plane`].
    RenderControlPlane(kubeadm::Rendering),
    /// [`kubeadm::images`].
    KubeadmImages(String),
    /// [`node::data_owner_in`].
    DataOwner(PathBuf),
    /// [`node::stored_cluster_in`].
    StoredCluster(PathBuf),
    /// [`node::read_log_end`].
    LogEnd(PathBuf),

    /// [`records::digests`].
    Records(PathBuf),
    /// [`kernel::set`].
    Sysctl(String, String),
    /// [`probe::clock`].
    Clock,
    /// [`probe::run`].
    Probe(probe::ProbeRequest),
    /// [`files::write_atomic`].
    Write(PathBuf, u32),
    /// [`versions::apply`].
    WriteVersion(PathBuf),
    /// [`named_paths::in_file`].
    NamedPaths(PathBuf),
    /// [`data_search::data_directories`].
    DataDirectories(PathBuf),
    /// [`program::digest`].
    Digest(PathBuf),
    /// [`program::version`].
    Version(PathBuf),
    /// [`program::copy_with_mode`].
    CopyProgram(PathBuf, PathBuf, u32),
    /// [`bulk::write_part`].
    WritePart(PathBuf, u64),
    /// [`bulk::commit`].
    CommitParts(PathBuf, u32, String),

    /// [`space::allocate`].
    Allocate(PathBuf, u64),
    /// [`files::write_new`].
    WriteNew(PathBuf, u32),
    /// [`files::ensure_dir`].
    EnsureDir(PathBuf, u32),
    /// [`files::chown`].
    Chown(PathBuf, Option<u32>, Option<u32>),
    /// [`files::change_mode`].
    ChangeMode(PathBuf, u32),
    /// [`crate::selinux::copy_label`].
    CopyLabel(PathBuf, PathBuf),
    /// [`probe::can_listen`].
    CanListen(std::net::IpAddr),
    SourceAddress(std::net::SocketAddr),
    /// [`crate::pod_network::failure`].
    ConnectFromPods(std::net::SocketAddr),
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
    /// [`files::sync_file`].
    SyncFile(PathBuf),
    /// [`pairs::commit`].
    CommitPairs(Vec<PairHeader>, u32),
    /// [`pairs::recover`].
    RecoverPair(PathBuf, PathBuf),
    /// [`pairs::is_interrupted`].
    IsPairInterrupted(PathBuf, PathBuf),
    /// Signs with a key of this host.
    Sign(Box<RemoteKey>, u16),
    /// The agent's public key, for [`transfer::copy`].
    Recipient,
    /// [`transfer::read_encrypted`].
    ReadEncrypted(PathBuf, Vec<String>),
    /// [`transfer::encrypt`], of the frame's bytes with the keys in place of their placeholders.
    Encrypt(PathBuf, String),
    /// [`transfer::write_encrypted`].
    WriteEncrypted(PathBuf, u32),
}

/// A pair to commit. The contents of all pairs are concatenated in the frame's bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PairHeader {
    pub key_path: PathBuf,
    /// Length of the new key.
    pub key: Option<usize>,
    /// The certificate's path.
    pub cert_path: PathBuf,
    /// Its length.
    pub cert: usize,
}

/// What a request does, as far as an observation is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// It reads the host's state, so one answer serves the whole observation.
    Reads,
    /// It changes nothing, but each caller needs an answer of its own.
    Tries,
    /// It may change what was read.
    Changes,
}

impl Request {
    pub(super) fn effect(&self) -> Effect {
        match self {
            Self::Stat(_)
            | Self::StatLink(_)
            | Self::Read(_)
            | Self::ReadPart(_, 0, _)
            | Self::Walk(_)
            | Self::WalkOne(_)
            | Self::List(_)
            | Self::ListWithSizes(_)
            | Self::RequireDir(_)
            | Self::Follow(_)
            | Self::IsLocked(_)
            | Self::ReplaceableByOthers(_)
            | Self::Blocker(..)
            | Self::IsSameMount(..)
            | Self::FreeBytes(_)
            | Self::IsReadOnly(_)
            | Self::Processes(_)
            | Self::FrozenProcesses
            | Self::Query(_)
            | Self::DataOwner(_)
            | Self::StoredCluster(_)
            | Self::NamedPaths(_)
            | Self::DataDirectories(_)
            | Self::Digest(_)
            | Self::Version(_)
            | Self::IsPairInterrupted(..) => Effect::Reads,
            Self::ReadPart(..)
            | Self::LogEnd(_)
            | Self::RenderControlPlane(_)
            | Self::KubeadmImages(_)
            | Self::Records(_)
            | Self::Clock
            | Self::Probe(_)
            | Self::CanListen(_)
            | Self::SourceAddress(_)
            | Self::ConnectFromPods(_)
            | Self::Sign(..)
            | Self::Recipient
            | Self::ReadEncrypted(..)
            | Self::Encrypt(..) => Effect::Tries,
            _ => Effect::Changes,
        }
    }

    /// Describes it for the log. Contents travel beside the request, so none can appear here.
    pub(super) fn describe(&self) -> String {
        let (verb, path) = match self {
            Self::Write(path, _) | Self::WriteNew(path, _) => ("write", path),
            Self::CopyProgram(_, path, _) | Self::WriteEncrypted(path, _) => ("write", path),
            Self::CommitParts(path, ..) | Self::WriteVersion(path) => ("write", path),
            Self::Chown(path, ..) => ("change the owner of", path),
            Self::ChangeMode(path, _) => ("change the mode of", path),
            Self::CopyLabel(_, path) => ("set the SELinux label of", path),
            Self::Remove(path) | Self::RemoveTree(path) | Self::RemoveEmptyDir(path) => {
                ("remove", path)
            }
            Self::Rename(from, to) | Self::RenameNew(from, to) => {
                return format!("rename {} to {}", from.display(), to.display());
            }
            Self::CommitPairs(pairs, _) => {
                let paths = pairs.iter().map(|pair| pair.cert_path.to_string_lossy());
                return format!("install {}", Vec::from_iter(paths).join(", "));
            }
            Self::Sysctl(setting, value) => return format!("set {setting} to {value}"),
            Self::Stop(process, stop) => return format!("{stop:?} process {}", process.pid),
            Self::Query(program) => return program.to_string(),
            Self::Read(path) | Self::ReadPart(path, ..) => ("read", path),
            Self::DataOwner(path) | Self::StoredCluster(path) | Self::LogEnd(path) => {
                ("read", path)
            }
            Self::Stat(path) | Self::StatLink(path) => ("look at", path),
            Self::List(path)
            | Self::ListWithSizes(path)
            | Self::Walk(path)
            | Self::WalkOne(path) => ("list", path),
            Self::RenderControlPlane(it) => return format!("render manifests with {}", it.kubeadm),
            Self::KubeadmImages(_) => return "ask kubeadm for its images".to_owned(),
            Self::Sign(..) => return "sign with a key".to_owned(),
            other => return format!("{other:?}"),
        };
        format!("{verb} {}", path.display())
    }

    /// True if the request may be retried when its response is lost.
    pub(super) fn is_idempotent(&self) -> bool {
        !matches!(
            self,
            Self::WriteNew(..) | Self::WriteEncrypted(..) | Self::Rename(..) | Self::RenameNew(..)
        )
    }

    /// Executes the request on this machine. `bytes` are the contents to write.
    #[expect(clippy::too_many_lines, reason = "it has one arm for each request")]
    pub(super) fn run(
        self,
        store: &KeyStore,
        bytes: Vec<u8>,
    ) -> Result<(Payload, Vec<u8>), FileError> {
        let bytes = Zeroizing::new(bytes);
        let contents = |path: &Path| keys::with_keys(store, &bytes).map_err(failed("write", path));
        let response = match self {
            Self::Read(path) => return read_response(store, &path),
            Self::ReadEncrypted(path, recipients) => {
                return Ok((encode(&()), transfer::read_encrypted(&path, &recipients)?));
            }
            Self::Encrypt(path, recipient) => {
                let encrypted = transfer::encrypt(&path, &contents(&path)?, &[recipient])?;
                return Ok((encode(&()), encrypted));
            }
            Self::ReadPart(path, offset, length) => {
                let part = files::read_part(&path, offset, length)?;
                let compressed = zstd::bulk::compress(&part, COMPRESSION_LEVEL);
                return Ok((encode(&()), compressed.map_err(failed("read", &path))?));
            }
            Self::Walk(path) => {
                let found = walk::walk(&path, &|path| path.to_owned())?;
                return Ok(walk_response(store, found));
            }
            Self::WalkOne(path) => return Ok(walk_response(store, vec![walk::read_one(&path)?])),
            Self::Sign(key, scheme) => {
                let path = key.path.clone().unwrap_or_default();
                let signed = keys::sign(store, &key, scheme, &bytes);
                return Ok((encode(&()), signed.map_err(failed("sign with", &path))?));
            }
            Self::Stat(path) => encode(&stat::at(&path)?),
            Self::StatLink(path) => encode(&stat::link_at(&path)?),
            Self::List(path) => encode(&files::list(&path)?),
            Self::ListWithSizes(path) => encode(&files::list_with_sizes(&path)?),
            Self::RequireDir(path) => encode(&files::require_dir(&path)?),
            Self::Follow(path) => encode(&Host::Local.follow(&path)?),
            Self::IsLocked(path) => encode(&files::is_locked(&path)?),
            Self::ReplaceableByOthers(path) => {
                encode(&files::replaceable_by_others(&Host::Local, &path)?)
            }
            Self::Blocker(path, reader) => encode(&reader.blocker(&Host::Local, &path)?),
            Self::IsSameMount(one, other) => encode(&staged_dir::is_same_mount(&one, &other)?),
            Self::FreeBytes(path) => encode(&space::free_bytes(&path)?),
            Self::Allocate(path, bytes) => encode(&space::allocate(&path, bytes)?),
            Self::IsReadOnly(path) => encode(&space::is_read_only(&path)?),
            Self::Processes(program) => encode(&processes::of(&Host::Local, &program)?),
            Self::FrozenProcesses => encode(&processes::frozen(&Host::Local)?),
            Self::Stop(process, stop) => encode(&processes::stop(&Host::Local, &process, stop)?),
            Self::Sysctl(setting, value) => encode(&kernel::set(&setting, &value)?),
            Self::Query(program) => encode(&program.capture()?),
            Self::RenderControlPlane(it) => encode(&kubeadm::render_control_plane(
                &Host::Local,
                &it.kubeadm,
                &it.config,
                &it.manifests,
            )?),
            Self::KubeadmImages(config) => encode(&kubeadm::images(&Host::Local, &config)?),
            Self::DataOwner(path) => encode(&node::data_owner_in(&path.into())?),
            Self::StoredCluster(path) => encode(&node::stored_cluster_in(&path.into())?),
            Self::LogEnd(path) => encode(&node::read_log_end(&path.into())?),
            Self::Clock => encode(&SystemTime::now()),
            Self::Probe(probe_request) => encode(&probe::run_local(&probe_request)),
            Self::Records(path) => encode(&records::digests(&path)?),
            Self::Write(path, mode) => {
                encode(&files::write_atomic(&path, &contents(&path)?, mode)?)
            }
            Self::WriteNew(path, mode) => {
                encode(&files::write_new(&path, &contents(&path)?, mode)?)
            }
            Self::WriteVersion(path) => encode(&versions::apply(&path, &bytes)?),
            Self::NamedPaths(path) => encode(&named_paths::in_file(&path)?),
            Self::DataDirectories(root) => encode(&data_search::data_directories(&root)?),
            Self::Digest(path) => encode(&program::digest(&path)?),
            Self::Version(path) => encode(&program::version(&path)?),
            Self::CopyProgram(src, to, mode) => encode(&program::copy_with_mode(&src, &to, mode)?),
            Self::WritePart(path, offset) => encode(&bulk::write_part(&path, offset, &bytes)?),
            Self::CommitParts(path, mode, sha256) => encode(&bulk::commit(&path, mode, &sha256)?),
            Self::EnsureDir(path, mode) => encode(&files::ensure_dir(&path, mode)?),
            Self::Chown(path, uid, gid) => encode(&files::chown(&path, uid, gid)?),
            Self::ChangeMode(path, mode) => encode(&files::change_mode(&path, mode)?),
            Self::CopyLabel(model, tree) => encode(&crate::selinux::copy_label(&model, &tree)?),
            Self::SourceAddress(server) => encode(&probe::source_address(&Host::Local, server)?),
            Self::ConnectFromPods(server) => {
                encode(&crate::pod_network::failure(&Host::Local, server)?)
            }
            Self::CanListen(address) => encode(&probe::can_listen(&Host::Local, address)?),
            Self::Sweep(path) => encode(&files::sweep(&path)),
            Self::Remove(path) => encode(&files::remove(&path)?),
            Self::RemoveTree(path) => encode(&files::remove_tree(&path)?),
            Self::RemoveEmptyDir(path) => encode(&files::remove_empty_dir(&path)?),
            Self::Rename(from, to) => encode(&files::rename(&from, &to)?),
            Self::RenameNew(from, to) => encode(&staged_dir::rename_new(&from, &to)?),
            Self::SyncFile(path) => encode(&files::sync_file(&path)?),
            Self::SyncDir(path) => encode(&files::sync_dir(&path)?),
            Self::Recipient => encode(&store.identity().to_public().to_string()),
            Self::WriteEncrypted(path, mode) => {
                let key = store.identity();
                encode(&transfer::write_encrypted(&path, key, &bytes, mode)?)
            }
            Self::CommitPairs(headers, mode) => {
                encode(&pairs::commit(&split_pairs(store, headers, &bytes)?, mode)?)
            }
            Self::IsPairInterrupted(key, cert) => encode(&pairs::is_interrupted(&key, &cert)?),
            Self::RecoverPair(key, cert) => encode(&pairs::recover(&key, &cert)?),
        };
        Ok((response, Vec::new()))
    }
}

fn read_response(store: &KeyStore, path: &Path) -> Result<(Payload, Vec<u8>), FileError> {
    let found = files::read_optional(path)?;
    let (exists, found) = (encode(&found.is_some()), found.unwrap_or_default());
    Ok((exists, keys::without_keys(store, path, found)))
}

fn walk_response(store: &KeyStore, mut files: Vec<WalkedFile>) -> (Payload, Vec<u8>) {
    for file in &mut files {
        if let Ok(contents) = &mut file.contents {
            let found = std::mem::take(&mut **contents);
            *contents = Zeroizing::new(keys::without_keys(store, &file.path, found));
        }
    }
    let (files, mut contents) = walk::encode_files(&files);
    (encode(&files), std::mem::take(&mut *contents))
}

/// Splits the concatenated contents into pairs.
fn split_pairs(
    store: &KeyStore,
    headers: Vec<PairHeader>,
    bytes: &[u8],
) -> Result<Vec<Pair>, FileError> {
    let mut left = bytes;
    let mut next = |length: usize| {
        let (part, rest) = left.split_at(length.min(left.len()));
        left = rest;
        part.to_vec()
    };
    let pair = |header: PairHeader| {
        let key = header
            .key
            .map(|length| keys::with_keys(store, &next(length)));
        let key = key.transpose().map_err(failed("write", &header.key_path))?;
        Ok(Pair {
            key: key.map(SecretBytes),
            cert: next(header.cert),
            key_path: header.key_path.into(),
            cert_path: header.cert_path.into(),
        })
    };
    headers.into_iter().map(pair).collect()
}
