//! What a run keeps others off, and what its receipt says it was about.

use std::collections::BTreeSet;
use std::path::Path;

use crate::model::{ClusterSpec, Host};
use crate::node::HOST_STATE;
use crate::ops::receipt_owner::{Owner, owner};
use crate::ops::{Distrusted, LockError, RunLock, demand_trusted, holder, ssh_hosts};
use crate::plan::{ClusterRecord, MemberRecord, Receipt, RestoreDataDir};

use super::super::error::CliError;

/// A cluster, or something of the operator's own.
///
/// A cluster is locked by the addresses of its members: its id changes when it is restored, its name
/// is the operator's choice, and a file from before a growth names fewer members, but always one that
/// the other files name, too.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::cli) struct Scope {
    cluster: Option<ClusterRecord>,
    // Sorted, so that two runs that want several never hold what the other waits for.
    locks: BTreeSet<String>,
}

impl Scope {
    /// The cluster that `spec` declares.
    pub(in crate::cli) fn cluster(spec: &ClusterSpec) -> Self {
        Self::of(ClusterRecord::of(spec))
    }

    /// The cluster that a receipt names.
    pub(in crate::cli) fn of(cluster: ClusterRecord) -> Self {
        let members = cluster.members.iter();
        Self {
            locks: members.map(lock_of).collect(),
            cluster: Some(cluster),
        }
    }

    /// The cluster that a restored member founds with others. Those that are known by name only lock
    /// nothing.
    pub(in crate::cli) fn founding(order: &RestoreDataDir) -> Self {
        let members = order.members.iter().flat_map(|peer| {
            let addresses = peer.peer_urls.iter().filter_map(|url| match url.0.host {
                Host::Ip(address) if !address.is_loopback() => Some(address),
                _ => None,
            });
            let record = addresses.filter_map(|address| {
                let name = peer.name.parse().ok()?;
                Some(MemberRecord { name, address })
            });
            record.collect::<Vec<_>>()
        });
        let members: Vec<_> = members.collect();
        match members.is_empty() {
            true => Self::default(),
            false => Self::of(ClusterRecord {
                name: order.token.clone(),
                members,
            }),
        }
    }

    /// What a receipt's run kept others off, and the cluster as it is declared today.
    pub(in crate::cli) fn of_receipt(receipt: &Receipt, spec: Option<&ClusterSpec>) -> Self {
        let today = spec.map(Self::cluster).unwrap_or_default();
        let then = receipt.cluster.clone().map(Self::of).unwrap_or_default();
        let is_name = |lock: &&String| !lock.contains('/') && !lock.starts_with('.');
        let mut locks: BTreeSet<_> = receipt.locks.iter().filter(is_name).cloned().collect();
        locks.extend(today.locks);
        locks.extend(then.locks);
        // Old receipts don't say what their runs held.
        locks.insert("undo".to_owned());
        Self {
            cluster: then.cluster.or(today.cluster),
            locks,
        }
    }

    /// Something that belongs to no cluster, by a name of ours.
    pub(in crate::cli) fn here(name: impl Into<String>) -> Self {
        Self {
            cluster: None,
            locks: BTreeSet::from([name.into()]),
        }
    }

    /// The same, and something of the operator's own besides.
    pub(in crate::cli) fn and(mut self, name: impl Into<String>) -> Self {
        self.locks.insert(name.into());
        self
    }

    /// Has a receipt say what its run is about.
    pub(super) fn note_in(&self, receipt: &mut Receipt) {
        receipt.cluster = self.cluster.clone();
        receipt.locks = self.locks.iter().cloned().collect();
    }

    /// True where a receipt is about the same cluster.
    pub(super) fn is_about(&self, receipt: &Receipt) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|cluster| owner(receipt, cluster) == Owner::This)
    }

    /// Takes every lock, or none.
    ///
    /// # Errors
    /// Exit 3 where another run holds one of them.
    pub(in crate::cli) fn lock(
        &self,
        state: &Path,
        command: &str,
    ) -> Result<Vec<RunLock>, CliError> {
        believe(state)?;
        let here = self
            .locks
            .iter()
            .map(|name| (state.to_owned(), name.clone()));
        // Somebody on another machine finds those, and so does who works on the host itself.
        let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
        let there = members.filter_map(|member| {
            let root = ssh_hosts::root_of_member(member.name.as_str())?;
            Some((root.join(&HOST_STATE[1..]), lock_of(member)))
        });
        here.chain(there)
            .map(|(state, name)| take_lock(&state, &name, command))
            .collect()
    }
}

fn lock_of(member: &MemberRecord) -> String {
    format!("member-{}", member.address)
}

/// Fails where others than root and this user could have written to the state directory.
///
/// # Errors
/// Exit 3.
pub(in crate::cli) fn believe(state: &Path) -> Result<(), CliError> {
    for place in [
        state.to_owned(),
        state.join("locks"),
        state.join("receipts"),
        state.join("backups"),
    ] {
        demand_trusted(&place).map_err(|error| distrusted(&error))?;
    }
    Ok(())
}

