//! Tests of histories, verdicts and refusals on synthetic disks.

use std::collections::BTreeSet;

use etcdha_formats::datadir::WalIdentity;
use etcdha_formats::datadir::wal::{Effect, Fragment, Log, LogEnd, LoggedEntry};
use etcdha_inventory::recovering::{Database, Disk, RecoveryObservation, Survivor};
use etcdha_model::{ClusterId, ClusterSpec, MemberId};
use etcdha_steps::{
    Action, ClusterRecord, Plan, Receipt, RemoveMember, RestoredCluster, Step, StepState,
};
use jiff::Timestamp;

use super::guards::{check, check_disks, left_out, nothing_left};
use super::history::histories;
use super::*;

fn survivor(id: u64, term: u64, index: u64) -> Survivor {
    Survivor {
        node: format!("m{id}").parse().unwrap(),
        identity: Some((MemberId(id), ClusterId(7))),
        end: LogEnd { term, index },
        members: [1, 2, 3].into(),
        is_running: true,
        snap_dir: "/var/lib/etcd/member/snap".into(),
        log_dir: "/var/lib/etcd/member/wal".into(),
    }
}

fn observation(survivors: Vec<Survivor>, lost: usize) -> RecoveryObservation {
    let lost = (0..lost).map(|number| (format!("x{number}").parse().unwrap(), "burnt".to_owned()));
    RecoveryObservation {
        survivors,
        lost: lost.collect(),
        ..RecoveryObservation::default()
    }
}

/// Entries `first` to `last`: of term 2 up to index 50, and of `term` after that.
fn fragment(first: u64, last: u64, term: u64, commit: u64) -> Fragment {
    let entry = |index| LoggedEntry {
        term: if index <= 50 { 2 } else { term },
        effect: Effect::Request(0),
        ..LoggedEntry::default()
    };
    Fragment {
        first,
        entries: (first..=last).map(entry).collect(),
        commit,
    }
}

/// A member of the cluster of 1, 2 and 3, with a database at this index.
fn disk(id: u64, database: Option<u64>, fragments: Vec<Fragment>) -> Disk {
    let database = database.map(|index| Database {
        index,
        voters: [1, 2, 3].into(),
        ..Database::default()
    });
    Disk {
        node: format!("m{id}").parse().unwrap(),
        log: Log {
            identity: Some(WalIdentity {
                member_id: id,
                cluster_id: 7,
            }),
            end: fragments.last().map(Fragment::end).unwrap_or_default(),
            is_end_known: true,
            fragments,
            ..Log::default()
        },
        segments: Vec::new(),
        log_modified: None,
        v2_keys: Vec::new(),
        databases: Vec::from_iter(database),
        database_damage: None,
        snap: None,
    }
}

/// An undamaged disk whose log ends at this index.
fn intact(id: u64, last: u64) -> Disk {
    disk(id, Some(40), vec![fragment(10, last, 2, 40)])
}

/// The best history, and the verdict on it.
fn best(disks: &[Disk], past: &PastEvents) -> (String, String) {
    let history = histories(disks).remove(0);
    let sentence = verdict(&history, disks, past).sentence(9);
    (history.describe(), sentence)
}

fn is_complete(disks: &[Disk]) -> bool {
    verdict(&histories(disks)[0], disks, &PastEvents::default()).is_complete()
}

#[test]
fn the_furthest_log_is_chosen_and_a_majority_of_disks_has_every_write() {
    let newer_term = disk(2, Some(45), vec![fragment(10, 80, 4, 50)]);
    let (history, sentence) = best(&[intact(1, 90), newer_term], &PastEvents::default());
    assert_eq!(
        history,
        "the database of m1 and entries 41 to 80 from the log of m2"
    );
    assert_eq!(
        sentence,
        "Every acknowledged write is in it: 2 of 3 disks could be read."
    );
    assert_eq!(
        best(&[intact(1, 90)], &PastEvents::default()).1,
        "Writes after revision 9 may be missing: only 1 of 3 disks could be read to the end."
    );
    // A learner or a removed member does not count towards a majority.
    assert!(!is_complete(&[intact(1, 90), intact(9, 90)]));
}

