//! Runs `kubeadm reset` on a host that leaves the cluster.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_host::stat;
use serde::{Deserialize, Serialize};

use super::set_server::KUBELET_CONF;
use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

const TIMEOUT: Duration = Duration::from_secs(600);

pub(super) const ETCD_MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

/// Stops the host's pods, and deletes its certificates, kubeconfigs and manifests. etcd's data stays
/// where the member's removal has set it aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmReset {
    /// kubeadm's `certificatesDir`.
    pub certificates_dir: PathBuf,
    /// The socket that the node's kubelet uses. kubeadm can't choose on a host that has two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cri_socket: Option<String>,
}

impl fmt::Display for KubeadmReset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubeadm: reset the host")
    }
}

impl Operation for KubeadmReset {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Irreversible("join it again".into())
    }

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
            return Err(StepError::Missing(what));
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        Err(StepError::Missing(format!("{on} may be partly reset")))
    }
}
