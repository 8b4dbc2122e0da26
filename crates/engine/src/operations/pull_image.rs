//! Runs the step [`PullImage`].

use std::path::Path;

use etcdha_clients::container_runtime::{Pulled, ensure_image};
use etcdha_host::containerd::IMAGE_TIMEOUT;
use etcdha_host::files;
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{EtcdVersion, RefusalId, file_text};
use etcdha_steps::{Outcome, PullImage};
use tokio::time::timeout;

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_steps::pull_remote;

/// The files that may name the socket of the kubelet's runtime. They have no other Unix sockets.
const SETTINGS: [&str; 3] = [
    "/var/lib/kubelet/kubeadm-flags.env",
    "/var/lib/kubelet/config.yaml",
    "/etc/crictl.yaml",
];

/// Where kubeadm looks for a runtime (`cmd/kubeadm/app/constants/constants_unix.go`).
const USUAL_SOCKETS: [&str; 3] = [
    "/var/run/crio/crio.sock",
    "/var/run/cri-dockerd.sock",
    "/var/run/containerd/containerd.sock",
];

impl Operation for PullImage {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let failure = match node.host.remote() {
            Some(host) => pull_remote(host, node, self)?,
            None if node.host.can_run() => pull_here(self).await,
            None => Some("its root directory is only mounted".to_owned()),
        };
        let Some(why) = failure else {
            return Ok(Outcome::Plain);
        };
        let [upgrade, downgrade] =
            [false, true].map(|is_downgrade| WorkflowRequest::ChooseRelease { is_downgrade });
        Err(StepError::Refused {
            id: RefusalId::ImageMissing,
            what: format!("{on} can't get the image {}\n{why}", self.image),
            fix: if EtcdVersion::from_image(&self.image).is_some() {
                format!("import it there, or pass another with --image to {upgrade} or {downgrade}")
            } else {
                "correct kubernetes.version, import it there, or bring it with --packages"
                    .to_owned()
            },
        })
    }
}

/// Pulls the image on this machine. Returns why that has failed.
pub(crate) async fn pull_here(step: &PullImage) -> Option<String> {
    let settings = SETTINGS.map(|path| file_text(&files::read(path).unwrap_or_default()));
    let sockets = sockets(&settings);
    for socket in &sockets {
        match timeout(IMAGE_TIMEOUT, ensure_image(Path::new(socket), &step.image)).await {
            Ok(Pulled::Present) => return None,
            Ok(Pulled::Failed(why)) => return Some(why),
            Ok(Pulled::NoRuntime) => {}
            Err(_) => return Some(format!("the runtime at {socket} has not finished in time")),
        }
    }
    Some(format!(
        "no container runtime answers at {}",
        sockets.join(", ")
    ))
}

/// Lists the sockets to try: those that the settings name, and then the usual ones.
fn sockets(settings: &[String]) -> Vec<&str> {
    let words = settings.iter();
    let words = words.flat_map(|text| text.split([' ', '=', '"', '\'', '\r', '\n']));
    let named = words.filter_map(|word| word.strip_prefix("unix://"));
    named.chain(USUAL_SOCKETS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kubelets_own_socket_comes_first() {
        let settings = [
            "KUBELET_KUBEADM_ARGS=\"--container-runtime-endpoint=unix:///run/a.sock\"\n",
            "containerRuntimeEndpoint: unix:///run/b.sock\r\nhealthzPort: 10248\n",
        ];
        assert_eq!(
            sockets(&settings.map(str::to_owned))[..3],
            ["/run/a.sock", "/run/b.sock", USUAL_SOCKETS[0]]
        );
    }
}