#[test]
fn a_gap_ends_a_history_unless_another_disk_fills_it() {
    let holed = || {
        disk(
            1,
            Some(20),
            vec![fragment(10, 29, 2, 28), fragment(31, 90, 2, 89)],
        )
    };
    let behind = |last| disk(3, Some(20), vec![fragment(10, last, 2, last)]);
    let (history, sentence) = best(&[holed(), behind(25)], &PastEvents::default());
    assert!(
        history.ends_with("entries 21 to 29 from the log of m1"),
        "{history}"
    );
    assert!(sentence.ends_with("goes on to index 90, but entry 30 is damaged or missing."));
    let (history, _) = best(&[holed(), behind(30)], &PastEvents::default());
    assert!(
        history.ends_with("entries 21 to 90 from the log of m1, m3"),
        "{history}"
    );
    assert!(is_complete(&[holed(), behind(30)]));
}

#[test]
fn a_log_whose_end_is_not_verified_does_not_count() {
    let mut damaged = intact(2, 60);
    damaged.log.is_end_known = false;
    let mut behind_its_snapshot = intact(2, 58);
    behind_its_snapshot.snap = Some((60, BTreeSet::new()));
    let mut emptied = disk(2, None, vec![fragment(1, 3, 2, 0)]);
    emptied.log.end.term = 1;
    for doubtful in [damaged, behind_its_snapshot, emptied] {
        assert!(!is_complete(&[intact(1, 60), doubtful.clone()]));
        assert!(is_complete(&[intact(1, 60), doubtful, intact(3, 55)]));
    }
}

#[test]
fn a_database_that_is_ahead_of_the_logs_is_used() {
    let ahead = disk(1, Some(90), vec![fragment(10, 87, 2, 87)]);
    let (history, sentence) = best(&[ahead, intact(2, 60)], &PastEvents::default());
    assert_eq!(history, "the database of m1");
    assert!(sentence.contains("may be missing"), "{sentence}");
}

#[test]
fn entries_of_a_deposed_leader_do_not_follow_a_newer_database() {
    let mut current = disk(1, Some(60), vec![fragment(10, 60, 3, 60)]);
    current.log.is_end_known = false;
    let disks = [current, disk(2, None, vec![fragment(10, 90, 2, 50)])];
    assert_eq!(best(&disks, &PastEvents::default()).0, "the database of m1");
}

#[test]
fn without_a_database_only_the_log_of_a_cluster_that_started_empty_is_enough() {
    let mut only = disk(1, None, vec![fragment(1, 60, 2, 59)]);
    only.log.fragments[0].entries[0].effect = Effect::AddVoter(1);
    assert!(histories(std::slice::from_ref(&only)).is_empty());
    only.log.starts_empty = true;
    let (history, sentence) = best(&[only], &PastEvents::default());
    assert_eq!(history, "entries 1 to 60 from the log of m1");
    assert!(sentence.contains("1 of 1 disk could"), "{sentence}");
}

#[test]
fn a_majority_is_needed_before_and_after_an_uncommitted_change_of_members() {
    for change in [Effect::AddVoter(4), Effect::Remove(2)] {
        let mut disks = [intact(1, 60), intact(2, 59)];
        disks[0].log.fragments[0].entries[50].effect = change;
        assert!(!is_complete(&disks), "{change:?}");
    }
}

#[test]
fn a_disputed_database_is_avoided_and_never_called_complete() {
    let mut disks = [intact(1, 60), intact(2, 60)];
    disks[0].databases[0].is_disputed = true;
    assert!(
        best(&disks, &PastEvents::default())
            .0
            .starts_with("the database of m2")
    );
    disks[1].databases[0].is_disputed = true;
    assert!(!is_complete(&disks));
}

