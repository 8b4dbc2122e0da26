//! Runs the step [`KubeadmUpgrade`].

use std::path::Path;

use etcdha_clients::apiserver::Pages;
use etcdha_host::node::Node;
use etcdha_host::{files, systemd};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_model::kubernetes::PODS;
use etcdha_model::{KubernetesVersion, RefusalId, file_text};
use etcdha_steps::{ApiClient, KubeadmUpgrade, Outcome, ReplacedFile, UpgradePart, sha256};
use serde_json::{Value, json};

use super::backup::back_up;
use super::wait_apiserver::INTERVAL;
use super::{Operation, tool};
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
const KUBELET_FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";

const PATCHES: &str = "/run/etcdha-tool/patches";

/// A kubelet that has missed its apiserver tries again to update a mirror pod within 90 s.
const MIRROR_SECONDS: u64 = 180;

impl Operation for KubeadmUpgrade {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        match &self.part {
            UpgradePart::CheckCluster | UpgradePart::CheckNode => {
                call(self, node, None, progress).map_err(|error| match error {
                    StepError::Message(what) => StepError::Refused {
                        id: RefusalId::HostUnfit,
                        what,
                        fix: "correct that, or name the check with --ignore-preflight-errors"
                            .into(),
                    },
                    error => error,
                })?;
            }
            UpgradePart::Cluster(api) => {
                if let Some(api) = api {
                    wait_for_mirror_pods(api, &self.release, context, progress).await?;
                }
                call(self, node, None, progress)?;
            }
            UpgradePart::Kubelet => return upgrade_kubelet_files(self, context, on, progress),
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let Outcome::Files { replaced, .. } = outcome else {
            return Ok(());
        };
        let node = context.node(on)?;
        put_back(node, replaced)?;
        Ok(systemd::launch(&node.host, "restart", "kubelet")?)
    }
}

/// kubeadm gives every node the settings of its ConfigMap, so the node's own are passed as a patch.
fn upgrade_kubelet_files(
    step: &KubeadmUpgrade,
    context: &Context,
    on: &str,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let text = file_text(&files::read(node.path(KUBELET_CONFIG))?);
    let config = KubeletConfiguration::parse(&text)
        .map_err(|why| StepError::Message(format!("{KUBELET_CONFIG} on {on}: {why}")))?;
    let mut replaced = Vec::new();
    for path in [KUBELET_CONFIG, KUBELET_FLAGS] {
        let saved = back_up(context, on, Path::new(path))?;
        replaced.extend(saved.map(|before| ReplacedFile {
            on: on.to_owned(),
            path: path.into(),
            sha256: String::new(),
            before,
        }));
    }
    if let Err(error) = call(
        step,
        node,
        Some(&config.kept_in_upgrade().patch()),
        progress,
    ) {
        put_back(node, &replaced)?;
        return Err(error);
    }
    for file in &mut replaced {
        // kubeadm does not sync, and an empty file would keep the kubelet down after a loss of power.
        files::sync_file(node.path(&file.path))?;
        file.sha256 = sha256(&files::read(node.path(&file.path))?);
    }
    Ok(Outcome::Files {
        created: Vec::new(),
        replaced,
        notes: Vec::new(),
    })
}

fn put_back(node: &Node, replaced: &[ReplacedFile]) -> Result<(), StepError> {
    for file in replaced {
        let old = files::read(node.path(&file.before.backup))?;
        files::write_atomic(node.path(&file.path), &old, file.before.mode)?;
    }
    Ok(())
}

fn call(
    step: &KubeadmUpgrade,
    node: &Node,
    kubelet_patch: Option<&str>,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let skipped: &[&str] = match &step.part {
        UpgradePart::CheckCluster => &[
            "upload-config",
            "bootstrap-token",
            "kubelet-config",
            "addon",
            "post-upgrade",
        ],
        UpgradePart::CheckNode => &["kubelet-config", "addon", "post-upgrade"],
        // kubeadm would replace kube-proxy's pods without waiting for them to sync, and drop its settings.
        // With the kubelets' ConfigMap, it takes the runtime's socket from the Node, which it later misses.
        UpgradePart::Cluster(coredns) => &[
            "preflight",
            "upload-config/kubelet",
            "kubelet-config",
            coredns.as_ref().map_or("addon", |_| "addon/kube-proxy"),
            "post-upgrade",
        ],
        UpgradePart::Kubelet => &["preflight", "addon"],
    };
    let mut settings = json!({
        "skipPhases": ([&["control-plane"], skipped].concat()),
        "ignorePreflightErrors": step.ignored_checks,
        // Other steps have pulled what is needed. kubeadm would also pull an etcd that is not.
        "imagePullPolicy": "Never",
    });
    let mut command = vec!["kubeadm", "upgrade"];
    if let UpgradePart::CheckCluster | UpgradePart::Cluster(_) = step.part {
        settings["kubernetesVersion"] = step.release.to_string().into();
        command.extend(["apply", "--yes"]);
    } else {
        command.push("node");
    }
    let patch_file = format!("{PATCHES}/kubeletconfiguration+json.json");
    let mut files = Vec::new();
    if let Some(patch) = kubelet_patch {
        settings["patches"] = json!({"directory": PATCHES});
        files.push((patch_file.as_str(), patch.as_bytes()));
    }
    let config = json!({
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "UpgradeConfiguration",
        command[2]: settings,
    });
    let config = config.to_string();
    files.push((tool::KUBEADM_CONFIG, config.as_bytes()));
    command.extend(["--config", tool::KUBEADM_CONFIG]);
    let run = || tool::run(node, &command, tool::KUBEADM_TIMEOUT, None, progress);
    tool::with_files(node, &files, run)
}

/// kubeadm leaves CoreDNS alone, and succeeds, as long as an apiserver's mirror pod has another image.
async fn wait_for_mirror_pods(
    api: &ApiClient,
    release: &KubernetesVersion,
    context: &Context,
    progress: &dyn Fn(Progress),
) -> Result<(), StepError> {
    let access = api_access(api, context)?;
    let path = format!("{PODS}?labelSelector=component%3Dkube-apiserver");
    let if_outdated = |pod: &Value| {
        let image = pod["spec"]["containers"][0]["image"].as_str()?;
        let found = KubernetesVersion::from_image(image).filter(|found| found != release)?;
        Some(format!("{} has {found}", pod["metadata"]["name"]))
    };
    let check = async || {
        let outdated = Pages::new(&access, &path).collect(if_outdated).await?;
        Ok(outdated.into_iter().flatten().next().map_or(Ok(()), Err))
    };
    let poll = Poll::for_seconds(MIRROR_SECONDS, INTERVAL).reporting(progress);
    poll.until("the apiservers' mirror pods", check).await
}
