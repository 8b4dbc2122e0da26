//! Refuses changes while a member's files would do harm at its next start.

use etcdha_inventory::{EtcdSetup, MemberConfig};
use etcdha_manifest::bootstrap::{FORCE_FLAG, FORCE_VARIABLE, has_force_flag};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::lint::Rule;
use etcdha_model::{NodeName, Refusal, RefusalId, advice};

use crate::Request;
use crate::findings::{Finding, FindingId};
use crate::request::AddRequest;

/// The id of the lint rule about `--force-new-cluster`.
pub const FORCE_RULE: &str = Rule::ForceNewCluster.id();

/// Refuses to restart a member that would remove all others when it starts. `changes` are the edits
/// that come with the restart. They can't lift the refusal, because a rollback starts the old files.
pub fn ensure_restart_keeps_members(
    node: &NodeName,
    setup: &EtcdSetup,
    changes: &FlagChanges,
) -> Result<(), Refusal> {
    let new_settings = changes
        .iter()
        .filter_map(|(flag, value)| Some((flag.clone(), value.clone()?)))
        .collect();
    let fix = if has_force_flag(&setup.settings) {
        let edit = setup
            .service
            .as_ref()
            .and_then(|service| service.edit(&[(FORCE_FLAG, None)]).ok());
        let path = edit.map_or(&setup.path, |(file, _)| &file.path);
        format!(
            "on {node}: remove {FORCE_FLAG} (or {FORCE_VARIABLE}) from {}, then run this again",
            path.display()
        )
    } else if has_force_flag(&new_settings) {
        format!("remove {FORCE_FLAG} from etcd.extraArgs in the cluster file")
    } else {
        return Ok(());
    };
    let what = format!(
        "{node} would restart with --{FORCE_FLAG}, which removes all other members [{FORCE_RULE}]"
    );
    Err(Refusal::new(RefusalId::LintError, what, fix))
}

/// Refuses a change while a running member has a lint error that is not in `ignored`.
///
/// # Errors
/// `lint-error`.
pub fn ensure_no_lint_errors(configs: &[MemberConfig], ignored: &[String]) -> Result<(), Refusal> {
    let errors = configs.iter().flat_map(|config| {
        let errors = config.errors.iter();
        errors.map(|error| (&config.node, error))
    });
    let errors: Vec<_> = errors
        .filter(|(_, error)| !ignored.contains(&error.rule))
        .collect();
    let Some((node, first)) = errors.first() else {
        return Ok(());
    };
    let lines = errors.iter();
    let lines = lines.map(|(node, error)| format!("{node}: {} [{}]", error.message, error.rule));
    let fix = format!(
        "on {node}: {}; or accept it with --ignore-lint {}",
        first.fix, first.rule
    );
    let what = lines.collect::<Vec<_>>().join("\n");
    Err(Refusal::new(RefusalId::LintError, what, fix))
}

/// Returns the warning for a member that would bootstrap a second cluster.
pub fn bootstrap_warning(config: &MemberConfig, voters: usize) -> Finding {
    let node = &config.node;
    let message = format!("{node} would bootstrap a second cluster on an empty disk");
    let finding = Finding::new(FindingId::CouldBootstrap, message);
    let condition = "to prevent that";
    let add = Request::Add(AddRequest::new(vec![node.clone()]));
    match &config.join_edit {
        Ok(_) if config.pod.is_some() && voters < 3 => finding.with_fix_if(
            condition,
            advice!(
                "add a third member with {}, which then restarts it",
                Request::add(Vec::new())
            ),
        ),
        Ok(_) if config.pod.is_some() => finding
            .with_condition("to prevent that with a restart of its etcd")
            .with_request(add),
        Ok(_) => finding.with_condition(condition).with_request(add),
        Err(why) => finding.with_fix_if(
            condition,
            format!("set --initial-cluster-state=existing by hand, because {why}"),
        ),
    }
}
