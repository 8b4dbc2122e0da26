//! Collects the facts for `snapshot save`: the members and the destinations. Read-only.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_clients::etcd::{self, ClusterAccess, Connection};
use etcdha_clients::s3::{S3Access, S3Client, S3Error};
use etcdha_formats::snapshot::packing::{self, PackOptions};
use etcdha_host::files::{self, FileError};
use etcdha_host::{scratch, space};
use etcdha_model::etcd::{ClusterError, ClusterView, V2Contents};
use etcdha_model::{ClientUrl, MemberId, ObjectLocation, SnapshotLocation};
use jiff::Timestamp;

use super::name::{file_name, free_path};
use super::reserve::Reserve;
use crate::HostReader;

/// The parameters of `snapshot save`.
#[derive(Clone, Debug)]
pub struct SaveRequest {
    /// The file or object to create, or a directory or prefix in which a name is generated.
    pub location: SnapshotLocation,
    /// Directories and prefixes that get a copy.
    pub copies: Vec<SnapshotLocation>,
    /// Compression and encryption.
    pub encoding: PackOptions,
    /// Where the files for a rebuild are found. They are saved only if there are recipients.
    pub hosts: Arc<dyn HostReader>,
    /// A scratch directory for the snapshot before it is stored; by default one is chosen.
    pub scratch: Option<PathBuf>,
    /// True to leave this host's member all the space that it may need. A job does that, but a
    /// person who needs a snapshot in an emergency does not.
    pub spares_etcd: bool,
    /// Access to the S3-compatible store, if a destination is in one.
    pub store: Option<S3Access>,
    /// The only member to use; by default one is chosen.
    pub endpoint: Option<ClientUrl>,
    /// The cluster's name, if there is a cluster file.
    pub cluster_name: Option<String>,
    /// The current time.
    pub now: Timestamp,
}

impl SaveRequest {
    /// Saves an unpacked snapshot to a file or directory of this machine.
    pub fn plain(path: PathBuf, cluster_name: &str, hosts: Arc<dyn HostReader>) -> Self {
        Self {
            location: path.into(),
            copies: Vec::new(),
            encoding: PackOptions::default(),
            hosts,
            scratch: None,
            spares_etcd: false,
            store: None,
            endpoint: None,
            cluster_name: Some(cluster_name.to_owned()),
            now: Timestamp::now(),
        }
    }
}

/// The input of the save planner.
#[derive(Debug)]
pub struct Observed {
    /// The cluster.
    pub view: ClusterView,
    /// What its v2 API shows.
    pub v2_contents: Option<V2Contents>,
    /// The member at the endpoint that was named.
    pub pinned: Option<(ClientUrl, MemberId)>,
    /// The main destination, followed by those of the copies.
    pub destinations: Vec<ObservedDestination>,
    /// The directory that the snapshot is downloaded into.
    pub spool_dir: PathBuf,
    /// Bytes that are free on its file system.
    pub free_bytes: u64,
    /// Those of them that must stay free.
    pub reserved_bytes: u64,
    /// What must stay free in any directory.
    pub reserve: Reserve,
}

/// A destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedDestination {
    /// The file or object to create, including its name.
    pub location: SnapshotLocation,
    /// Whether it exists already.
    pub is_taken: bool,
    /// Whether the name was generated, so that another one may be used instead.
    pub is_name_generated: bool,
}

/// Why observing failed.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// No member responds.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The destination can't be examined.
    #[error(transparent)]
    File(#[from] FileError),
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] S3Error),
    /// The destination is in a store, but no access to it is configured.
    #[error("{0} is in a store, but no access to it is configured")]
    NoStore(ObjectLocation),
}

/// Observes the cluster and the destinations.
pub async fn observe(
    request: &SaveRequest,
    access: &ClusterAccess,
) -> Result<Observed, ObserveError> {
    let name = file_name(request);
    let mut destinations =
        vec![observe_destination(request, &request.location, &name, true).await?];
    for copy in &request.copies {
        destinations.push(observe_destination(request, copy, &name, false).await?);
    }
    let spool_dir = match destinations.first().and_then(|first| first.location.path()) {
        Some(path) => directory_of(path).to_owned(),
        None => scratch::directory(request.scratch.as_deref(), Path::new("."))?,
    };
    let free_bytes = space::free_bytes(nearest_existing(&spool_dir))?;
    let pinned = match &request.endpoint {
        None => None,
        Some(endpoint) => {
            let status = Connection::open(endpoint, access).await?.status().await?;
            Some((endpoint.clone(), status.member_id))
        }
    };
    let view = etcd::observe(access).await?;
    let members = match &request.endpoint {
        Some(endpoint) => vec![endpoint.clone()],
        None => view.live_endpoints(),
    };
    let reserve = if request.spares_etcd {
        Reserve::for_etcd(&*request.hosts, &view.members)
    } else {
        Reserve::default()
    };
    Ok(Observed {
        reserved_bytes: reserve.in_directory(nearest_existing(&spool_dir)),
        reserve,
        v2_contents: etcd::v2_contents(&members, access).await,
        view,
        pinned,
        destinations,
        spool_dir,
        free_bytes,
    })
}

