//! Detects whether another run changed the cluster between our observation and our lock.
//!
//! Timestamps are unreliable, because clocks can be set. Instead, the receipts that existed when
//! this run began are compared with those that exist once the lock is held.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use etcdha_engine::load_receipt;
use etcdha_host::{HostPath, Hosts};

use super::Scope;
use crate::receipts::store::{Digests, on_hosts};

/// Each receipt's inode, length and modification time, by name.
type Fingerprints = BTreeMap<String, (u64, u64, i64, i64)>;

/// The receipts before a run has observed anything.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    directory: PathBuf,
    local: Fingerprints,
    /// `None` until the hosts are connected.
    remote: Option<Vec<(HostPath, Digests)>>,
    /// The names of this run's own receipts.
    own: BTreeSet<String>,
}

impl Baseline {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned()),
            local: fingerprints(directory),
            remote: None,
            own: BTreeSet::new(),
        }
    }

    /// Goes back to what an earlier part of the same command has seen.
    pub(super) fn inherit(&mut self, earlier: &Self) {
        self.remote.clone_from(&earlier.remote);
        if self.directory == earlier.directory {
            self.local.clone_from(&earlier.local);
        }
    }

    pub(super) fn add_hosts(&mut self, hosts: &Hosts) {
        self.remote.get_or_insert_with(|| on_hosts(hosts));
    }

    pub(super) fn on_hosts(&self) -> &[(HostPath, Digests)] {
        self.remote.as_deref().unwrap_or_default()
    }

    /// Adds receipts that this run has fetched from the hosts.
    pub(super) fn accept(&mut self, fetched: &[PathBuf]) {
        let mut now = fingerprints(&self.directory);
        now.retain(|name, _| fetched.iter().any(|path| path.ends_with(name)));
        self.local.extend(now);
    }

    pub(super) fn ignore(&mut self, own: String) {
        self.own.insert(own);
    }

    /// Finds the latest receipt for the scope's cluster that is new or has changed.
    pub(super) fn newer(&self, hosts: &Hosts, scope: &Scope) -> Option<PathBuf> {
        let mut changed = self.changed(
            &HostPath::from(&self.directory),
            &self.local,
            fingerprints(&self.directory),
        );
        if !self.on_hosts().is_empty() {
            for (directory, now) in on_hosts(hosts) {
                let before = self
                    .on_hosts()
                    .iter()
                    .find(|(known, _)| *known == directory);
                changed.extend(
                    before
                        .into_iter()
                        .flat_map(|(_, before)| self.changed(&directory, before, now.clone())),
                );
            }
        }
        // An unreadable receipt may be for any cluster.
        let is_ours = |path: &HostPath| load_receipt(path).map_or(true, |it| scope.is_about(&it));
        changed.into_iter().find(is_ours).map(|path| path.shown())
    }

    fn changed<T: PartialEq>(
        &self,
        directory: &HostPath,
        before: &BTreeMap<String, T>,
        mut now: BTreeMap<String, T>,
    ) -> Vec<HostPath> {
        now.retain(|name, version| before.get(name) != Some(version) && !self.own.contains(name));
        now.keys().rev().map(|name| directory.join(name)).collect()
    }
}

fn fingerprints(directory: &Path) -> Fingerprints {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let is_receipt = name.ends_with(".json") && !name.starts_with('.');
        let found = entry.metadata().ok().filter(|_| is_receipt)?;
        Some((
            name,
            (found.ino(), found.len(), found.mtime(), found.mtime_nsec()),
        ))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use etcdha_engine::store_receipt;
    use etcdha_model::{ClusterSpec, EtcdSpec, MemberSpec, Topology};
    use etcdha_steps::{Plan, Receipt};
    use jiff::Timestamp;

    use super::*;

    fn scope(address: &str) -> Scope {
        let mut spec = ClusterSpec::new("prod", Topology::Stacked, EtcdSpec::default());
        let (name, address) = ("m1".parse().unwrap(), address.parse().unwrap());
        spec.members
            .push(MemberSpec::new(name, address, Topology::Stacked));
        Scope::cluster(&spec)
    }

    #[test]
    fn a_concurrent_change_of_the_same_cluster_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let (ours, other) = (scope("10.0.0.1"), scope("10.9.0.1"));
        std::fs::create_dir(dir.path().join("receipts")).unwrap();
        let store = |second, scope: &Scope, result: Option<&str>| {
            let plan = Plan {
                command: "member add".into(),
                headline: String::new(),
                steps: vec![],
                checked: vec![],
                notes: vec![],
                ..Plan::default()
            };
            let now = Timestamp::from_second(second).unwrap();
            let mut receipt = Receipt::new(plan, vec![], "/".into(), now);
            scope.record_in(&mut receipt);
            receipt.result = result.map(|text| serde_json::from_value(text.into()).unwrap());
            let path = dir.path().join("receipts").join(receipt.file_name());
            store_receipt(&receipt, &path).unwrap();
            path
        };
        let running = store(1, &ours, None);
        let baseline = Baseline::new(&dir.path().join("receipts"));
        assert_eq!(baseline.newer(&Hosts::default(), &ours), None);
        store(2, &other, None);
        assert_eq!(
            baseline.newer(&Hosts::default(), &ours),
            None,
            "another cluster's"
        );
        store(1, &ours, Some("done"));
        assert_eq!(baseline.newer(&Hosts::default(), &ours), Some(running));
        let begun = store(3, &ours, None);
        assert_eq!(baseline.newer(&Hosts::default(), &ours), Some(begun));
        // An unreadable receipt may be for any cluster.
        let damaged = dir.path().join("receipts").join("9999-x.json");
        etcdha_host::files::write_atomic(&damaged, b"{", 0o600).unwrap();
        assert_eq!(baseline.newer(&Hosts::default(), &other), Some(damaged));
    }
}
