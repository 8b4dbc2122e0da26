//! The scope of a run: the locks that it takes, and the cluster that its receipt names.
//!
//! A run locks the address of every member, because a cluster's ID changes with a restore and its
//! name is arbitrary. The kernel releases the locks when their holder dies.

use std::collections::BTreeSet;

use etcdha_host::{HostPath, files, parallel_map};
use etcdha_model::host::HOST_STATE;
use etcdha_model::{ClusterSpec, Host};
use etcdha_steps::{ClusterRecord, MemberRecord, Receipt, RestoreDataDir};

use super::Run;
use crate::receipts::owner::{Owner, owner};

/// A cluster, or a resource that is local to the operator.
///
/// A cluster is locked by the addresses of its members, because its id changes with a restore and
/// its name is the operator's choice. A cluster file from before the cluster grew lists fewer
/// members, but always one that the other files list too.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    cluster: Option<ClusterRecord>,
    // Sorted, so that all runs take their locks in the same order and can't deadlock.
    locks: BTreeSet<String>,
}

impl Scope {
    /// The cluster that `spec` declares.
    pub fn cluster(spec: &ClusterSpec) -> Self {
        Self::of(ClusterRecord::of(spec))
    }

    /// The cluster that a receipt names.
    fn of(cluster: ClusterRecord) -> Self {
        let members = cluster.members.iter();
        Self {
            locks: members.map(lock_of).collect(),
            cluster: Some(cluster),
        }
    }

    /// The initial cluster of a restored member. Members that are known only by host name are not
    /// locked.
    pub fn initial_cluster(params: &RestoreDataDir) -> Self {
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
            Self::of(ClusterRecord { name, members })
        }
    }

    /// The locks that a receipt's run held, plus those of the cluster as it is declared now.
    pub fn of_receipt(receipt: &Receipt, spec: Option<&ClusterSpec>) -> Self {
        let today = spec.map(Self::cluster).unwrap_or_default();
        let then = receipt.cluster.clone().map(Self::of);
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
        }
    }

    /// A named local resource that belongs to no cluster.
    pub fn local(name: impl Into<String>) -> Self {
        Self {
            locks: BTreeSet::from([name.into()]),
            ..Self::default()
        }
    }

    /// Adds the lock of a named local resource.
    pub fn and(mut self, name: impl Into<String>) -> Self {
        self.locks.insert(name.into());
        self
    }

    /// Returns the cluster, if the scope has one.
    pub(super) fn cluster_record(&self) -> Option<&ClusterRecord> {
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

    /// The lock files, in the order in which they are taken. Those on the hosts exclude runs on
    /// other machines and on the hosts themselves.
    pub(super) fn lock_files(&self, run: &Run) -> Vec<HostPath> {
        let file = |state: HostPath, name: &str| state.join(format!("locks/{name}.lock"));
        let local = self.locks.iter().map(|name| file(run.state().into(), name));
        let connected = run.hosts().connected();
        let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
        let remote = members.filter_map(|member| {
            let host = connected
                .iter()
                .find(|host| host.name() == member.name.as_str())?;
            Some(file(
                etcdha_host::Host::Ssh(host.clone()).path(HOST_STATE),
                &lock_of(member),
            ))
        });
        local.chain(remote).collect()
    }

    /// True if some run is known to hold one of the locks.
    pub(super) fn is_locked(&self, run: &Run) -> bool {
        let is_held = |path| matches!(files::is_locked(path), Ok(true));
        parallel_map(self.lock_files(run), is_held).contains(&true)
    }
}

fn lock_of(member: &MemberRecord) -> String {
    format!("member-{}", member.address)
}

#[cfg(test)]
mod tests {
    use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, Topology};
    use etcdha_steps::{InitialPeer, Plan, TargetDir};
    use jiff::Timestamp;

    use super::*;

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
        let run = Run::new(crate::run::Invocation::default(), dir.path().to_owned());
        let held = run.lock(&grown, "member add").unwrap();
        // A file from before the cluster grew, whichever member it started with.
        for address in addresses {
            let before = cluster("old", &[address]);
            let refused = run.lock(&before, "undo").unwrap_err().to_string();
            assert!(refused.contains("etcdha member add, pid "), "{refused}");
        }
        run.lock(&other, "undo").unwrap();
        drop(held);
        run.lock(&cluster("old", &addresses[..1]), "undo").unwrap();
    }

    #[test]
    fn a_held_lock_is_reported_without_taking_a_free_one() {
        let dir = tempfile::tempdir().unwrap();
        let scope = cluster("prod", &["10.0.0.1"]);
        let run = Run::new(crate::run::Invocation::default(), dir.path().to_owned());
        run.ensure_unlocked(&scope).unwrap();
        assert!(!dir.path().join("locks").exists());
        let held = run.lock(&scope, "apply").unwrap();
        let refused = run.ensure_unlocked(&scope).unwrap_err().to_string();
        assert!(refused.contains("etcdha apply, pid "), "{refused}");
        drop(held);
        run.ensure_unlocked(&scope).unwrap();
    }

    #[test]
    fn an_undo_takes_the_locks_of_its_run_and_of_the_current_file() {
        let plan = Plan {
            command: "certs gen".into(),
            headline: String::new(),
            steps: vec![],
            checked: vec![],
            notes: vec![],
            ..Plan::default()
        };
        let mut receipt = Receipt::new(plan, vec![], "/".into(), Timestamp::UNIX_EPOCH);
        cluster("then", &["10.0.0.1"])
            .and("certs")
            .record_in(&mut receipt);
        // Lock names must not escape their directory.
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
            Vec::from_iter(Scope::initial_cluster(&params).locks)
        };
        assert_eq!(
            initial_cluster("https://10.0.0.1:2380"),
            ["member-10.0.0.1"]
        );
        assert!(initial_cluster("http://127.0.0.1:2380").is_empty());
    }
}