async fn observe_destination(
    request: &SaveRequest,
    location: &SnapshotLocation,
    name: &str,
    may_be_file: bool,
) -> Result<ObservedDestination, ObserveError> {
    match location {
        SnapshotLocation::Path(path) => {
            let is_directory = path.is_dir() || !may_be_file || ends_with_slash(path);
            let directory = if is_directory {
                path.as_path()
            } else {
                directory_of(path)
            };
            // A missing directory is created before the download.
            files::require_dir(nearest_existing(directory))?;
            let exists = |path: &Path| path.symlink_metadata().is_ok();
            Ok(if is_directory {
                let path = free_path(&path.join(name));
                ObservedDestination {
                    is_taken: exists(&path),
                    location: path.into(),
                    is_name_generated: true,
                }
            } else {
                ObservedDestination {
                    is_taken: exists(path),
                    location: location.clone(),
                    is_name_generated: false,
                }
            })
        }
        SnapshotLocation::Object(object) => {
            let store = request.store.as_ref();
            let store = store.ok_or_else(|| ObserveError::NoStore(object.clone()))?;
            let is_name_generated = !(packing::is_snapshot_name(&object.key) && may_be_file);
            let object = if is_name_generated {
                object.join(name)
            } else {
                object.clone()
            };
            let client = S3Client::new(store, &object.bucket)?;
            client.check_access(&object.key).await?;
            let is_taken = match client.size_of(&object.key).await {
                Ok(size) => size.is_some(),
                // The response to a client that may write but not read.
                Err(error) if error.status() == Some(403) => false,
                Err(error) => return Err(error.into()),
            };
            Ok(ObservedDestination {
                location: SnapshotLocation::Object(object),
                is_taken,
                is_name_generated,
            })
        }
    }
}

/// True for `backups/`, which means a directory even if it does not exist yet.
fn ends_with_slash(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(b"/")
}

/// `path` if it exists, otherwise its nearest ancestor that does.
fn nearest_existing(path: &Path) -> &Path {
    let mut candidates = path.ancestors().filter(|path| !path.as_os_str().is_empty());
    // With a trailing slash, an existing file would appear to be missing.
    let exists = |path: &&Path| path.components().as_path().symlink_metadata().is_ok();
    candidates.find(exists).unwrap_or(Path::new("."))
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use etcdha_formats::snapshot::RecordedSignature;
    use etcdha_formats::snapshot::packing::Recipient;
    use etcdha_formats::snapshot::saved_files::SavedFiles;
    use etcdha_inventory::EtcdSetup;
    use etcdha_model::etcd::{MemberInfo, MemberView};

    use super::*;

    #[derive(Debug)]
    struct NoHosts;

    impl HostReader for NoHosts {
        fn collect_files(&self, _: &[MemberInfo], _: &[Recipient]) -> SavedFiles {
            SavedFiles::default()
        }

        fn sign(&self, _: &[MemberInfo], _: &str) -> Vec<RecordedSignature> {
            Vec::new()
        }

        fn files_in_use(&self) -> BTreeMap<String, String> {
            BTreeMap::new()
        }

        fn local_member(&self) -> Option<EtcdSetup> {
            None
        }

        fn has_address_of(&self, _: &[MemberView]) -> bool {
            false
        }
    }

    #[test]
    fn a_missing_directory_is_not_taken_for_a_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let request = SaveRequest {
            location: SnapshotLocation::Path(dir.path().into()),
            copies: vec![],
            encoding: PackOptions::default(),
            hosts: Arc::new(NoHosts),
            scratch: None,
            spares_etcd: false,
            store: None,
            endpoint: None,
            cluster_name: None,
            now: Timestamp::UNIX_EPOCH,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.unwrap();
        let found = |location: &str, may_be_file| {
            let location = SnapshotLocation::Path(dir.path().join(location));
            let observing = observe_destination(&request, &location, "x.db", may_be_file);
            let found = runtime.block_on(observing).unwrap();
            let path = found.location.path().unwrap().strip_prefix(&dir).unwrap();
            (path.display().to_string(), found.is_name_generated)
        };
        assert_eq!(found("new/", true), ("new/x.db".into(), true));
        // The destination of a copy is always a directory, with or without a slash.
        assert_eq!(found("new", false), ("new/x.db".into(), true));
        assert_eq!(found("new", true), ("new".into(), false));
    }

    #[test]
    fn a_missing_directory_resolves_to_its_nearest_ancestor() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(nearest_existing(&dir.path().join("a/b/")), dir.path());
        files::write_new(dir.path().join("file"), b"", 0o600).unwrap();
        let below = dir.path().join("file/");
        assert!(files::require_dir(nearest_existing(&below)).is_err());
        assert!(files::require_dir(nearest_existing(&below.join("b"))).is_err());
    }
}
