//! Flags that the commands which change members share, and the requests made from them.

use std::path::Path;
use std::time::Duration;

use clap::Args;

use etcdha_manifest::lint::all_rules;
use etcdha_workflow::Cluster;
use etcdha_workflow::member::add::{ExistingMembers, MemberAddRequest};
use etcdha_workflow::member::remove::MemberRemoveRequest;

use super::remove::RemovalFlags;
use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{StateArgs, backups, receipts};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::secrets;

/// Flags for confirmation, the state directory and the target cluster.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct CommonArgs {
    #[command(flatten)]
    pub(in crate::cli) change: ChangeArgs,
    #[command(flatten)]
    pub(in crate::cli) state: StateArgs,
    #[command(flatten)]
    pub(in crate::cli) etcd: EtcdArgs,
    #[command(flatten)]
    pub(in crate::cli) kubernetes: KubeconfigArgs,
    #[command(flatten)]
    pub(in crate::cli) cluster: ClusterArgs,
}

impl CommonArgs {
    /// The request for an addition with the default options, and without members so far.
    pub(super) fn addition(
        &self,
        spec: &Cluster,
        existing: &ExistingArgs,
        wait: Duration,
    ) -> MemberAddRequest {
        MemberAddRequest {
            spec: spec.clone(),
            names: Vec::new(),
            max_lag: super::add::MAX_LAG,
            wait_seconds: wait.as_secs(),
            allow_two: false,
            replace_certificates: existing.replace_certificates,
            passphrase: secrets::ca_passphrase(),
            kubeconfig: self.kubernetes.kubeconfig.clone(),
            backup_dir: backups(&self.state.dir()),
            existing: existing.options(&self.state.dir()),
        }
    }

    /// The request for a removal, without a member so far.
    pub(in crate::cli) fn removal(
        &self,
        spec: &Cluster,
        how: &RemovalFlags,
    ) -> MemberRemoveRequest {
        MemberRemoveRequest {
            spec: spec.clone(),
            who: String::new(),
            rejoins: false,
            keep_apiservers: how.keep_apiservers,
            allow_quorum_risk: how.allow_quorum_risk,
            wait_seconds: how.stop_wait.as_secs(),
            kubeconfig: self.kubernetes.kubeconfig.clone(),
            receipts: receipts(&self.state.dir()),
            backup_dir: backups(&self.state.dir()),
        }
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

/// How adding members treats existing certificates and members. Refusals recommend these flags, so
/// every command that adds members has them.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct ExistingArgs {
    /// Replace certificates on a new host that are not valid for it
    #[arg(long, help_heading = "Behaviour")]
    pub(in crate::cli) replace_certificates: bool,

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
            in_apply: None,
            ignore_lint: self.lint.ignore_lint.clone(),
            no_restart: self.no_restart,
            restart_follows: false,
            replaced: None,
            receipts: receipts(state),
        }
    }
}
