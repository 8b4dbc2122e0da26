//! Runs the step [`KubeadmReset`].

use std::time::Duration;

use etcdha_host::stat;
use etcdha_steps::{KUBELET_CONF, KubeadmReset, Outcome};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const TIMEOUT: Duration = Duration::from_secs(600);

pub(super) const ETCD_MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

impl Operation for KubeadmReset {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        if stat::exists(node.path(ETCD_MANIFEST))? {
            return Err(StepError::PreconditionFailed {
                what: on.to_owned(),
                expected: "a host whose etcd member was removed".into(),
                found: ETCD_MANIFEST.into(),
            });
        }
        let certificates = format!("--cert-dir={}", self.certificates_dir.display());
        let socket = self.cri_socket.as_ref();
        let socket = socket.map(|socket| format!("--cri-socket={socket}"));
        let mut command = vec![
            "kubeadm",
            "reset",
            "--force",
            // That phase deletes the data directory.
            "--skip-phases=remove-etcd-member",
            // With admin.conf it would wait for the host's apiserver, which has no etcd any more.
            "--kubeconfig=/dev/null",
            &certificates,
        ];
        command.extend(socket.as_deref());
        tool::run(node, &command, TIMEOUT, None, progress)?;
        // kubeadm only warns of what it fails to remove.
        if stat::exists(node.path(KUBELET_CONF))? {
            let what = format!("kubeadm reset has left {KUBELET_CONF} on {on}");
            return Err(StepError::Message(what));
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Message(format!("{on} may be partly reset")))
    }
}
