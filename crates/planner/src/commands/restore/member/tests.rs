//! Tests of plans and refusals, from constructed facts.

use etcdha_formats::datadir::schema::AlarmMember;
use etcdha_formats::snapshot::restore::SnapshotSummary;

use super::*;

const ROOT: OwnerIds = OwnerIds { uid: 0, gid: 0 };

fn request() -> MemberRestore {
    MemberRestore {
        snapshot: "/backup/etcd.db".into(),
        node: "m1".parse().unwrap(),
        member: "m1".into(),
        members: ["m1", "m2"]
            .map(|name| InitialPeer {
                name: name.into(),
                peer_urls: vec![format!("https://{name}:2380").parse().unwrap()],
            })
            .into(),
        token: None,
        data_dir: "/var/lib/etcd".into(),
        wal_dir: None,
        bump: None,
        skip_hash_check: false,
        version: Some(EtcdVersion::new(3, 5, 16)),
        allow_newer: false,
        owner: RequestedOwner::AsFound,
    }
}

fn observed() -> MemberTarget {
    MemberTarget {
        snapshot: Ok(ObservedSnapshot {
            summary: SnapshotSummary {
                revision: 49,
                stored_revision: 48,
                entries: 17,
                cluster_version: Some("3.5.0".into()),
                members: vec!["old".into()],
                alarms: vec![AlarmMember {
                    member_id: 0x2a,
                    alarm: 1,
                }],
                used_bytes: 4096,
                ..SnapshotSummary::default()
            },
            digest: Digest::Valid,
            sha256: "0123456789abcdef0123".into(),
        }),
        data_dir: ObservedDir {
            path: "/var/lib/etcd".into(),
            occupancy: Occupancy::Empty,
            found: None,
            free_bytes: 1 << 30,
            device: 1,
        },
        wal_dir: None,
        owner: Ok(ROOT),
        writer: ROOT,
    }
}

fn id(request: &MemberRestore, observed: &MemberTarget) -> &'static str {
    plan(request, observed).unwrap_err().id.as_str()
}

#[test]
fn the_plan_lists_what_is_dropped_and_warns_without_a_bump() {
    let made = plan(&request(), &observed()).unwrap();
    let notes = made.notes.join("\n");
    for word in [
        "last one that is stored is 48",
        "Revisions go back to 49",
        "restart every client",
        "Dropped: the members of the old cluster (old).",
        "Dropped: alarm NOSPACE of member 2a",
        "Restore every member from this very file",
    ] {
        assert!(notes.contains(word), "{word}: {notes}");
    }
    let [step] = made.steps.as_slice() else {
        panic!("{:?}", made.steps)
    };
    insta::assert_snapshot!(format!("{}\n{}\n{notes}", made.headline, step.action));
    let Action::RestoreDataDir(order) = &step.action else {
        panic!("{:?}", step.action)
    };
    assert_eq!(order.token, "restore-0123456789abcdef-49");
    assert_eq!((order.first_revision, order.owner), (None, None));
}

#[test]
fn a_bump_counts_from_the_revision_that_was_reached() {
    let bumped = MemberRestore {
        bump: Some(1000),
        ..request()
    };
    let order = restore_step(&bumped, &observed()).unwrap();
    assert_eq!(order.first_revision, Some(1049));
    assert_eq!(order.token, "restore-0123456789abcdef-1049");
    let whole = MemberRestore {
        bump: Some(i64::MAX as u64 - 48),
        ..request()
    };
    assert_eq!(id(&whole, &observed()), "revision-overflow");
}

#[test]
fn free_space_owner_and_release_are_checked() {
    let mut tight = observed();
    tight.data_dir.free_bytes = 64_000_000;
    assert_eq!(id(&request(), &tight), "disk-space");
    let older = MemberRestore {
        version: Some(EtcdVersion::new(3, 4, 23)),
        ..request()
    };
    assert_eq!(id(&older, &observed()), "snapshot-newer");
    let mut other = observed();
    other.owner = Ok(OwnerIds { uid: 7, gid: 7 });
    let order = restore_step(&request(), &other).unwrap();
    assert_eq!(order.owner, Some(OwnerIds { uid: 7, gid: 7 }));
    other.writer = OwnerIds { uid: 9, gid: 9 };
    let named = MemberRestore {
        owner: RequestedOwner::Named {
            user: "etcd".into(),
            group: None,
        },
        ..request()
    };
    assert_eq!(id(&named, &other), "owner-needs-root");
}
