//! Compaction, defragmentation, alarms and downgrades.
//!
//! Invariant: no call is repeated here. A second defragmentation would queue behind the first.

use std::time::Duration;

use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, CompactionOptions, DowngradeOptions, GetOptions,
};
use etcdha_model::etcd::{ClusterError, NOSPACE};
use etcdha_model::{EtcdVersion, MemberId, Revision};

use super::connection::Connection;
use super::hash_kv::{MIN_BYTES_PER_SECOND, is_compacted};

/// A key that etcdha never writes.
const ABSENT_KEY: &str = "/etcdha/absent";

/// The least time allowed for work on a whole database.
const MIN_TIMEOUT: Duration = Duration::from_secs(120);

/// etcd's default for --backend-batch-interval.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

impl Connection {
    /// Commits an entry to the raft log that changes no data and no revision. A full database
    /// accepts it, too.
    pub async fn empty_write(&self) -> Result<(), ClusterError> {
        self.remove_key(ABSENT_KEY).await
    }

    /// True if the history before `revision` is gone.
    pub async fn is_compacted_to(&self, revision: Revision) -> Result<bool, ClusterError> {
        if revision.0 <= 1 {
            return Ok(true);
        }
        let mut client = self.client.kv_client();
        let options = GetOptions::new().with_revision(revision.0 - 1);
        match self
            .call("Range", client.get(ABSENT_KEY, Some(options)))
            .await
        {
            Err(error) if is_compacted(&error) => Ok(true),
            answer => answer.map(|_| false),
        }
    }

    /// Drops the history before `revision`, and waits until this member has freed its pages. It
    /// also waits for a compaction that another member was asked for.
    pub async fn compact(&self, revision: Revision) -> Result<(), ClusterError> {
        let (mut client, timeout) = (self.client.kv_client(), self.database_timeout().await?);
        let call = client.compact(revision.0, Some(CompactionOptions::new().with_physical()));
        match self.call_within("Compact", timeout, call).await {
            Err(error) if is_compacted(&error) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Makes all members count the pages that a compaction has freed. They do so only in later
    /// transactions, which an idle cluster lacks. A lease causes some, and changes no revision.
    pub async fn refresh_sizes(&self) -> Result<(), ClusterError> {
        let mut client = self.client.lease_client();
        for _ in 0..3 {
            self.call("LeaseGrant", client.grant(1, None)).await?;
            tokio::time::sleep(BATCH_INTERVAL * 2).await;
        }
        Ok(())
    }

    /// Rewrites this member's database without its free pages. It serves nothing meanwhile.
    pub async fn defragment(&self) -> Result<(), ClusterError> {
        let (mut client, timeout) = (
            self.client.maintenance_client(),
            self.database_timeout().await?,
        );
        self.call_within("Defragment", timeout, client.defragment())
            .await
            .map(drop)
    }

    async fn database_timeout(&self) -> Result<Duration, ClusterError> {
        let size = self.status().await?.db_size;
        Ok(MIN_TIMEOUT + Duration::from_secs(size / MIN_BYTES_PER_SECOND))
    }

    /// Clears one of the alarms that [`Connection::alarms`] lists.
    pub async fn disarm(&self, member: MemberId, kind: &str) -> Result<(), ClusterError> {
        let kind = if kind == NOSPACE {
            AlarmType::Nospace
        } else {
            AlarmType::Corrupt
        };
        let (mut client, mut options) = (self.client.maintenance_client(), AlarmOptions::new());
        options.with_member(member.0);
        let call = client.alarm(AlarmAction::Deactivate, kind, Some(options));
        self.call("Alarm", call).await.map(drop)
    }

    /// Enables a downgrade to the minor release of `target`, or without one cancels it.
    pub async fn set_downgrade(&self, target: Option<&EtcdVersion>) -> Result<(), ClusterError> {
        let options = match target.map(EtcdVersion::minor) {
            Some((major, minor)) => DowngradeOptions::Enable(format!("{major}.{minor}")),
            None => DowngradeOptions::Cancel,
        };
        let mut client = self.client.maintenance_client();
        self.call("Downgrade", client.downgrade(options))
            .await
            .map(drop)
    }
}
