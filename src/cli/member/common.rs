//! What every command understands that changes members, and how it looks at the cluster first.

use clap::Args;

use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::StateArgs;
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::CliError;
use crate::cli::etcd;
use crate::cli::runtime::block_on;
use crate::cluster::{ClusterView, observe_settled};
use crate::model::ClusterSpec;

/// The change itself, where it is recorded, and which cluster is meant.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct CommonArgs {
    #[command(flatten)]
    pub(in crate::cli) change: ChangeArgs,
    #[command(flatten)]
    pub(in crate::cli) state: StateArgs,
    #[command(flatten)]
    pub(super) etcd: EtcdArgs,
    #[command(flatten)]
    pub(super) kubernetes: KubeconfigArgs,
    #[command(flatten)]
    pub(in crate::cli) cluster: ClusterArgs,
}

impl CommonArgs {
    /// The members as they are now.
    pub(super) fn look(&self, spec: &ClusterSpec) -> Result<ClusterView, CliError> {
        let access = etcd::access(&self.etcd, Some(spec))?;
        block_on(observe_settled(&access))?.map_err(|error| etcd::no_answer(&error))
    }
}
