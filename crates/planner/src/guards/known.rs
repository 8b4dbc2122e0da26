//! Refuses to decide without a fact. What was not seen is neither fine nor dead.

use std::fmt::Display;

use etcdha_inventory::{Access, Fact, HostFacts, Inventory, Unknown};
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId};

/// Returns a fact, or `None` if its subject is known not to exist. `what` names that subject.
///
/// # Errors
/// `fact-unknown`.
pub fn require<T>(fact: &Fact<T>, what: impl Display) -> Result<Option<&T>, Refusal> {
    fact.get().map_err(|why| unknown(&what, &why))
}

/// Like [`require`], for a fact whose subject always exists.
///
/// # Errors
/// `fact-unknown`.
pub(crate) fn require_present<T>(fact: &Fact<T>, what: impl Display) -> Result<&T, Refusal> {
    require(fact, &what)?.ok_or_else(|| unknown(&what, &Unknown::NotCollected))
}

/// Returns the refusal for a fact that the command has failed to ask for.
pub(crate) fn not_collected(what: impl Display) -> Refusal {
    unknown(&what, &Unknown::NotCollected)
}

/// Returns the refusal for a fact that the command has tried to read in vain.
pub fn unreadable(what: impl Display, why: String) -> Refusal {
    unknown(&what, &Unknown::Unreadable(why))
}

fn unknown(what: &dyn Display, why: &Unknown) -> Refusal {
    let fix = match why {
        Unknown::Unreadable(_) => "restore the access to it, then run this again",
        Unknown::NotCollected => "report this as a bug of etcdha",
    };
    Refusal::new(
        RefusalId::FactUnknown,
        format!("{what} is unknown: {why}"),
        fix,
    )
}

/// Returns what every change needs: the cluster file and the members.
///
/// # Errors
/// `fact-unknown`.
pub fn require_cluster(inventory: &Inventory) -> Result<(&ClusterSpec, &ClusterView), Refusal> {
    let declared = inventory.declared.as_ref();
    let spec = declared.ok_or_else(|| unknown(&"the cluster file", &Unknown::NotCollected))?;
    Ok((spec, require_present(&inventory.etcd, "the member list")?))
}

/// Returns the facts about a node's host, which may not have been reached.
///
/// # Errors
/// `fact-unknown`.
pub(crate) fn require_host<'a>(
    inventory: &'a Inventory,
    name: &NodeName,
) -> Result<&'a HostFacts, Refusal> {
    let missing = || unknown(&format_args!("the host of {name}"), &Unknown::NotCollected);
    inventory.host(name).ok_or_else(missing)
}

/// Refuses a host that etcdha has not reached, or that is not proven to be the node's.
///
/// # Errors
/// `host-root-missing`, or what the check of its identity has refused with.
pub(crate) fn ensure_reached(host: &HostFacts) -> Result<(), Refusal> {
    let name = &host.name;
    match require_present(&host.access, format_args!("the host of {name}"))? {
        Access::Local | Access::Ssh | Access::FilesOnly => Ok(()),
        Access::LoginFailed { what, fix } => Err(Refusal::new(
            RefusalId::HostRootMissing,
            format!("{name}: {what}"),
            fix,
        )),
        Access::Refused(refusal) => Err(refusal.clone()),
    }
}
