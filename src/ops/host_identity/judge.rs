//! Whether what a machine tells about itself fits a member. Pure: facts in, refusal out.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::PathBuf;

use crate::model::{ClusterSpec, MemberSpec};
use crate::ops::Refusal;

use super::claims::{Claim, Fit, Source, is_distinct, same_name};

/// What a machine tells about itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    /// Its root directory as seen from here.
    pub(super) root: PathBuf,
    /// True for the machine that etcdha runs on.
    pub(super) is_here: bool,
    /// Its name.
    pub(super) host_name: Option<String>,
    /// Of all members' addresses those that are on its links; known of this machine only.
    pub(super) addresses: Vec<IpAddr>,
    /// What its files say.
    pub(super) claims: Vec<Claim>,
}

/// Judges whether it is that member.
///
/// # Errors
/// `host-is-another` where it says so, `host-unproven` where nothing says that it is and the cluster file
/// does not either.
pub(super) fn judge(spec: &ClusterSpec, member: &MemberSpec, seen: &Seen) -> Result<(), Refusal> {
    let case = Case { spec, member, seen };
    let is_on_link = seen
        .addresses
        .iter()
        .any(|address| member.addresses().any(|own| own == *address));
    let mut is_proven = is_on_link || (seen.is_here && member.address.is_loopback());
    let starts_it = seen
        .claims
        .iter()
        .any(|claim| claim.source == Source::Starter && claim.fit(member) == Fit::Own);
    // etcd's own word weighs most: it is what would be overwritten.
    for claim in seen.claims.iter().filter(|claim| claim.is_etcds()) {
        match claim.fit(member) {
            Fit::Own => is_proven = true,
            // Data tells of the address that its member had when it joined. It may have moved since.
            Fit::Another
                if starts_it
                    && claim.source == Source::Data
                    && case.neighbour(|other| claim.names_host(other)).is_none() => {}
            Fit::Another => return Err(case.another(&claim.to_string(), Some(claim))),
            Fit::Moved if !is_on_link && member.root.is_none() => return Err(case.moved(claim)),
            Fit::Moved | Fit::Silent => {}
        }
    }
    if !is_on_link && let Some((other, address)) = case.neighbour_on_link() {
        let what = format!("{address}, the address of {other}, is on a link of this machine");
        return Err(case.another(&what, None));
    }
    for claim in seen.claims.iter().filter(|claim| !claim.is_etcds()) {
        let neighbour = case.neighbour(|other| claim.names_host(other));
        match (claim.names_host(member), neighbour) {
            // One for all members tells nothing.
            (true, None) => is_proven = true,
            // Where the host is named, a copied certificate is only a wrong certificate.
            (false, Some(_)) if !is_proven && member.root.is_none() => {
                return Err(case.another(&claim.to_string(), Some(claim)));
            }
            _ => {}
        }
    }
    if let Some(name) = &seen.host_name {
        let is_neighbour = case.neighbour(|other| same_name(name, other)).is_some();
        match same_name(name, member) {
            true => is_proven = true,
            false if is_neighbour && !is_proven => {
                return Err(case.another(&format!("its host name is {name}"), None));
            }
            false => {}
        }
    }
    match is_proven || member.root.is_some() {
        true => Ok(()),
        false => Err(case.unproven()),
    }
}

struct Case<'a> {
    spec: &'a ClusterSpec,
    member: &'a MemberSpec,
    seen: &'a Seen,
}

impl Case<'_> {
    /// Another member of the cluster file that something holds for.
    fn neighbour(&self, holds: impl Fn(&MemberSpec) -> bool) -> Option<&MemberSpec> {
        let mut others = self.spec.members.iter();
        others.find(|other| other.name != self.member.name && holds(other))
    }

    fn neighbour_on_link(&self) -> Option<(String, IpAddr)> {
        let mut addresses = self.seen.addresses.iter().copied();
        addresses.find_map(|address| {
            let other = self.neighbour(|other| other.addresses().any(|own| own == address))?;
            is_distinct(address).then(|| (other.name.to_string(), address))
        })
    }

    /// What is looked at, as a person knows it.
    fn place(&self) -> String {
        match self.seen.is_here {
            true => "this machine".to_owned(),
            false => format!("the host below {}", self.seen.root.display()),
        }
    }

    fn expected(&self) -> String {
        let addresses: Vec<_> = self.member.addresses().map(|it| it.to_string()).collect();
        format!("{} at {}", self.member.name, addresses.join(", "))
    }

    fn another(&self, found: &str, claim: Option<&Claim>) -> Refusal {
        let name = &self.member.name;
        let mut what = format!("{} is not {name}: {found}", self.place());
        // Writing to a string does not fail.
        let _ = write!(what, "\nexpected: {}", self.expected());
        let stale = claim.map_or(String::new(), |claim| {
            format!("; if it is {name}, move {} away first", claim.moved_away())
        });
        let fix = match self.member.root {
            None => format!("{}{stale}", self.how_reached()),
            Some(_) => format!("correct ssh: or root: at {name} in the cluster file{stale}"),
        };
        Refusal::new("host-is-another", what, fix)
    }

    /// The name is right and the address is not: another cluster's host, or one that has moved.
    fn moved(&self, claim: &Claim) -> Refusal {
        let name = &self.member.name;
        let what = format!(
            "{} may be another {name}: {claim}\nexpected: {}",
            self.place(),
            self.expected()
        );
        let fix = format!(
            "correct the address of {name} in the cluster file; if this machine is {name} and its address \
             has changed, say so: root: / at {name} (--member-root {name}=/)"
        );
        Refusal::new("host-is-another", what, fix)
    }

    fn unproven(&self) -> Refusal {
        let name = &self.member.name;
        let mut what = format!(
            "{name} has no root: in the cluster file, and nothing shows that this machine is {name}"
        );
        let host_name = self.seen.host_name.as_deref().unwrap_or("unknown");
        // Writing to a string does not fail.
        let _ = write!(
            what,
            "\nits host name is {host_name}, and none of its links has an address of {name}\nexpected: {}",
            self.expected()
        );
        let fix = format!(
            "{}; if it is {name} after all: --member-root {name}=/",
            self.how_reached()
        );
        Refusal::new("host-unproven", what, fix)
    }

    fn how_reached(&self) -> String {
        let name = &self.member.name;
        format!(
            "run it on {name}, or say how to reach it: ssh: HOST or root: DIR at {name} in the \
             cluster file (--member-root {name}=DIR)"
        )
    }
}

impl Claim {
    /// Only what etcd runs by tells of a member; a certificate may be for several.
    fn is_etcds(&self) -> bool {
        matches!(self.source, Source::Starter | Source::Data)
    }
}
