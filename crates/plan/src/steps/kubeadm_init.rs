//! Runs `kubeadm init`, or some of its phases, on a host.
//!
//! Invariant: the configuration may hold the user's tokens, so it is in no plan or receipt.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::wal::SEGMENT_NAME;
use etcdha_host::node::Node;
use etcdha_host::{files, stat};
use etcdha_model::RefusalId;
use etcdha_model::request::WorkflowRequest;
use serde::{Deserialize, Serialize};

use super::kubeadm_reset::ETCD_MANIFEST;
use super::static_pod::{APISERVER, explain};
use super::tool::{self, KUBEADM_CONFIG, KUBEADM_TIMEOUT};
use super::{KubeadmJoin, Operation, kubeadm_files};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// A call of `kubeadm init`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KubeadmInit {
    /// What it does.
    pub part: InitPart,
    /// Preflight checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
    /// kubeadm's `certificatesDir`.
    #[serde(default)]
    pub certificates_dir: PathBuf,
    /// The files that it needs.
    #[serde(skip)]
    pub files: Transient<InitFiles>,
}

/// The files of a [`KubeadmInit`].
pub struct InitFiles {
    /// kubeadm's configuration.
    pub config: String,
    /// The first member of a stacked etcd.
    pub etcd: Option<FirstMember>,
    /// The files to put into [`KubeadmJoin::PATCHES`], by name. They may hold credentials.
    pub patches: Vec<(String, String)>,
}

/// A member that starts from a prepared log. So its manifest can forbid bootstrapping a cluster
/// from the beginning, and needs no restart for that later.
#[derive(Clone, Debug)]
pub struct FirstMember {
    pub manifest: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The first segment of its WAL, or `None` if its data has been restored.
    pub segment: Option<Vec<u8>>,
}

impl FirstMember {
    /// Keeps the data of a run that was interrupted.
    fn install(&self, node: &Node) -> Result<(), StepError> {
        let member = self.data_dir.join("member");
        let Some(segment) = &self.segment else {
            // The nodes trust this master, and would stop their pods if its etcd were empty.
            stat::require(node.path(member.join("snap/db")))?;
            return write(node, ETCD_MANIFEST, &self.manifest);
        };
        let wal = member.join("wal");
        for directory in [&self.data_dir, &member, &wal] {
            files::ensure_dir(node.path(directory), 0o700)?;
        }
        let names = files::list(node.path(&wal))?;
        let is_segment = |name| Path::new(name).extension().is_some_and(|it| it == "wal");
        if !names.iter().any(is_segment) {
            files::write_new(node.path(wal.join(SEGMENT_NAME)), segment, 0o600)?;
        }
        write(node, ETCD_MANIFEST, &self.manifest)
    }
}

impl InitFiles {
    /// Runs `kubeadm init` with these arguments, while the host has the configuration and patches.
    pub(super) fn call(
        &self,
        node: &Node,
        args: &[&str],
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let path_of = |(name, _): &(String, String)| format!("{}/{name}", KubeadmJoin::PATCHES);
        let paths: Vec<_> = self.patches.iter().map(path_of).collect();
        let patches = paths.iter().zip(&self.patches);
        let patches = patches.map(|(path, (_, text))| (path.as_str(), text.as_bytes()));
        let config = (KUBEADM_CONFIG, self.config.as_bytes());
        let contents: Vec<_> = patches.chain([config]).collect();
        let command = [&["kubeadm", "init"], args, &["--config", KUBEADM_CONFIG]].concat();
        let call = || tool::run(node, &command, KUBEADM_TIMEOUT, None, progress);
        tool::with_files(node, &contents, call)
    }
}

impl fmt::Debug for InitFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InitFiles").finish_non_exhaustive()
    }
}

/// What a call of `kubeadm init` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InitPart {
    /// Checks that the host can run a control plane, and pulls the images.
    Preflight,
    /// Creates Kubernetes' CA, unless the host has one.
    Ca,
    /// Creates the cluster.
    Cluster,
    /// Starts the first master of a cluster whose etcd has its objects already.
    Restored,
}

