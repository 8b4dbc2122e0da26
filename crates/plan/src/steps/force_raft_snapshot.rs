//! Makes members take a raft snapshot, so that they replay no older entry at their next start.
//!
//! 3.4 and 3.5 log requests of the v2 API by themselves, on which 3.6 and 3.7 panic. etcd has no
//! call for a raft snapshot, but takes one every `--snapshot-count` entries.

use std::fmt;
use std::path::PathBuf;

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_formats::datadir::{SnapFile, read_snap};
use etcdha_host::{HostPath, files};
use etcdha_model::{NodeName, RefusalId};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// Concurrent writes share one sync of the log.
const WRITERS: u64 = 50;

/// Entries between two looks at the hosts.
const BATCH: u64 = 1000;

/// The members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ForceRaftSnapshot {
    /// Each node with its directory `member/snap`.
    pub members: Vec<(NodeName, PathBuf)>,
    /// The highest `--snapshot-count` among them.
    pub snapshot_count: u64,
}

impl fmt::Display for ForceRaftSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("force a raft snapshot, check for v2 data")
    }
}

impl Operation for ForceRaftSnapshot {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let connection =
            Connection::to_any(&observe_settled(access).await?.live_endpoints(), access).await?;
        connection.linearizable_read().await?;
        let (index, mut done) = (connection.status().await?.raft_index, 0);
        let total = self.snapshot_count.saturating_add(10 * BATCH);
        for (name, directory) in &self.members {
            let directory = context.path(name.as_str(), directory)?;
            let snap = loop {
                if let Some(snap) = snapshot_since(&directory, index)? {
                    break snap;
                }
                if done > total {
                    return Err(StepError::Missing(format!(
                        "{directory} has no new .snap file after {done} entries"
                    )));
                }
                for _ in 0..BATCH / WRITERS {
                    try_join_all((0..WRITERS).map(|_| connection.empty_write())).await?;
                }
                done += BATCH;
                progress(Progress {
                    done,
                    total,
                    message: format!("empty writes for {name}"),
                });
            };
            ensure_no_v2_data(name, &snap)?;
        }
        Ok(Outcome::Plain)
    }
}

/// The newest raft snapshot, if it is complete and covers `index`.
fn snapshot_since(directory: &HostPath, index: u64) -> Result<Option<SnapFile>, StepError> {
    let names = files::list(directory)?.into_iter();
    let newest = names.filter(|name| name.ends_with(".snap")).max();
    let bytes = newest
        .map(|name| files::read_optional(directory.join(name)))
        .transpose()?;
    Ok(bytes
        .flatten()
        .and_then(|it| read_snap(&it).ok())
        .filter(|it| it.index >= index))
}

fn ensure_no_v2_data(name: &NodeName, snap: &SnapFile) -> Result<(), StepError> {
    let mut keys = snap
        .v2_keys()
        .map_err(|error| StepError::Missing(format!("{name}: {error}")))?;
    if keys.is_empty() {
        return Ok(());
    }
    keys.truncate(5);
    Err(StepError::Refused {
        id: RefusalId::V2Data,
        what: format!(
            "{name} holds keys of the v2 API, with which etcd 3.6 does not \
             start: {}",
            keys.join(", ")
        ),
        fix: "move their users to the v3 API; then, with --enable-v2: ETCDCTL_API=2 etcdctl rm \
             -r KEY"
            .to_owned(),
    })
}
