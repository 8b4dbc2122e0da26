//! Flags that the commands which change members share, and the requests made from them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use etcdha_manifest::lint::Rule;
use etcdha_planner::request::{AddRequest, ExistingMembers, RemoveRequest};
use etcdha_workflow::Cluster;
use etcdha_workflow::new_host::EtcdProgram;
use etcdha_workflow::request::{ChangeRequest, MemberAddRequest, MemberRemoveRequest};

use super::remove::RemovalFlags;
use crate::cli::args::{ChangeArgs, EtcdArgs, KubeconfigArgs};
use crate::cli::change::{StateArgs, backups, receipts};
use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use crate::cli::{etcd, secrets};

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
}

impl CommonArgs {
    pub(super) fn for_repair(call: &RepairCall<'_>) -> Self {
        Self {
            change: call.shared.change,
            state: call.shared.state.clone(),
            etcd: call.shared.etcd.clone(),
            kubernetes: call.shared.kubernetes.clone(),
        }
    }
}

impl CommonArgs {
    /// The request for an addition with the default options, and without members so far.
    pub(super) fn addition(
        &self,
        spec: &Cluster,
        existing: &ExistingArgs,
        wait: Duration,
    ) -> Result<MemberAddRequest, CliError> {
        Ok(ChangeRequest {
            program: existing.program.open()?,
            ..self.request(spec, wait, existing.request())
        })
    }

    /// Gives a request the parameters that all changes have.
    pub(super) fn request<R>(
        &self,
        spec: &Cluster,
        wait: Duration,
        request: R,
    ) -> ChangeRequest<R> {
        ChangeRequest {
            kubeconfig: self.kubernetes.kubeconfig.clone(),
            ..change_request(spec, &self.state.dir(), wait, request)
        }
    }

    /// The request for a removal, without a member so far.
    pub(in crate::cli) fn removal(
        &self,
        spec: &Cluster,
        how: &RemovalFlags,
        wait: Duration,
    ) -> MemberRemoveRequest {
        let request = RemoveRequest {
            keep_apiservers: how.keep_apiservers,
            ..RemoveRequest::default()
        };
        ChangeRequest {
            allow_quorum_risk: how.allow_quorum_risk,
            ..self.request(spec, wait, request)
        }
    }
}

/// Returns a change without the operator's kubeconfig, which accepts no risk.
pub(in crate::cli) fn change_request<R>(
    spec: &Cluster,
    state: &Path,
    wait: Duration,
    request: R,
) -> ChangeRequest<R> {
    ChangeRequest {
        spec: spec.clone(),
        wait_seconds: wait.as_secs(),
        allow_quorum_risk: false,
        kubeconfig: None,
        passphrase: secrets::ca_passphrase(),
        receipts: receipts(state),
        backup_dir: backups(state),
        program: None,
        request,
    }
}

/// Which errors in the manifests of running members are accepted.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct LintArgs {
    /// Go on although `lint` finds this error on a running member, such as M069
    #[arg(long, value_name = "RULE", value_delimiter = ',', value_parser = lint_rule,
        help_heading = "Behaviour")]
    pub(super) ignore_lint: Vec<String>,
}

fn lint_rule(text: &str) -> Result<String, String> {
    let rule = Rule::ALL
        .iter()
        .find(|rule| rule.id() == text || rule.name() == text);
    let rule = rule.ok_or("expected the id or the name of a lint rule, such as M069")?;
    Ok(rule.id().to_owned())
}

/// The program for hosts that have no etcd.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct ProgramArgs {
    /// Install this etcd on new hosts that lack it, and the etcdctl beside it
    #[arg(long, value_name = "FILE", help_heading = "Behaviour")]
    install_etcd: Option<PathBuf>,
}

impl ProgramArgs {
    /// Opens the program of `--install-etcd`.
    pub(in crate::cli) fn open(&self) -> Result<Option<EtcdProgram>, CliError> {
        let opened = self.install_etcd.as_deref().map(EtcdProgram::open);
        opened.transpose().map_err(etcd::observe_error)
    }
}

/// How adding members treats existing certificates and members. Refusals recommend these flags, so
/// every command that adds members has them.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct ExistingArgs {
    #[command(flatten)]
    pub(in crate::cli) program: ProgramArgs,

    /// Replace certificates on a new host that are not valid for it
    #[arg(long, help_heading = "Behaviour")]
    pub(in crate::cli) replace_certificates: bool,

    /// Don't restart a member that would bootstrap a second cluster on an empty disk; `status`
    /// warns until that is done. In `apply`, repointing, upgrades and new settings wait too
    #[arg(long, help_heading = "Behaviour")]
    no_restart: bool,

    #[command(flatten)]
    pub(super) lint: LintArgs,
}

impl ExistingArgs {
    /// Returns an addition with these options, and without members so far.
    pub(in crate::cli) fn request(&self) -> AddRequest {
        AddRequest {
            replace_certificates: self.replace_certificates,
            existing: ExistingMembers {
                ignore_lint: self.lint.ignore_lint.clone(),
                no_restart: self.no_restart,
                ..ExistingMembers::default()
            },
            ..AddRequest::new(Vec::new())
        }
    }
}
