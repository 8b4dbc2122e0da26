//! Runs the step [`PullImage`].

use etcdha_host::containerd::{self, CTR, IMAGE_TIMEOUT};
use etcdha_host::kubeadm;
use etcdha_model::RefusalId;
use etcdha_model::request::WorkflowRequest;
use etcdha_steps::{Outcome, PullImage};

use super::{Operation, tool};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for PullImage {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (node, image) = (context.node(on)?, self.image.as_str());
        let run = |command: &[&str]| tool::run(node, command, IMAGE_TIMEOUT, None, progress);
        // Only crictl works with every runtime, and with all of its registry settings.
        let pulled = if kubeadm::find(&node.host, "crictl")?.is_some() {
            run(&["crictl", "inspecti", "--quiet", image])
                .or_else(|_| run(&["crictl", "pull", image]))
        } else if containerd::images(&node.host)?.contains(image) {
            Ok(())
        } else {
            run(&[
                &CTR[..],
                &[
                    "images",
                    "pull",
                    "--hosts-dir=/etc/containerd/certs.d",
                    image,
                ],
            ]
            .concat())
        };
        match pulled {
            Err(StepError::Message(why)) => Err(StepError::Refused {
                id: RefusalId::ImageMissing,
                what: format!("{on} can't get the image {image}\n{why}"),
                fix: format!(
                    "import it there, or pass another with --image to {} or {}",
                    WorkflowRequest::ChooseRelease {
                        is_downgrade: false
                    },
                    WorkflowRequest::ChooseRelease { is_downgrade: true }
                ),
            }),
            pulled => pulled.map(|()| Outcome::Plain),
        }
    }
}
