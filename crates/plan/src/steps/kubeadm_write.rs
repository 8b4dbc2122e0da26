//! Has kubeadm write a certificate, a kubeconfig or a manifest that a master has lost.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::{files, stat};
use serde::{Deserialize, Serialize};

use super::{InitFiles, Operation, is_lost, static_pod};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// Phases of `kubeadm init` that write one file, or a certificate with its key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KubeadmWrite {
    /// The phases, such as `certs apiserver`.
    pub phases: Vec<String>,
    /// The file that they write.
    pub path: PathBuf,
    /// Its key, if it is a certificate.
    pub key: Option<PathBuf>,
    /// kubeadm's configuration and patches.
    #[serde(skip)]
    pub files: Transient<InitFiles>,
}

impl fmt::Display for KubeadmWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.path.file_name().unwrap_or_default();
        write!(f, "kubeadm: write {}", name.display())
    }
}

impl Operation for KubeadmWrite {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Leaves("the file is kept")
    }

    fn written(&self) -> Vec<&Path> {
        let paths = [&self.path].into_iter().chain(&self.key);
        paths.map(PathBuf::as_path).collect()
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
                input.call(node, &args, progress)?;
            }
            for path in self.written() {
                stat::require(node.path(path))?;
            }
            Ok(Outcome::Plain)
        };
        static_pod::change(&context.hosts, node, &self.path, progress, write).await
    }
}
