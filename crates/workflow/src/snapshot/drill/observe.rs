//! Collects the facts for a drill before anything is written: the whole snapshot file, and the
//! location of the scratch directory.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use etcdha_backup::source::Source;
use etcdha_host::{files, scratch_dir, space};
use etcdha_inventory::restoring::MemberTarget;
use etcdha_model::PeerUrl;
use etcdha_planner::commands::restore::member::{MemberRestore, RequestedOwner};
use etcdha_steps::InitialPeer;

use super::{DrillRequest, EtcdProgram, NAME};
use crate::hosts::files::operator_node;
use crate::snapshot;
use crate::snapshot::restore::{ObserveError, RestoreRequest};

/// Name of the only member.
const MEMBER: &str = "drill";

/// The input of the drill planner.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The facts for the restore.
    pub restore: MemberTarget,
    /// The restore request that those facts are for.
    pub request: RestoreRequest,
    /// Where the scratch directory will be.
    pub scratch: ObservedScratch,
    /// How long it took to read the file.
    pub read_time: Duration,
}

/// The location of the scratch directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedScratch {
    /// The directory that will hold it.
    pub path: PathBuf,
    /// Free bytes there.
    pub free_bytes: u64,
    /// Whether its file system is in memory.
    pub is_in_memory: bool,
}

/// Reads the file and checks the scratch location. `watch` receives the bytes read and the total,
/// and cancels by returning false.
///
/// # Errors
/// A file can't be read, the location is not a directory, or the read was cancelled.
pub fn observe(
    request: &DrillRequest,
    source: &Source,
    program: &EtcdProgram,
    watch: &(dyn Fn(u64, u64) -> bool + Sync),
) -> Result<Observed, ObserveError> {
    files::require_dir(&request.scratch)?;
    let path = std::path::absolute(&request.scratch).unwrap_or_else(|_| request.scratch.clone());
    let scratch = ObservedScratch {
        free_bytes: space::free_bytes(&path)?,
        is_in_memory: scratch_dir::is_in_memory(&path)?,
        path,
    };
    let restore_request = restore_request(&scratch, source, program);
    let since = Instant::now();
    Ok(Observed {
        restore: snapshot::restore::observe(&restore_request, watch)?,
        request: restore_request,
        scratch,
        read_time: since.elapsed(),
    })
}

/// A request to restore a cluster of one member into a directory that does not exist yet.
fn restore_request(
    scratch: &ObservedScratch,
    source: &Source,
    program: &EtcdProgram,
) -> RestoreRequest {
    let node = operator_node();
    let request = MemberRestore {
        snapshot: source.location.to_string().into(),
        node: node.name.clone(),
        member: MEMBER.to_owned(),
        members: vec![InitialPeer {
            name: MEMBER.to_owned(),
            peer_urls: vec![peer_url()],
        }],
        token: None,
        data_dir: scratch.path.join(NAME).join("etcd"),
        wal_dir: None,
        bump: None,
        skip_hash_check: false,
        version: Some(program.version.clone()),
        allow_newer: false,
        owner: RequestedOwner::AsFound,
    };
    RestoreRequest {
        opened: Some(source.file.clone()),
        node,
        request,
    }
}

/// A placeholder peer URL, since the member has no peers. It listens on a different port, which is
/// not known until it starts.
fn peer_url() -> PeerUrl {
    let url = "https://127.0.0.1:2380";
    url.parse()
        .unwrap_or_else(|_| unreachable!("{url} is a peer URL"))
}
