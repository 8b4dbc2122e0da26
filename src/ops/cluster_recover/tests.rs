//! Choices between disks that were put together by hand.

use super::*;
use crate::datadir::wal::LogEnd;
use crate::model::{ClusterId, ClusterSpec, MemberId};
use crate::ops::member_files::MemberFiles;
use crate::plan::RestoredCluster;

fn survivor(id: u64, term: u64, index: u64) -> Survivor {
    Survivor {
        node: format!("m{id}").parse().unwrap(),
        id: MemberId(id),
        cluster_id: ClusterId(7),
        end: LogEnd { term, index },
        db_size: 1,
        voters: vec![1, 2, 3],
        has_plain_peers: false,
        runs: true,
        files: MemberFiles {
            pod: None,
            unit: None,
            data_dir: "/var/lib/etcd".into(),
            wal_dir: None,
            data_of: None,
        },
    }
}

fn looked(survivors: Vec<Survivor>, lost: usize) -> Looked {
    let lost = (0..lost).map(|place| (format!("x{place}").parse().unwrap(), "burnt".to_owned()));
    Looked {
        survivors,
        lost: lost.collect(),
        ..Looked::default()
    }
}

#[test]
fn the_furthest_log_is_chosen_and_a_majority_of_disks_has_every_write() {
    let two = looked(vec![survivor(1, 3, 900), survivor(2, 4, 800)], 1);
    let choice = choose(&two).unwrap();
    assert_eq!(choice.survivor.node.as_str(), "m2");
    assert!(choice.is_complete());
    let one = looked(vec![survivor(1, 3, 900)], 2);
    let choice = choose(&one).unwrap();
    assert!(!choice.is_complete());
    assert_eq!(
        choice.completeness(),
        "Writes of the last moments may be missing: only 1 of 3 disks could be read."
    );
    // A spare host of the cluster file is not known to have stayed out.
    let spare = looked(vec![survivor(1, 3, 900), survivor(2, 3, 900)], 2);
    let choice = choose(&spare).unwrap();
    assert!(!choice.is_complete());
    let told = "only if a member joined in those moments: 2 of 3 disks could be read";
    assert!(choice.completeness().contains(told));
    // One that was removed once has no part in it.
    let stranger = looked(vec![survivor(1, 3, 900), survivor(9, 3, 10)], 1);
    assert!(!choose(&stranger).unwrap().is_complete());
}

#[test]
fn what_can_not_be_recovered_so_is_refused() {
    let lives = Looked {
        has_quorum: true,
        ..looked(vec![survivor(1, 1, 1)], 0)
    };
    let silent = Looked {
        silent: Some(("m1".parse().unwrap(), "unknown CA".into())),
        ..looked(vec![survivor(1, 1, 1)], 2)
    };
    let mut plain = survivor(1, 1, 1);
    plain.has_plain_peers = true;
    let mut other = survivor(2, 1, 1);
    other.cluster_id = ClusterId(8);
    let mut founded_again = survivor(1, 9, 5);
    founded_again.voters = vec![1];
    for (id, looked) in [
        (
            "two-clusters",
            looked(vec![founded_again, survivor(2, 4, 800)], 1),
        ),
        ("quorum-lives", lives),
        ("quorum-unknown", silent),
        ("peers-unencrypted", looked(vec![plain], 2)),
        ("nothing-left", looked(vec![], 3)),
        ("two-clusters", looked(vec![survivor(1, 1, 1), other], 0)),
    ] {
        assert_eq!(choose(&looked).unwrap_err().id, id);
    }
    let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n\
                - {name: m1, address: 10.0.0.11}\n";
    let spec = ClusterSpec::parse(file).unwrap().spec;
    let refused = stop(&spec, &survivor(1, 1, 1)).unwrap_err();
    assert_eq!(refused.id, "member-runs");
    let document = include_str!("../../../docs/refusals.md");
    for id in REFUSALS {
        let row = format!("| `{id}` | ");
        assert_eq!(document.matches(&row).count(), 1, "{id}");
    }
}

#[test]
fn a_host_out_of_reach_is_left_out_only_by_name() {
    let [m2, m3] = ["m2", "m3"].map(|name| vec![name.parse().unwrap()]);
    let looked = Looked {
        away: m2.clone(),
        bare: m3.clone(),
        ..Looked::default()
    };
    assert_eq!(left_out(&looked, &m3).unwrap_err().id, "host-not-given-up");
    assert_eq!(left_out(&looked, &m2).unwrap(), [m2, m3].concat());
}

#[test]
fn an_earlier_snapshot_is_used_only_while_nothing_newer_can_exist() {
    let old = looked(vec![survivor(1, 3, 900), survivor(2, 3, 800)], 1);
    let mut earlier = Earlier {
        file: "/rescued.db".into(),
        cluster: RestoredCluster {
            cluster_id: ClusterId(8),
            members: Vec::new(),
            snapshot_sha256: String::new(),
            first_revision: 1,
            hash_kv: 1,
            deadline_seconds: 1,
        },
        is_done: false,
        is_complete: true,
        has_swapped: true,
        is_proven: false,
        checked: old.survivors.iter().map(Survivor::reach).collect(),
    };
    assert!(earlier.covers(&old.survivors[0]));
    let written_since = looked(vec![survivor(2, 4, 950)], 2);
    assert!(!earlier.is_under_way(&written_since) && !earlier.covers(&written_since.survivors[0]));

    // Between its two renames the furthest disk looks empty, and m2 would be taken for it.
    assert!(earlier.is_under_way(&looked(vec![survivor(2, 3, 800)], 2)));
    let mut swapped = old;
    swapped.survivors[0].cluster_id = ClusterId(8);
    assert!(
        !earlier.is_under_way(&swapped),
        "somebody has put it to use by hand"
    );
    swapped.survivors[0].end.index = 2;
    assert!(earlier.is_under_way(&swapped));
    earlier.is_proven = true;
    assert!(
        !earlier.is_under_way(&swapped),
        "the restored cluster is lost in turn"
    );
    swapped.has_quorum = true;
    assert!(earlier.is_under_way(&swapped));
}
