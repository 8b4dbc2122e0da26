//! What `undo` checks on the hosts before it prompts: which of them can be reached, whether a
//! member can still start at its old address, and what clients have written to restored data.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use etcdha_engine::{undone_path, writes_since};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{Hosts, probe, tcp};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{EtcdUrl, Host, RefusalId, counted};
use etcdha_steps::{Action, Receipt, Step, StepRecord, Target};

use super::rollback::Rollback;
use crate::hosts::etcd_setup::unit::flag_in_file;
use crate::hosts::identity;
use crate::{Cluster, Refusal};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Verifies the identity of the receipt's hosts, and returns those that the rollback has to skip,
/// each with the reason.
///
/// # Errors
/// A host is not the expected one, or is missing while the others depend on it or are done already.
pub fn unreachable_hosts(
    spec: &Cluster,
    receipt: &Receipt,
) -> Result<BTreeMap<Target, String>, Refusal> {
    let changed = receipt.plan.targets();
    let members = spec.members.iter();
    let mut members: Vec<_> = members
        .filter(|member| changed.contains(&(&member.name).into()))
        .collect();
    // Log in to the workers in parallel.
    spec.nodes(members.iter().copied());
    let mut unreachable = BTreeMap::new();
    if receipt.rolls_back_per_host() {
        let numbers = receipt.in_effect();
        let steps = numbers.iter().map(|number| &receipt.plan.steps[number - 1]);
        let hosts: BTreeSet<_> = steps.filter_map(Step::host).collect();
        let mut refused = None;
        for host in changed.iter().filter_map(Target::node) {
            let member = members.iter().find(|member| member.name.as_str() == host);
            let why = match member.map(|member| identity::ensure_running(spec, [*member])) {
                None => format!("{host} is not in the cluster file"),
                Some(Err(refusal)) if refusal.id == RefusalId::HostRootMissing => {
                    refused.insert(refusal).what.clone()
                }
                Some(_) => continue,
            };
            unreachable.insert(host.into(), why);
        }
        if let Some(refusal) = refused
            && !hosts.is_empty()
            && hosts.iter().all(|host| unreachable.contains_key(host))
        {
            return Err(refusal);
        }
    }
    members.retain(|member| !unreachable.contains_key(&(&member.name).into()));
    identity::ensure(spec, members)?;
    Ok(unreachable)
}

fn node_of(spec: &Cluster, name: &str) -> Option<Node> {
    let mut members = spec.members.iter();
    members
        .find(|member| member.name.as_str() == name || member.etcd_name() == name)
        .map(|member| spec.node(member))
}

/// Refuses to move a member back to an address that its host has given up: etcd could not bind
/// to it, and its peers could not reach it.
///
/// # Errors
/// A host or the backup of a file can't be read.
pub async fn check_old_addresses(
    spec: &Cluster,
    receipt: &Receipt,
    rollback: &Rollback,
) -> Result<Option<Refusal>, FileError> {
    for &index in &rollback.steps {
        let (step, record) = (&receipt.plan.steps[index], &receipt.steps[index]);
        let Some((node, addresses)) = old_addresses(spec, receipt, step, record)? else {
            continue;
        };
        for address in addresses {
            if has_address(&spec.hosts, &node, address, spec.etcd.peer_port).await? {
                continue;
            }
            let name = &node.name;
            let what = format!("{name} no longer has {address}, so its etcd could not run there");
            let fix = format!("give {name} that address again, beside the new one");
            return Ok(Some(Refusal::new(RefusalId::HostUnreachable, what, fix)));
        }
    }
    Ok(None)
}

/// The addresses that a member needs once this step is undone.
fn old_addresses(
    spec: &Cluster,
    receipt: &Receipt,
    step: &Step,
    record: &StepRecord,
) -> Result<Option<(Node, BTreeSet<IpAddr>)>, FileError> {
    let (name, mut urls) = match &step.action {
        Action::UpdateMember(update) => (update.name.as_str(), vec![update.before.0.clone()]),
        Action::RestartMember(_) => (step.on.name(), Vec::new()),
        _ => return Ok(None),
    };
    let Some(node) = node_of(spec, name) else {
        return Ok(None);
    };
    if let Action::RestartMember(restart) = &step.action {
        let copy = record.outcome.backup().map(|path| node.read(path));
        let copy = copy.transpose()?.flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&copy);
        for flag in ["listen-client-urls", "listen-peer-urls"] {
            let list = flag_in_file(&text, flag).unwrap_or_default();
            urls.extend(
                list.split(',')
                    .filter_map(|url| url.parse::<EtcdUrl>().ok()),
            );
        }
        // A run that was killed in this step has not recorded its backup.
        for step in &receipt.plan.steps {
            if let Action::WaitPublished(wait) = &step.action
                && wait.id == restart.id
            {
                urls.extend(wait.gone.iter().map(|url| url.0.clone()));
            }
        }
    }
    let addresses = urls.into_iter().filter_map(|url| match url.host {
        Host::Ip(ip) if !ip.is_loopback() && !ip.is_unspecified() => Some(ip),
        _ => None,
    });
    Ok(Some((node, addresses.collect())))
}

/// Another machine may respond at the address by now, so the host itself is checked if possible.
async fn has_address(
    hosts: &Hosts,
    node: &Node,
    address: IpAddr,
    port: u16,
) -> Result<bool, FileError> {
    if node.host.can_run() && !probe::can_listen(&node.host, address)? {
        return Ok(false);
    }
    let response = tcp::probe(hosts, address, port, CONNECT_TIMEOUT).await;
    Ok(!matches!(response, TcpProbeResult::NoResponse(_)))
}

/// One warning for each member whose restored data clients may have written to.
///
/// # Errors
/// A host can't be read.
pub fn writes_to_restored_data(
    spec: &Cluster,
    receipt: &Receipt,
    rollback: &Rollback,
) -> Result<Vec<String>, FileError> {
    let mut warnings = Vec::new();
    for step in rollback
        .steps
        .iter()
        .rev()
        .map(|&index| &receipt.plan.steps[index])
    {
        if let Action::SwapData(swap) = &step.action
            && let Some(node) = node_of(spec, step.on.name())
            && let Some(writes) = writes_since(swap, &node)?
        {
            let count = counted(usize::try_from(writes.count).unwrap_or(usize::MAX), "write");
            let lost = match writes.count {
                _ if writes.is_complete => count,
                0 => "any writes".to_owned(),
                _ => format!("at least {count}"),
            };
            warnings.push(format!(
                "{}: the cluster loses {lost} made since the restore. That data is kept in {}",
                step.on,
                undone_path(&swap.data_dir, &node)?.display()
            ));
        }
    }
    Ok(warnings)
}
