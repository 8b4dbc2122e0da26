//! Decides whether a machine is a given member. Pure: facts in, refusal out.

use std::fmt::Write as _;
use std::net::IpAddr;

use etcdha_host::Host;
use etcdha_model::{ClusterSpec, MemberSpec, RefusalId};

use super::claims::{Claim, ClaimMatch, Source, is_distinct, same_name};
use crate::Refusal;

/// The identifying facts of a machine.
#[derive(Clone, Debug, Default)]
pub(super) struct HostFacts {
    /// How it is reached.
    pub(super) host: Host,
    /// True for the machine that etcdha runs on.
    pub(super) is_here: bool,
    pub(super) host_name: Option<String>,
    /// The members' addresses that are on its links; only known for this machine.
    pub(super) addresses: Vec<IpAddr>,
    /// The claims in its files.
    pub(super) claims: Vec<Claim>,
}

/// Checks that the machine is that member.
///
/// # Errors
/// `host-is-another` if the facts show another host; `host-unproven` if neither the facts nor the
/// cluster file show that it is this member.
pub(super) fn evaluate(
    spec: &ClusterSpec,
    member: &MemberSpec,
    facts: &HostFacts,
) -> Result<(), Refusal> {
    let check = IdentityCheck {
        spec,
        member,
        facts,
    };
    let is_on_link = facts
        .addresses
        .iter()
        .any(|address| member.addresses().any(|own| own == *address));
    let mut is_verified = is_on_link || (facts.is_here && member.address.is_loopback());
    let starts_it = facts.claims.iter().any(|claim| {
        claim.source == Source::EtcdConfig
            && matches!(
                claim.matches_member(member),
                ClaimMatch::Same | ClaimMatch::Moved
            )
    });
    // etcd's own files weigh most: they are what would be overwritten.
    for claim in facts.claims.iter().filter(|claim| claim.is_from_etcd()) {
        match claim.matches_member(member) {
            ClaimMatch::Same => is_verified = true,
            // The data records the address that its member joined with. It may have moved since.
            ClaimMatch::Different
                if starts_it
                    && claim.source == Source::Data
                    && check.neighbour(|other| claim.names_host(other)).is_none() => {}
            ClaimMatch::Different => {
                return Err(check.other_host_refusal(&claim.to_string(), Some(claim)));
            }
            ClaimMatch::Moved if !is_on_link && !member.is_elsewhere() => {
                return Err(check.moved_refusal(claim));
            }
            ClaimMatch::Moved | ClaimMatch::Inconclusive => {}
        }
    }
    if !is_on_link && let Some((other, address)) = check.neighbour_on_link() {
        let what = format!("{address}, the address of {other}, is on a link of this machine");
        return Err(check.other_host_refusal(&what, None));
    }
    for claim in facts.claims.iter().filter(|claim| !claim.is_from_etcd()) {
        let neighbour = check.neighbour(|other| claim.names_host(other));
        match (claim.names_host(member), neighbour) {
            // A certificate for several members proves nothing.
            (true, None) => is_verified = true,
            // If the cluster file locates the host, a copied certificate is just a wrong
            // certificate.
            (false, Some(_)) if !is_verified && !member.is_elsewhere() => {
                return Err(check.other_host_refusal(&claim.to_string(), Some(claim)));
            }
            _ => {}
        }
    }
    if let Some(name) = &facts.host_name {
        let is_neighbour = check.neighbour(|other| same_name(name, other)).is_some();
        if same_name(name, member) {
            is_verified = true;
        } else if is_neighbour && !is_verified {
            return Err(check.other_host_refusal(&format!("its host name is {name}"), None));
        }
    }
    if is_verified || member.is_elsewhere() {
        Ok(())
    } else {
        Err(check.unverified_refusal())
    }
}

