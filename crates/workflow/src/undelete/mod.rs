//! `restore --only`: compares an earlier moment with the cluster, and checks the result.

mod kubernetes;
mod objects;

use std::collections::HashMap;
use std::fs::File;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use etcdha_clients::apiserver::ApiError;
use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_engine::{StepError, Undeletion};
use etcdha_formats::snapshot::undelete::{Selected, Selection, StoredKey};
use etcdha_inventory::undeleting::{EarlierKey, KeyState, Objects};
use etcdha_model::etcd::ClusterError;
use etcdha_model::{Refusal, RefusalId};
use etcdha_planner::commands::restore::undelete::{self, Expectation, Planned, Undelete};
use futures_util::{StreamExt, stream};
pub use kubernetes::Kubernetes;

/// The number of requests to an apiserver that are under way at a time.
const PARALLEL: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum UndeleteError {
    #[error("read the snapshot")]
    Snapshot(#[from] std::io::Error),
    #[error(transparent)]
    Etcd(#[from] ClusterError),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Preview(#[from] StepError),
    #[error("check the keys")]
    Refused(#[from] Refusal),
}

/// The keys of an earlier moment.
pub struct Earlier<'a> {
    pub snapshot: Arc<File>,
    pub selection: &'a Selection,
    pub keys: Vec<StoredKey>,
}

/// Returns the plan, and what its steps need. It changes nothing.
///
/// # Errors
/// The snapshot, etcd or the API can't be read, or objects would have to be written past the API.
pub async fn prepare(
    request: &Undelete,
    earlier: Earlier<'_>,
    etcd: &ClusterAccess,
    kubernetes: Option<&Kubernetes>,
) -> Result<(Planned, Undeletion), UndeleteError> {
    let selection = earlier.selection;
    let is_object = |it: &StoredKey| selection.object_path(&it.key).is_some();
    let (objects, keys): (Vec<_>, Vec<_>) = earlier.keys.into_iter().partition(is_object);
    let mut work = Undeletion {
        snapshot: earlier.snapshot,
        storage_keys: kubernetes.map(|it| it.keys.clone()).unwrap_or_default(),
        api: kubernetes.map(|it| it.api.clone()),
        keys: Vec::new(),
        batches: Vec::new(),
        uids: Mutex::default(),
        failures: Mutex::default(),
    };
    let keys = match &selection.selected {
        Selected::Prefix(prefix) if !keys.is_empty() => {
            compare_keys(prefix, keys, &work.snapshot, etcd).await?
        }
        _ => Vec::new(),
    };
    let objects = match kubernetes {
        Some(kubernetes) => {
            objects::collect(request, objects, selection, kubernetes, &work).await?
        }
        None => Objects::default(),
    };
    let mut planned = undelete::plan(request, keys, &objects);
    work.keys = std::mem::take(&mut planned.keys);
    work.batches = std::mem::take(&mut planned.batches);
    work.uids = std::mem::take(&mut planned.uids).into();
    Ok((planned, work))
}

async fn compare_keys(
    prefix: &str,
    keys: Vec<StoredKey>,
    snapshot: &File,
    etcd: &ClusterAccess,
) -> Result<Vec<EarlierKey>, UndeleteError> {
    for stored in &keys {
        ensure_no_object(stored, &stored.value(snapshot)?)?;
    }
    let mut states = HashMap::new();
    let compare = |key: &[u8], now: &[u8], revision| {
        let Ok(index) = keys.binary_search_by(|stored| (*stored.key).cmp(key)) else {
            return;
        };
        let state = keys[index].value(snapshot).map(|earlier| {
            if *earlier == now {
                return KeyState::Same;
            }
            let difference = undelete::changed_value(now, &earlier);
            KeyState::Different {
                revision,
                difference,
            }
        });
        states.insert(index, state);
    };
    let connection = Connection::to_any(&etcd.endpoints, etcd).await?;
    connection.visit_prefix(prefix, compare).await?;
    let compared = keys.into_iter().enumerate().map(|(index, stored)| {
        let now = states.remove(&index).transpose()?.unwrap_or_default();
        Ok(EarlierKey { stored, now })
    });
    compared.collect()
}

/// One value that an apiserver can't read keeps it from becoming ready.
fn ensure_no_object(stored: &StoredKey, value: &[u8]) -> Result<(), Refusal> {
    let is_object = value.starts_with(b"k8s\0")
        || value.starts_with(b"k8s:enc:")
        || (stored.key.starts_with(b"/registry/")
            && memchr::memmem::find(value, b"\"apiVersion\":").is_some());
    if !is_object {
        return Ok(());
    }
    let what = format!(
        "{} is an object of Kubernetes, and no apiserver of the cluster file uses that key",
        stored.shown()
    );
    let fix =
        "use a cluster file that has its masters, because objects come back only through the API";
    Err(Refusal::new(RefusalId::SelectionUnsupported, what, fix))
}

/// Waits until the claims are bound and the workloads have their pods. Returns those that have not, each
/// with the reason.
pub async fn unmet(
    expectations: &[Expectation],
    kubernetes: &Kubernetes,
    timeout: Duration,
) -> Vec<(String, String)> {
    let (begin, api) = (Instant::now(), &kubernetes.shared_api());
    let mut waiting = Vec::from_iter(expectations);
    loop {
        let checks = stream::iter(waiting).map(async |expected| {
            let why = match api.object(&expected.path).await {
                Ok(Some(object)) => expected.unmet(&object)?,
                Ok(None) => "it does not exist".to_owned(),
                Err(error) => error.to_string(),
            };
            Some((expected, why))
        });
        let checked: Vec<_> = checks.buffered(PARALLEL).collect().await;
        let unmet = Vec::from_iter(checked.into_iter().flatten());
        if unmet.is_empty() || begin.elapsed() >= timeout {
            return Vec::from_iter(unmet.into_iter().map(|(it, why)| (it.id.to_string(), why)));
        }
        waiting = unmet.into_iter().map(|(expected, _)| expected).collect();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
