//! Runs the step [`JoinWithToken`].

use etcdha_host::stat;
use etcdha_steps::{JoinWithToken, KUBELET_CONF, KubeadmJoin, Outcome};

use super::Operation;
use super::kubeadm_join::discovery;
use super::tool::{self, KUBEADM_CONFIG, KUBEADM_TIMEOUT};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for JoinWithToken {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        // The kubelet that a killed run has started completes the join by itself.
        if stat::exists(node.path(KUBELET_CONF))? {
            return Ok(Outcome::Unchanged);
        }
        let missing = || StepError::Message("a receipt does not hold the token".into());
        let token = self.token.get().ok_or_else(missing)?.0.as_str();
        let checks = self.ignored_checks.join(",");
        let ignored = format!("--ignore-preflight-errors={checks}");
        let mut args = vec!["kubeadm", "join", "--config", KUBEADM_CONFIG];
        args.extend((!checks.is_empty()).then_some(ignored.as_str()));
        let discovery = discovery(&self.server, self.ca.as_bytes(), token);
        let files = [
            (KUBEADM_CONFIG, self.config.as_bytes()),
            (KubeadmJoin::DISCOVERY, discovery.as_bytes()),
        ];
        let call = || tool::run(node, &args, KUBEADM_TIMEOUT, Some(token), progress);
        tool::with_files(node, &files, call)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        if stat::exists(context.node(on)?.path(KUBELET_CONF))? {
            let why = format!("{on} is a node of the cluster by now");
            return Err(StepError::Message(why));
        }
        Ok(())
    }
}
