//! The scope of a run: the locks that it takes, and the cluster that its receipt names.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_host::lock::{LockError, RunLock, holder};
use etcdha_host::node::HOST_STATE;
use etcdha_host::trust::{InsecurePermissions, ensure_trusted};
use etcdha_host::{HostPath, Hosts};
use etcdha_model::Host;
use etcdha_plan::{ClusterRecord, MemberRecord, Receipt, RestoreDataDir};
use etcdha_workflow::Cluster;
use etcdha_workflow::receipts::owner::{Owner, owner};

use super::super::error::CliError;

/// A cluster, or a resource that is local to the operator.
///
/// A cluster is locked by the addresses of its members, because its id changes with a restore and
/// its name is the operator's choice. A cluster file from before the cluster grew lists fewer
/// members, but always one that the other files list too.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Scope {
    cluster: Option<ClusterRecord>,
    // Sorted, so that all runs take their locks in the same order and can't deadlock.
    locks: BTreeSet<String>,
    /// The connections through which the members' hosts are locked too.
    hosts: Hosts,
}

impl Scope {
    /// The cluster that `spec` declares.
    pub(in crate::cli) fn cluster(spec: &Cluster) -> Self {
        Self::of(&spec.hosts, ClusterRecord::of(spec))
    }

    /// The cluster that a receipt names.
    fn of(hosts: &Hosts, cluster: ClusterRecord) -> Self {
        let members = cluster.members.iter();
        Self {
            locks: members.map(lock_of).collect(),
            cluster: Some(cluster),
            hosts: hosts.clone(),
        }
    }

    /// The initial cluster of a restored member. Members that are known only by host name are not
    /// locked.
    pub(in crate::cli) fn initial_cluster(hosts: &Hosts, params: &RestoreDataDir) -> Self {
        let members = params.members.iter().flat_map(|peer| {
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
        if members.is_empty() {
            Self::default()
        } else {
            let name = params.token.clone();
            Self::of(hosts, ClusterRecord { name, members })
        }
    }

    /// The locks that a receipt's run held, plus those of the cluster as it is declared now.
    pub(in crate::cli) fn of_receipt(receipt: &Receipt, spec: Option<&Cluster>) -> Self {
        let today = spec.map(Self::cluster).unwrap_or_default();
        let then = receipt.cluster.clone().map(|it| Self::of(&today.hosts, it));
        let then = then.unwrap_or_default();
        let is_name = |lock: &&String| !lock.contains('/') && !lock.starts_with('.');
        let mut locks: BTreeSet<_> = receipt.locks.iter().filter(is_name).cloned().collect();
        locks.extend(today.locks);
        locks.extend(then.locks);
        // Old receipts don't record their locks.
        locks.insert("undo".to_owned());
        Self {
            cluster: then.cluster.or(today.cluster),
            locks,
            hosts: today.hosts,
        }
    }

    /// A named local resource that belongs to no cluster.
    pub(in crate::cli) fn local(name: impl Into<String>) -> Self {
        Self {
            locks: BTreeSet::from([name.into()]),
            ..Self::default()
        }
    }

    /// Adds the lock of a named local resource.
    pub(in crate::cli) fn and(mut self, name: impl Into<String>) -> Self {
        self.locks.insert(name.into());
        self
    }

    /// Returns the cluster, if the scope has one.
    pub(super) fn record(&self) -> Option<&ClusterRecord> {
        self.cluster.as_ref()
    }

    /// Records the cluster and the locks in a receipt.
    pub(super) fn record_in(&self, receipt: &mut Receipt) {
        receipt.cluster = self.cluster.clone();
        receipt.locks = self.locks.iter().cloned().collect();
    }

    /// True if a receipt is for the same cluster.
    pub(super) fn is_about(&self, receipt: &Receipt) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|cluster| owner(receipt, cluster) == Owner::This)
    }

