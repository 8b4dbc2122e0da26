//! Reads the hosts of an external etcd, and plans the program and the user that reinstalled ones lack.

use etcdha_host::node::Account;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_model::MemberSpec;
use etcdha_plan::{Action, Step};
use etcdha_planner::commands::apply::etcd_only::ensure_declared_release;

use super::RebuildRequest;
use crate::ObserveError;
use crate::apply::create::etcd;

/// Returns the hosts as they will be once they have etcd and its user, and the steps that supply both.
/// Those steps are not left among the hosts' preparations, because the backup's files need their owner
/// before etcd is set up.
pub(super) fn observe(
    request: &RebuildRequest,
) -> Result<(Vec<EtcdHost>, Vec<Step>), ObserveError> {
    let apply = &request.apply;
    let (mut hosts, mut supplies) = (etcd::observe(&apply.spec)?, Vec::new());
    if request.lost.keeps_data {
        return Ok((hosts, supplies));
    }
    etcd::add_preparations(apply, &mut hosts)?;
    for host in &mut hosts {
        let is_supply =
            |it: &mut Action| matches!(it, Action::InstallFiles(_) | Action::AddUser(_));
        let actions = host.preparations.extract_if(.., is_supply);
        supplies.extend(actions.map(|action| Step::new(&host.member.name, action).independent()));
    }
    let is_installation = |step: &Step| matches!(step.action, Action::InstallFiles(_));
    if let Some(program) = &apply.add.program
        && supplies.iter().any(is_installation)
    {
        ensure_declared_release(&apply.spec, program.release())?;
    }
    Ok((hosts, supplies))
}

/// Returns the account of etcd's user on a member's host, which may not have been made yet.
pub(super) fn account_on(hosts: &[EtcdHost], member: &MemberSpec) -> Option<Account> {
    let host = hosts.iter().find(|host| host.member.name == member.name)?;
    host.account
}