impl fmt::Display for KubeadmInit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            InitPart::Preflight => "kubeadm: check the host and pull the images",
            InitPart::Ca => "kubeadm: make the cluster's CA",
            InitPart::Cluster => "kubeadm: create the cluster",
            InitPart::Restored => "kubeadm: start a control plane on the restored data",
        })
    }
}

impl Operation for KubeadmInit {
    fn reversibility(&self) -> Reversibility {
        match self.part {
            InitPart::Preflight => Reversibility::NotNeeded,
            InitPart::Ca => Reversibility::Leaves("the new CA is kept"),
            InitPart::Cluster => Reversibility::Irreversible(WorkflowRequest::Reset.to_string()),
            InitPart::Restored => Reversibility::Irreversible("the nodes begin to use it".into()),
        }
    }

    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let missing = || StepError::Missing("this step has no configuration".into());
        let input = self.files.get().ok_or_else(missing)?;
        let ignored = self.ignored_checks.join(",");
        let ignored = format!("--ignore-preflight-errors={ignored}");
        let kubeadm = |args: &[&str]| {
            let mut args = args.to_vec();
            args.extend((!self.ignored_checks.is_empty()).then_some(ignored.as_str()));
            input.call(node, &args, progress)
        };
        let write_with = |args: &[&str]| {
            kubeadm_files::repeatable(node, &self.certificates_dir, || kubeadm(args))
        };
        match self.part {
            InitPart::Preflight => {
                kubeadm(&["phase", "preflight"]).map_err(|error| refusal(on, error))?;
            }
            InitPart::Ca => write_with(&["phase", "certs", "ca"])?,
            InitPart::Cluster | InitPart::Restored => {
                write(node, Self::UNFINISHED, "")?;
                input.etcd.iter().try_for_each(|it| it.install(node))?;
                let created = write_with(&["--skip-token-print", "--skip-certificate-key-print"]);
                created.map_err(|error| explain(context, [on], APISERVER, error))?;
                files::remove(node.path(Self::UNFINISHED))?;
            }
        }
        Ok(Outcome::Plain)
    }

    async fn undo(&self, _: &Context, on: &str, _: &Outcome) -> Result<(), StepError> {
        match self.part {
            InitPart::Preflight | InitPart::Ca => Ok(()),
            InitPart::Restored => Err(StepError::Missing(format!(
                "the nodes may be using the control plane of {on} by now"
            ))),
            InitPart::Cluster => Err(StepError::Missing(format!(
                "{on} may have a control plane by now; {} removes it",
                WorkflowRequest::Reset
            ))),
        }
    }
}

impl KubeadmInit {
    /// Marks a host on which [`InitPart::Cluster`] has begun and not ended, and may be repeated.
    /// `kubeadm reset` deletes it.
    pub const UNFINISHED: &str = "/etc/kubernetes/pki/.etcdha-init";
}

/// kubeadm reports a failed check as `[ERROR NAME]`. Any other error is not its verdict.
fn refusal(on: &str, error: StepError) -> StepError {
    let what = error.to_string();
    let (id, fix) = if what.contains("[ERROR ImagePull]") {
        let fix = format!(
            "correct etcd.version or the image repository, let {on} reach the registry, or bring \
             the images with --packages"
        );
        (RefusalId::ImageMissing, fix)
    } else if what.contains("[ERROR ") {
        let fix = format!("correct that on {on}, or accept it: --ignore-preflight-errors NAME");
        (RefusalId::HostUnfit, fix)
    } else {
        return error;
    };
    StepError::Refused { id, what, fix }
}

fn write(node: &Node, path: &str, text: &str) -> Result<(), StepError> {
    if let Some(directory) = Path::new(path).parent() {
        files::ensure_dir(node.path(directory), 0o755)?;
    }
    Ok(files::write_atomic(
        node.path(path),
        text.as_bytes(),
        0o600,
    )?)
}