#[test]
fn a_committed_entry_on_any_disk_outweighs_a_majority_without_it() {
    let mut further = disk(3, None, vec![fragment(70, 90, 2, 89)]);
    further.log.commit = 89;
    let (_, sentence) = best(
        &[intact(1, 60), intact(2, 60), further],
        &PastEvents::default(),
    );
    assert!(
        sentence.contains("m3 shows that entry 89 was"),
        "{sentence}"
    );

    // etcd has cut entries off the only log, and has used their indexes again.
    let logs = vec![fragment(52, 58, 2, 57), fragment(10, 60, 3, 60)];
    let mut cut = [disk(1, Some(40), logs)];
    cut[0].databases[0].voters = [1].into();
    check_disks(&cut).unwrap();
    let (_, sentence) = best(&cut, &PastEvents::default());
    assert!(
        sentence.contains("m1 shows that entry 57 was"),
        "{sentence}"
    );
}

#[test]
fn a_lone_member_proves_nothing_while_other_hosts_may_have_been_members() {
    let mut lone = [intact(1, 60)];
    lone[0].databases[0].voters = [1].into();
    let mut past = PastEvents::default();
    past.members.insert("m1".into());
    assert!(best(&lone, &past).1.starts_with("Every"));
    past.members.insert("m2".into());
    let sentence = best(&lone, &past).1;
    assert!(sentence.ends_with("of m2 could be read."), "{sentence}");
}

#[test]
fn receipts_show_that_disks_are_outdated() {
    let (disks, at) = ([intact(1, 60), intact(3, 60)], Timestamp::UNIX_EPOCH);
    let mut past = PastEvents::default();
    past.removed.insert(MemberId(4), ("m4".into(), at));
    past.restored = Some((ClusterId(7), at));
    assert!(best(&disks, &past).1.starts_with("Every"));
    past.removed.insert(MemberId(3), ("m3".into(), at));
    past.restored = Some((ClusterId(8), at));
    let sentence = best(&disks, &past).1;
    assert!(sentence.contains("m3 was removed from the cluster at 1970-01-01T00:00:00Z"));
    assert!(sentence.contains("these disks took no part"), "{sentence}");
}

#[test]
fn a_removal_is_read_from_its_receipt_once_it_is_done() {
    let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
                members:\n- {name: m1, address: 10.0.0.11}\n- {name: m3, address: 10.0.0.13}\n\
                - {name: m4, address: 10.0.0.14}\n";
    let spare = RecoveryObservation {
        without_etcd_files: vec!["m4".parse().unwrap()],
        ..RecoveryObservation::default()
    };
    let spec = ClusterSpec::parse(file).unwrap().spec;
    let action = Action::RemoveMember(RemoveMember {
        is_leftover: false,
        id: MemberId(3),
        name: "m3".into(),
        spare: 0,
    });
    let plan = Plan {
        command: "member remove".into(),
        headline: String::new(),
        steps: vec![Step::new("m3", action)],
        checked: Vec::new(),
        notes: Vec::new(),
        ..Plan::default()
    };
    let mut receipt = Receipt::new(plan, Vec::new(), "/".into(), Timestamp::UNIX_EPOCH);
    receipt.cluster = Some(ClusterRecord::of(&spec));
    for (state, counts) in [(StepState::default(), (0, 2)), (StepState::Done, (1, 1))] {
        receipt.steps[0].state = state;
        let past = PastEvents::of(&spec, std::slice::from_ref(&receipt), &spare);
        assert_eq!((past.removed.len(), past.members.len()), counts);
    }
}

#[test]
fn only_the_release_of_the_data_or_the_one_that_the_members_run_is_booted() {
    let releases = |data: Option<u64>, images: Option<u64>| Releases {
        data: data.map(|minor| (3, minor)),
        images: images.map(|minor| (3, minor)),
    };
    let allowed = |releases: Releases, is_member_binary| {
        Vec::from_iter((4..=7).filter(|minor| releases.allow((3, *minor), is_member_binary)))
    };
    assert_eq!(allowed(releases(Some(5), Some(5)), true), [5]);
    assert_eq!(allowed(releases(Some(5), Some(6)), false), [5, 6]);
    assert_eq!(allowed(releases(Some(4), None), false), [4]);
    assert_eq!(allowed(releases(Some(4), None), true), [4, 5]);
    assert_eq!(allowed(releases(None, Some(7)), false), [7]);
}