/// The refusal of records that somebody else may have written.
pub(in crate::cli) fn distrusted(error: &Distrusted) -> CliError {
    CliError::refused("state-not-trusted", error.to_string())
        .detail("whoever writes there can have this run change files and members")
        .fix(format!(
            "look at what is in it; if that is all right: {}",
            error.fix
        ))
}

fn take_lock(state: &Path, name: &str, command: &str) -> Result<RunLock, CliError> {
    let path = state.join("locks").join(format!("{name}.lock"));
    RunLock::take(&path, &holder(command)).map_err(|error| match error {
        LockError::Held { holder, .. } => {
            CliError::refused("locked", format!("another run holds the lock: {holder}"))
                .fix("wait for it to end; a run that was killed holds no lock")
        }
        LockError::Distrusted(error) => distrusted(&error),
        LockError::File(error) => {
            let is_there = ssh_hosts::roots()
                .iter()
                .any(|root| state.starts_with(root));
            CliError::from(error).fix(match is_there {
                true => "look at the host: its disk may be full or read-only",
                false => "run it as root, or name a directory of yours: --state-dir DIR",
            })
        }
    })
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::model::{EtcdSpec, MemberSpec, Topology};
    use crate::plan::{FoundingPeer, PlaceToBe, Plan};

    fn spec(name: &str, addresses: &[&str]) -> ClusterSpec {
        let mut spec = ClusterSpec::new(name, Topology::Stacked, EtcdSpec::default());
        let members = addresses.iter().enumerate().map(|(index, address)| {
            let name = format!("m{index}").parse().unwrap();
            MemberSpec::new(name, address.parse().unwrap(), Topology::Stacked)
        });
        spec.members = members.collect();
        spec
    }

    fn cluster(name: &str, addresses: &[&str]) -> Scope {
        Scope::cluster(&spec(name, addresses))
    }

    #[test]
    fn one_cluster_has_one_lock_whatever_its_file_names() {
        let dir = tempfile::tempdir().unwrap();
        let addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        let grown = cluster("prod", &addresses);
        let other = cluster("prod", &["10.1.0.1"]);
        let held = grown.lock(dir.path(), "member add").unwrap();
        // A file from before a growth, on whichever member that began.
        for address in addresses {
            let before = cluster("old", &[address]);
            let refused = before.lock(dir.path(), "undo").unwrap_err().render();
            assert!(refused.contains("etcdha member add, pid "), "{refused}");
        }
        other.lock(dir.path(), "undo").unwrap();
        drop(held);
        cluster("old", &addresses[..1])
            .lock(dir.path(), "undo")
            .unwrap();
    }

    #[test]
    fn a_way_back_holds_what_its_run_held_and_what_the_file_names_today() {
        let plan = Plan {
            command: "certs gen".into(),
            hosts_at_once: false,
            headline: String::new(),
            steps: vec![],
            checked: vec![],
            notes: vec![],
        };
        let mut receipt = Receipt::new(plan, vec![], "/".into(), Timestamp::UNIX_EPOCH);
        cluster("then", &["10.0.0.1"])
            .and("certs")
            .note_in(&mut receipt);
        // Names of locks, and no way out of their directory.
        receipt.locks.extend(["../x".into(), ".x".into()]);
        let locks = |receipt: &Receipt, spec: Option<&ClusterSpec>| {
            let scope = Scope::of_receipt(receipt, spec);
            assert!(scope.is_about(receipt), "a change meanwhile is noticed");
            Vec::from_iter(scope.locks)
        };
        let today = spec("now", &["10.0.0.1", "10.0.0.2"]);
        let all = ["certs", "member-10.0.0.1", "member-10.0.0.2", "undo"];
        assert_eq!(locks(&receipt, Some(&today)), all);
        receipt.locks.clear();
        assert_eq!(locks(&receipt, None), ["member-10.0.0.1", "undo"]);
    }

    #[test]
    fn a_member_on_a_loopback_address_is_everybodys_and_locks_nothing() {
        let founding = |url: &str| {
            let order = RestoreDataDir {
                snapshot: "/s.db".into(),
                content: 0,
                image_bytes: 0,
                member: "m1".into(),
                members: vec![FoundingPeer {
                    name: "m1".into(),
                    peer_urls: vec![url.parse().unwrap()],
                }],
                token: "prod".into(),
                first_revision: None,
                data_dir: PlaceToBe {
                    path: "/etcd".into(),
                    before: None,
                },
                wal_dir: None,
                owner: None,
            };
            Vec::from_iter(Scope::founding(&order).locks)
        };
        assert_eq!(founding("https://10.0.0.1:2380"), ["member-10.0.0.1"]);
        assert!(founding("http://127.0.0.1:2380").is_empty());
    }
}
