//! Runs the step [`ApplyAddon`].

use std::time::Duration;

use etcdha_host::files;
use etcdha_model::decode_text;
use etcdha_model::kubernetes::config_map_path;
use etcdha_steps::{ApplyAddon, Outcome, sha256};
use serde_json::json;
use zeroize::Zeroizing;

use super::expectation::expect;
use super::{Operation, tool};
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const FILE: &str = "/run/etcdha-tool/addon.yaml";
const TIMEOUT: Duration = Duration::from_secs(600);

/// How long it is tried again: an object fails until the definition of its kind, which may be in the
/// same file, is served.
const RETRY_SECONDS: u64 = 15;

impl Operation for ApplyAddon {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let bytes = Zeroizing::new(files::read(&self.from)?);
        expect(&self.from, &self.expect, Some(&bytes))?;
        let text = decode_text(&bytes).map_err(|error| StepError::Message(error.to_string()))?;
        let (node, access) = (context.node(on)?, api_access(&self.api, context)?);
        let record = async |digest: Option<String>| {
            let patch = json!({"data": {&self.name: digest}});
            access
                .patch(&config_map_path("kube-system", Self::RECORD), &patch)
                .await
        };
        // A file that fails half way is applied again, also if it is then changed back.
        match record(None).await {
            Err(error) if error.status() == Some(404) => {
                let object = json!({"metadata": {"name": Self::RECORD}});
                access
                    .create("/api/v1/namespaces/kube-system/configmaps", &object)
                    .await?;
            }
            result => result?,
        }
        let args = [
            "apply",
            "--server-side",
            "--force-conflicts",
            "--filename",
            FILE,
        ];
        let kubectl = || {
            tool::kubectl(
                node,
                &self.kubeconfig,
                &self.api.url,
                &args,
                TIMEOUT,
                progress,
            )
        };
        let apply = async || tool::with_files(node, &[(FILE, text.as_bytes())], kubectl);
        let has_failed = |error: &StepError| matches!(error, StepError::Message(_));
        let poll = Poll::for_seconds(RETRY_SECONDS, Duration::from_secs(1));
        poll.retry(has_failed, apply).await?;
        record(Some(sha256(&bytes))).await?;
        Ok(Outcome::Plain)
    }
}
