//! Flags and the initial cluster observation, shared by the commands that change members.

use std::path::Path;

use clap::Args;
use etcdha_clients::etcd::{ClusterView, observe_settled};
use etcdha_manifest::lint::all_rules;
use etcdha_workflow::Cluster;
use etcdha_workflow::member::add::ExistingMembers;

use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{StateArgs, receipts};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::CliError;
use crate::cli::etcd;
use crate::cli::runtime::block_on;

/// Flags for confirmation, the state directory and the target cluster.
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
    /// Observes the current members.
    pub(super) fn observe(&self, spec: &Cluster) -> Result<ClusterView, CliError> {
        let access = etcd::access(&self.etcd, Some(spec))?;
        block_on(observe_settled(&access))?.map_err(|error| etcd::cluster_error(&error))
    }
}

/// Which errors in the manifests of running members are accepted.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct LintArgs {
    /// Go on although `manifest lint` finds this error on a running member, such as M069
    #[arg(long, value_name = "RULE", value_delimiter = ',', value_parser = lint_rule,
        help_heading = "Behaviour")]
    pub(super) ignore_lint: Vec<String>,
}

fn lint_rule(text: &str) -> Result<String, String> {
    let rule = all_rules().find(|rule| rule.id == text || rule.name == text);
    let rule = rule.ok_or("expected the id or the name of a lint rule, such as M069")?;
    Ok(rule.id.to_owned())
}

/// How adding members treats the existing ones.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct ExistingArgs {
    /// Don't restart a member that would bootstrap a second cluster on an empty disk. `status`
    /// warns until `member add` has run without this flag
    #[arg(long, help_heading = "Behaviour")]
    no_restart: bool,

    #[command(flatten)]
    pub(super) lint: LintArgs,
}

impl ExistingArgs {
    /// The options of the request.
    pub(in crate::cli) fn options(&self, state: &Path) -> ExistingMembers {
        ExistingMembers {
            ignore_lint: self.lint.ignore_lint.clone(),
            no_restart: self.no_restart,
            replaced: None,
            receipts: receipts(state),
        }
    }
}
