//! Applies a file of manifests with a master's kubectl.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_clients::apiserver::config_map_path;
use etcdha_host::files;
use etcdha_model::decode_text;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zeroize::Zeroizing;

use super::expectation::{FileExpectation, expect, sha256};
use super::{Operation, tool};
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::poll::Poll;
use crate::step::{Outcome, Reversibility, StepError};

const FILE: &str = "/run/etcdha-tool/addon.yaml";
const TIMEOUT: Duration = Duration::from_secs(600);

/// How long it is tried again: an object fails until the definition of its kind, which may be in the
/// same file, is served.
const RETRY_SECONDS: u64 = 15;

/// The file, which may hold Secrets and so is recorded by its digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApplyAddon {
    /// Its key in the ConfigMap [`ApplyAddon::RECORD`].
    pub name: String,
    /// Its path on the operator's machine.
    pub from: PathBuf,
    /// What it must contain.
    pub expect: FileExpectation,
    /// The apiserver to use.
    pub api: ApiClient,
    /// A kubeconfig on the step's host.
    pub kubeconfig: PathBuf,
}

impl ApplyAddon {
    /// The ConfigMap in `kube-system` with the SHA-256 of each file as it was last applied.
    pub const RECORD: &str = "etcdha-addons";
}

impl fmt::Display for ApplyAddon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubectl: apply {}", self.name)
    }
}

impl Operation for ApplyAddon {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("its objects stay")
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let bytes = Zeroizing::new(files::read(&self.from)?);
        expect(&self.from, &self.expect, Some(&bytes))?;
        let text = decode_text(&bytes).map_err(|error| StepError::Missing(error.to_string()))?;
        let (node, access) = (context.node(on)?, self.api.access(context)?);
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
        let has_failed = |error: &StepError| matches!(error, StepError::Missing(_));
        let poll = Poll::for_seconds(RETRY_SECONDS, Duration::from_secs(1));
        poll.retry(has_failed, apply).await?;
        record(Some(sha256(&bytes))).await?;
        Ok(Outcome::Plain)
    }
}
