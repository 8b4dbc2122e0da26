//! Says what is broken on each host, and what repairs it. `doctor` reports that, and `node repair`
//! carries it out, so the two can't disagree.

pub mod files;
mod keys;
pub mod programs;
pub mod supplied;
#[cfg(test)]
mod tests;

use etcdha_inventory::programs::NodeHealth;
use etcdha_inventory::{HostFacts, Inventory};
use etcdha_model::{MemberSpec, NodeName};

/// A node that has been tried.
#[derive(Clone, Copy)]
pub struct TriedNode<'a> {
    pub member: &'a MemberSpec,
    pub host: &'a HostFacts,
    pub health: &'a NodeHealth,
}

impl<'a> TriedNode<'a> {
    pub fn all(inventory: &'a Inventory) -> impl Iterator<Item = Self> {
        let members = inventory.declared.iter().flat_map(|spec| &spec.members);
        members.filter_map(|member| {
            let host = inventory.host(&member.name)?;
            Some(Self {
                member,
                host,
                health: host.health.known()?,
            })
        })
    }

    pub fn name(&self) -> &'a NodeName {
        &self.member.name
    }

    /// Returns true if it has, or had, the manifests of a master.
    pub fn has_control_plane(&self) -> bool {
        self.host
            .pods
            .known()
            .is_some_and(|master| !master.pods.is_empty())
    }

    /// Returns whether it has a Node, or `None` if the API has not answered.
    pub fn is_registered(&self, inventory: &Inventory) -> Option<bool> {
        let registered = inventory.control_plane.known()?.registered.as_ref()?;
        Some(registered.contains(self.name()))
    }
}
