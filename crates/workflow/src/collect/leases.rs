//! Reads the leader election leases of the scheduler and the controller manager directly from etcd.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::snapshot::objects::Lease;
use etcdha_host::node::Node;
use etcdha_inventory::{Fact, HeldLease, Inventory, LeaseRow, Part};
use etcdha_model::ClientUrl;
use etcdha_model::etcd::ClusterError;
use jiff::Timestamp;

use super::Collector;
use crate::hosts::identity;

/// The names of the leader election leases.
const LEASES: [&str; 2] = ["kube-scheduler", "kube-controller-manager"];

/// Seconds beyond a lease's duration after which it counts as abandoned; allows for clock skew.
const LEASE_SLACK: i64 = 10;

/// A holder renews its lease every two seconds by default.
const RENEWAL: Duration = Duration::from_millis(2500);

/// Seconds after an apiserver or etcd pod starts during which a lapsed lease may still recover. Its
/// holder exits when the API is down for 10 s, and the kubelet restarts it only after a back-off.
const RESTART_GRACE: u64 = 120;

impl Collector<'_> {
    pub(super) fn leases(&self, inventory: &Inventory) -> Fact<Vec<LeaseRow>> {
        let Some((view, access)) = inventory.etcd.known().zip(self.sources.access.ok()) else {
            return Fact::NotCollected;
        };
        self.when(Part::Leases, |spec| {
            let mut rows = inventory.apiserver_rows().iter();
            let pod = rows.find_map(|row| row.pod.known());
            let prefix = pod.map_or("/registry", |pod| &pod.etcd.prefix);
            let access = access.with_endpoints(view.live_endpoints());
            let mut leases = self.wait(confirmed_leases(&access, prefix, self.now));
            allow_for_restarts(
                &mut leases,
                &identity::reachable(spec, spec.control_planes()),
            );
            Fact::Known(leases)
        })
    }
}

/// Marks lapsed leases as recovering if one of these masters has just restarted its apiserver or
/// etcd.
///
/// The time of the last renewal does not help: a holder may release its lease as it exits, and a
/// restored lease is as old as its snapshot.
fn allow_for_restarts(rows: &mut [LeaseRow], masters: &[Node]) {
    let has_restarted = |node: &Node| {
        let programs = ["kube-apiserver", "etcd"].into_iter();
        // A host that does not answer shows no restart, so the lapse is reported.
        let processes = programs.flat_map(|program| node.processes(program).unwrap_or_default());
        let mut in_pods = processes.filter(|process| process.container.is_some());
        in_pods.any(|process| process.age_seconds.is_some_and(|age| age <= RESTART_GRACE))
    };
    let held = rows.iter_mut().filter_map(|row| row.found.as_mut().ok());
    let lapsed: Vec<_> = held.filter(|held| held.is_abandoned).collect();
    if !lapsed.is_empty() && masters.iter().any(has_restarted) {
        for held in lapsed {
            held.is_recovering = true;
        }
    }
}

/// Reads the leases, and a second time if one seems to have lapsed. One that is renewed in between is
/// held, however much the clocks of its holder and of this machine differ.
async fn confirmed_leases(access: &ClusterAccess, prefix: &str, now: Timestamp) -> Vec<LeaseRow> {
    let before = leases(access, prefix, now).await;
    let mut held = before.iter().filter_map(|row| row.found.as_ref().ok());
    if !held.any(|it| it.is_abandoned && !it.holder.is_empty()) {
        return before;
    }
    tokio::time::sleep(RENEWAL).await;
    let mut after = leases(access, prefix, now).await;
    for (earlier, later) in before.iter().zip(&mut after) {
        if let (Ok(earlier), Ok(later)) = (&earlier.found, &mut later.found) {
            later.is_abandoned &= later.holder.is_empty() || later.renewed == earlier.renewed;
        }
    }
    after
}

/// Reads both leases from whichever member answers. `prefix` is the apiservers' `--etcd-prefix`.
async fn leases(access: &ClusterAccess, prefix: &str, now: Timestamp) -> Vec<LeaseRow> {
    let mut rows = Vec::new();
    for name in LEASES {
        rows.push(LeaseRow {
            name: name.to_owned(),
            found: read_lease(access, &Lease::keys(prefix, name), now).await,
        });
    }
    rows
}

async fn read_lease(
    access: &ClusterAccess,
    keys: &[String],
    now: Timestamp,
) -> Result<HeldLease, String> {
    let mut last = "no member answers".to_owned();
    for endpoint in &access.endpoints {
        match read_first(access, endpoint, keys).await {
            Ok(Some(value)) => {
                let lease = Lease::decode(&value).map_err(|error| error.to_string())?;
                return Ok(held(&lease, now));
            }
            Ok(None) => return Err("there is no such lease".to_owned()),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

/// The value of the first of these keys that is there.
async fn read_first(
    access: &ClusterAccess,
    endpoint: &ClientUrl,
    keys: &[String],
) -> Result<Option<Vec<u8>>, ClusterError> {
    let connection = Connection::open(endpoint, access).await?;
    for key in keys {
        if let Some(value) = connection.read_key(key).await? {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

fn held(lease: &Lease, now: Timestamp) -> HeldLease {
    let age_seconds = lease.renewed.map(|at| now.as_second() - at.as_second());
    let limit = i64::from(lease.seconds) + LEASE_SLACK;
    HeldLease {
        holder: lease.holder.clone(),
        host: lease.host().to_owned(),
        renewed: lease.renewed,
        age_seconds,
        is_abandoned: lease.holder.is_empty() || age_seconds.is_none_or(|age| age > limit),
        is_recovering: false,
    }
}

#[cfg(test)]
mod tests {
    use etcdha_host::{Host, files};

    use super::*;
    use etcdha_planner::examine::apiservers::problems;

    /// Whether a released lease is a problem on a master with one process of this age.
    fn is_lost(program: &str, age: u64, is_in_pod: bool) -> bool {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join("proc").join(name);
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o644).unwrap();
        };
        write("uptime", &format!("{}.25 0.00", 1000 + age));
        write("7/cmdline", &format!("{program}\0"));
        write("7/stat", &format!("7 (x) {}100000 0", "0 ".repeat(19)));
        if is_in_pod {
            write("7/mountinfo", "9 8 254:0 /pods/aa/containers/c/0 /log rw");
        }
        let master = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        };
        let now = Timestamp::from_second(1000).unwrap();
        let lease = Lease {
            holder: String::new(),
            renewed: Some(now),
            seconds: 1,
        };
        let mut rows = [LeaseRow {
            name: "kube-scheduler".into(),
            found: Ok(held(&lease, now)),
        }];
        allow_for_restarts(&mut rows, &[master]);
        let [only] = &problems(&[], &rows)[..] else {
            panic!("a lapsed lease is never fine");
        };
        only.id.as_str() == "no-component-leader"
    }

    #[test]
    fn a_lapsed_lease_is_not_yet_known_to_be_lost_just_after_a_restart() {
        for program in ["kube-apiserver", "etcd"] {
            assert!(!is_lost(program, RESTART_GRACE, true), "{program}");
            assert!(is_lost(program, RESTART_GRACE + 1, true), "{program}");
        }
        assert!(is_lost("kube-scheduler", 5, true), "it may be crashing");
        assert!(is_lost("etcd", 5, false), "it may be a drill's");
    }
}
