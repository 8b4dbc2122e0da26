//! Runs the step [`Disarm`].

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_model::bytes;
use etcdha_model::etcd::ClusterError;
use etcdha_model::request::Request;
use etcdha_steps::{Disarm, Outcome};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const PROBE_KEY: &str = "/etcdha/after-alarm";

impl Operation for Disarm {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let endpoints = observe_settled(access).await?.live_endpoints();
        let connection = Connection::to_any(&endpoints, access).await?;
        for (member, kind) in connection.alarms().await? {
            if self.kinds.contains(&kind) {
                connection.disarm(member, &kind).await?;
            }
        }
        // Each member compares its own file with its own quota.
        for url in &endpoints {
            let connection = Connection::open(url, access).await?;
            let written = connection.write_key(PROBE_KEY, "").await;
            connection.remove_key(PROBE_KEY).await?;
            if written.as_ref().is_err_and(ClusterError::is_over_quota) {
                let status = connection.status().await?;
                return Err(StepError::Message(format!(
                    "{url} is still over its quota, with {} in use of {}. If most is in use, \
                     delete keys, or raise etcd.quotaBackendBytes and run {}. Then: {}",
                    bytes(status.db_in_use),
                    bytes(status.db_size),
                    Request::APPLY_SETTINGS,
                    Request::EndNospace
                )));
            }
            written?;
        }
        Ok(Outcome::Plain)
    }
}