    /// Takes every lock, or none.
    ///
    /// # Errors
    /// Exit 3 if another run holds one of them.
    pub(in crate::cli) fn lock(
        &self,
        state: &Path,
        command: &str,
    ) -> Result<Vec<RunLock>, CliError> {
        check_state_permissions(state)?;
        let local = self
            .locks
            .iter()
            .map(|name| (HostPath::from(state), name.clone()));
        // Also lock on the hosts, to exclude runs on other machines and on the hosts themselves.
        let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
        let connected = self.hosts.connected();
        let remote = members.filter_map(|member| {
            let host = connected
                .iter()
                .find(|host| host.name() == member.name.as_str())?;
            let host = etcdha_host::Host::Ssh(host.clone());
            Some((host.path(HOST_STATE), lock_of(member)))
        });
        local
            .chain(remote)
            .map(|(state, name)| take_lock(&state, &name, command))
            .collect()
    }
}

fn lock_of(member: &MemberRecord) -> String {
    format!("member-{}", member.address)
}

/// Fails if anyone other than root and this user could have written to the state directory.
///
/// # Errors
/// Exit 3.
pub(in crate::cli) fn check_state_permissions(state: &Path) -> Result<(), CliError> {
    for path in [
        state.to_owned(),
        state.join("locks"),
        state.join("receipts"),
        state.join("backups"),
    ] {
        ensure_trusted(&path).map_err(|error| insecure_state_error(&error))?;
    }
    Ok(())
}

/// Returns the refusal for state files with insecure ownership or permissions.
pub(in crate::cli) fn insecure_state_error(error: &InsecurePermissions) -> CliError {
    CliError::refused("state-not-trusted", error.to_string())
        .detail("whoever writes there can have this run change files and members")
        .fix(format!(
            "look at what is in it; if that is all right: {}",
            error.fix
        ))
}

fn take_lock(state: &HostPath, name: &str, command: &str) -> Result<RunLock, CliError> {
    let path = state.join("locks").join(format!("{name}.lock"));
    RunLock::take(&path, &holder(command)).map_err(|error| match error {
        LockError::Held { holder, .. } => {
            CliError::refused("locked", format!("another run holds the lock: {holder}"))
                .fix("wait for it to end; a run that was killed holds no lock")
        }
        LockError::InsecurePermissions(error) => insecure_state_error(&error),
        LockError::File(error) => CliError::from(error).fix(if state.remote().is_some() {
            "look at the host: its disk may be full or read-only"
        } else {
            "run it as root, or name a directory of yours: --state-dir DIR"
        }),
    })
}

#[cfg(test)]
mod tests {
    use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, Topology};
    use etcdha_plan::{InitialPeer, Plan, TargetDir};
    use jiff::Timestamp;

    use super::*;

    fn spec(name: &str, addresses: &[&str]) -> Cluster {
        let mut spec = ClusterSpec::new(name, Topology::Stacked, EtcdSpec::default());
        let members = addresses.iter().enumerate().map(|(index, address)| {
            let name = format!("m{index}").parse().unwrap();
            MemberSpec::new(name, address.parse().unwrap(), Topology::Stacked)
        });
        spec.members = members.collect();
        spec.into()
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
        // A file from before the cluster grew, whichever member it started with.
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
    fn an_undo_takes_the_locks_of_its_run_and_of_the_current_file() {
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
            .record_in(&mut receipt);
        // Lock names must not escape their directory.
        receipt.locks.extend(["../x".into(), ".x".into()]);
        let locks = |receipt: &Receipt, spec: Option<&Cluster>| {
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
    fn a_loopback_address_is_not_locked() {
        let initial_cluster = |url: &str| {
            let params = RestoreDataDir {
                snapshot: "/s.db".into(),
                content: 0,
                image_bytes: 0,
                member: "m1".into(),
                members: vec![InitialPeer {
                    name: "m1".into(),
                    peer_urls: vec![url.parse().unwrap()],
                }],
                token: "prod".into(),
                first_revision: None,
                data_dir: TargetDir {
                    path: "/etcd".into(),
                    before: None,
                },
                wal_dir: None,
                owner: None,
            };
            Vec::from_iter(Scope::initial_cluster(&Hosts::default(), &params).locks)
        };
        assert_eq!(
            initial_cluster("https://10.0.0.1:2380"),
            ["member-10.0.0.1"]
        );
        assert!(initial_cluster("http://127.0.0.1:2380").is_empty());
    }
}
