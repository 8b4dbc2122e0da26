//! Runs the step [`WaitTokens`].

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use etcdha_clients::apiserver::{key_id_of, mounted_tokens};
use etcdha_host::{files, probe};
use etcdha_manifest::kubeadm::component::flag_values;
use etcdha_model::some_of;
use etcdha_steps::{Outcome, WaitTokens};
use tokio::time::sleep;

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::error::StepError;
use crate::poll::Poll;

/// client-go reads its token again after this time.
const READ_INTERVAL: Duration = Duration::from_secs(60);

/// A token's header is shorter, and its signature begins later.
const HEADER_LENGTH: usize = 200;

impl Operation for WaitTokens {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, access) = (context.node(on)?, api_access(&self.api, context)?);
        let kubelet = node.processes("kubelet")?.pop();
        let kubelet = kubelet
            .ok_or_else(|| StepError::Message(format!("the kubelet of {on} does not run")))?;
        let flags = flag_values(kubelet.argv.iter().skip(1).map(String::as_str));
        let root = flags.get("root-dir").and_then(|values| values.last());
        let root = Path::new(root.map_or("/var/lib/kubelet", String::as_str));
        let check = async || {
            let tokens = match mounted_tokens(&access, &self.node).await {
                Ok(tokens) => tokens,
                Err(error) => return Ok(Err(error_chain(&error))),
            };
            let (mut outdated, mut last_written) = (Vec::new(), None);
            for token in &tokens {
                let path = root.join(&token.path);
                match files::read_part(node.path(&path), 0, HEADER_LENGTH) {
                    Ok(header) if key_id_of(&header).as_ref() == Some(&self.key_id) => {
                        last_written = last_written.max(node.modified(&path)?);
                    }
                    Ok(_) => outdated.push(token.pod.as_str()),
                    // No container of the pod mounts it.
                    Err(error) if error.source.kind() == ErrorKind::NotFound => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if outdated.is_empty() {
                return Ok(Ok(last_written));
            }
            Ok(Err(format!(
                "these pods have old ones, and would be locked out: {}",
                some_of(outdated)
            )))
        };
        let poll =
            Poll::for_seconds(self.deadline_seconds, Duration::from_secs(1)).reporting(progress);
        if let Some(written) = poll.until(format!("new tokens on {on}"), check).await? {
            let age = probe::clock(&node.host)?.now().duration_since(written);
            let pause = READ_INTERVAL.saturating_sub(age.unwrap_or_default());
            progress(Progress::note(format!(
                "the pods get {} s to read them",
                pause.as_secs()
            )));
            sleep(pause).await;
        }
        Ok(Outcome::Plain)
    }
}