#[test]
fn unrecoverable_states_are_refused() {
    let mut with_quorum = RecoveryObservation {
        has_quorum: true,
        ..observation(vec![survivor(1, 1, 1), survivor(2, 1, 1)], 0)
    };
    assert_eq!(check(&with_quorum).unwrap_err().id.as_str(), "quorum-lives");
    with_quorum.survivors[0].members = [1].into();
    assert_eq!(check(&with_quorum).unwrap_err().id.as_str(), "two-clusters");
    let silent = RecoveryObservation {
        unresponsive: Some(("m1".parse().unwrap(), "unknown CA".into())),
        ..observation(vec![survivor(1, 1, 1)], 2)
    };
    assert_eq!(check(&silent).unwrap_err().id.as_str(), "quorum-unknown");
    assert_eq!(nothing_left(&[], None).id.as_str(), "nothing-left");

    type Change = fn(&mut Disk);
    let changes: [(&str, Change); 4] = [
        ("a cluster of one member", |it| {
            it.databases[0].voters = [2].into();
        }),
        ("of cluster", |it| {
            it.log.identity.as_mut().unwrap().cluster_id = 8;
        }),
        ("no member in common", |it| {
            (it.log.identity, it.databases[0].voters) = (None, [8, 9].into());
        }),
        ("different entries", |it| {
            it.log.fragments[0].entries[5].effect = Effect::Request(1);
        }),
    ];
    for (words, change) in changes {
        let mut disks = [intact(1, 60), intact(2, 60)];
        check_disks(&disks).unwrap();
        change(&mut disks[1]);
        let refusal = check_disks(&disks).unwrap_err();
        assert_eq!(refusal.id.as_str(), "two-clusters");
        assert!(refusal.what.contains(words), "{refusal:?}");
    }
}

#[test]
fn an_unreachable_host_is_left_out_only_by_name() {
    let [m2, m3] = ["m2", "m3"].map(|name| vec![name.parse().unwrap()]);
    let observation = RecoveryObservation {
        unreachable: m2.clone(),
        without_etcd_files: m3.clone(),
        ..RecoveryObservation::default()
    };
    assert_eq!(
        left_out(&observation, &m3).unwrap_err().id.as_str(),
        "host-not-given-up"
    );
    assert_eq!(left_out(&observation, &m2).unwrap(), [m2, m3].concat());
}

#[test]
fn an_earlier_snapshot_is_used_only_while_nothing_newer_can_exist() {
    let old = observation(vec![survivor(1, 3, 900), survivor(2, 3, 800)], 1);
    let mut earlier = EarlierRecovery {
        file: "/rescued.db".into(),
        has_file: true,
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
        verdict: String::new(),
        has_swapped: true,
        is_verified: false,
        checked: old.survivors.iter().map(Survivor::log_position).collect(),
    };
    assert!(earlier.covers(&old.survivors[0]));
    let written_since = observation(vec![survivor(2, 4, 950)], 2);
    assert!(!earlier.is_under_way(&written_since) && !earlier.covers(&written_since.survivors[0]));

    // Between its two renames the most advanced disk looks empty, so m2 would seem the most
    // advanced.
    assert!(earlier.is_under_way(&observation(vec![survivor(2, 3, 800)], 2)));
    let mut swapped = old;
    swapped.survivors[0].identity = Some((MemberId(1), ClusterId(8)));
    assert!(
        !earlier.is_under_way(&swapped),
        "somebody has put it to use by hand"
    );
    swapped.survivors[0].end.index = 2;
    assert!(earlier.is_under_way(&swapped));
    earlier.is_verified = true;
    assert!(
        !earlier.is_under_way(&swapped),
        "the restored cluster is lost in turn"
    );
    swapped.has_quorum = true;
    assert!(earlier.is_under_way(&swapped));
}
