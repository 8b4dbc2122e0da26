//! Runs the step [`LeaveService`].
//!
//! Every 10 s, each apiserver renews a key with its address in etcd, and makes the Service's endpoints
//! agree with all those keys. So one whose key is deleted right after a renewal stays out until the next.

use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::remove_from_service;
use etcdha_clients::etcd::Connection;
use etcdha_steps::{ApiClient, LeaveService, Outcome};

use super::Operation;
use crate::apiserver::{apiserver_access, etcd_access};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_millis(200);

/// A key that is not renewed has expired by then.
const RENEWAL_SECONDS: u64 = 60;

/// kube-proxy writes its rules at most once a second, and the last requests have to end.
const QUIET: Duration = Duration::from_secs(2);

impl Operation for LeaveService {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (hosts, timeout) = (&context.hosts, context.request_timeout(ApiClient::TIMEOUT));
        let api = apiserver_access(&self.target, hosts, &context.nodes, timeout)?;
        let access = etcd_access(&self.etcd, hosts, context.node(on)?, timeout)?;
        let etcd = Connection::to_any(&access.endpoints, &access).await?;
        let advertised = self.target.process.advertise_address.clone();
        let address = advertised.unwrap_or_else(|| self.target.url.endpoint().host.to_string());
        let key = Path::new("/").join(&self.etcd.prefix).join("masterleases");
        let key = format!("{}/{address}", key.display());
        let Some(before) = etcd.read_key(&key).await? else {
            return Ok(Outcome::Unchanged);
        };
        let is_renewed = async || {
            let now = etcd.read_key(&key).await?;
            Ok((now.as_ref() != Some(&before)).ok_or_else(String::new))
        };
        let poll = Poll::for_seconds(RENEWAL_SECONDS, INTERVAL).reporting(progress);
        poll.until(format!("the renewal of {key}"), is_renewed)
            .await?;
        // The apiserver's own check of the endpoints follows its renewal.
        tokio::time::sleep(INTERVAL).await;
        etcd.remove_key(&key).await?;
        let remove = async || remove_from_service(&api, &address).await;
        let poll = Poll::for_seconds(RENEWAL_SECONDS, INTERVAL);
        poll.retry(|error| error.status() == Some(409), remove)
            .await?;
        tokio::time::sleep(QUIET).await;
        Ok(Outcome::Plain)
    }
}