/// True if a machine has the member's name, as a host or as an etcd member, and nothing on it
/// contradicts that.
pub(super) fn has_name_of(spec: &ClusterSpec, member: &MemberSpec, facts: &HostFacts) -> bool {
    let of_etcd = facts.claims.iter().filter(|claim| claim.is_from_etcd());
    let mut names = of_etcd
        .flat_map(|claim| &claim.names)
        .chain(&facts.host_name);
    names.any(|name| same_name(name, member)) && evaluate(spec, member, facts).is_ok()
}

struct IdentityCheck<'a> {
    spec: &'a ClusterSpec,
    member: &'a MemberSpec,
    facts: &'a HostFacts,
}

impl IdentityCheck<'_> {
    /// Finds another member of the cluster file that satisfies `predicate`.
    fn neighbour(&self, predicate: impl Fn(&MemberSpec) -> bool) -> Option<&MemberSpec> {
        let mut others = self.spec.members.iter();
        others.find(|other| other.name != self.member.name && predicate(other))
    }

    fn neighbour_on_link(&self) -> Option<(String, IpAddr)> {
        let mut addresses = self.facts.addresses.iter().copied();
        addresses.find_map(|address| {
            let other = self.neighbour(|other| other.addresses().any(|own| own == address))?;
            is_distinct(address).then(|| (other.name.to_string(), address))
        })
    }

    /// Describes the inspected machine for messages.
    fn describe_machine(&self) -> String {
        if self.facts.is_here {
            "this machine".to_owned()
        } else {
            format!("the host below {}", self.facts.host)
        }
    }

    fn expected(&self) -> String {
        let addresses: Vec<_> = self.member.addresses().map(|it| it.to_string()).collect();
        format!("{} at {}", self.member.name, addresses.join(", "))
    }

    fn other_host_refusal(&self, found: &str, claim: Option<&Claim>) -> Refusal {
        let name = &self.member.name;
        let mut what = format!("{} is not {name}: {found}", self.describe_machine());
        // Writing to a string does not fail.
        let _ = write!(what, "\nexpected: {}", self.expected());
        let stale = claim.map_or(String::new(), |claim| {
            format!("; if it is {name}, move {} away first", claim.stale_path())
        });
        let fix = if self.member.is_elsewhere() {
            format!("correct ssh: or root: at {name} in the cluster file{stale}")
        } else {
            format!("{}{stale}", self.connect_advice())
        };
        Refusal::new(RefusalId::HostIsAnother, what, fix)
    }

    /// The name is right and the address is not: another cluster's host, or one that has moved.
    fn moved_refusal(&self, claim: &Claim) -> Refusal {
        let name = &self.member.name;
        let what = format!(
            "{} may be another {name}: {claim}\nexpected: {}",
            self.describe_machine(),
            self.expected()
        );
        let fix = format!(
            "correct the address of {name} in the cluster file; if this machine is {name} and its address \
             has changed, say so: root: / at {name} (--member-root {name}=/)"
        );
        Refusal::new(RefusalId::HostIsAnother, what, fix)
    }

    fn unverified_refusal(&self) -> Refusal {
        let name = &self.member.name;
        let mut what = format!(
            "{name} has no root: in the cluster file, and nothing shows that this machine is {name}"
        );
        let host_name = self.facts.host_name.as_deref().unwrap_or("unknown");
        // Writing to a string does not fail.
        let _ = write!(
            what,
            "\nits host name is {host_name}, and none of its links has an address of {name}\nexpected: {}",
            self.expected()
        );
        let fix = format!(
            "{}; if it is {name} after all: --member-root {name}=/",
            self.connect_advice()
        );
        Refusal::new(RefusalId::HostUnproven, what, fix)
    }

    fn connect_advice(&self) -> String {
        let name = &self.member.name;
        format!(
            "run it on {name}, or say how to reach it: ssh: HOST or root: DIR at {name} in the \
             cluster file (--member-root {name}=DIR)"
        )
    }
}

impl Claim {
    /// True for etcd's configuration and data. Only those identify a member: a certificate may be
    /// for several.
    fn is_from_etcd(&self) -> bool {
        matches!(self.source, Source::EtcdConfig | Source::Data)
    }
}
