//! Runs the step [`KubeadmWrite`].

use etcdha_host::{files, stat};
use etcdha_steps::{Description, KubeadmWrite, Outcome};

use super::{Operation, is_lost, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::operations::kubeadm_init::call_kubeadm;

impl Operation for KubeadmWrite {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let missing = || StepError::Message("this step has no configuration".into());
        let input = self.files.get().ok_or_else(missing)?;
        let mut is_complete = true;
        for path in self.written() {
            is_complete &= !is_lost(node, path)?;
        }
        if is_complete {
            return Ok(Outcome::Unchanged);
        }
        let write = || {
            // Half of a pair is of no use, and kubeadm does not replace it.
            for path in self.written() {
                files::remove(node.path(path))?;
            }
            for phase in &self.phases {
                let args: Vec<_> = ["phase"].into_iter().chain(phase.split(' ')).collect();
                call_kubeadm(input, node, &args, progress)?;
            }
            for path in self.written() {
                stat::require(node.path(path))?;
            }
            Ok(Outcome::Plain)
        };
        static_pod::change(&context.hosts, node, &self.path, progress, write).await
    }
}
