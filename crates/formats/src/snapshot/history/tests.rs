use jiff::Timestamp;
use proptest::prelude::*;

use super::Relation::{BeforeEmptyStart, BeforeRestore, OtherCluster, SameHistory, Unknown};
use super::*;

const BUMP: i64 = 1_000_000_000;

/// A cluster whose life a test acts out. Each event takes an hour.
#[derive(Clone)]
struct Life {
    state: Evidence,
    hours: i64,
    has_kubernetes: bool,
}

impl Life {
    fn new(host: &str, has_kubernetes: bool) -> Self {
        let mut life = Self {
            state: Evidence {
                name: Some("kubernetes".to_owned()),
                cluster_id: Some(host.to_owned()),
                peer_urls: vec![format!("https://{host}:2380")],
                ..Evidence::default()
            },
            hours: 0,
            has_kubernetes,
        };
        life.start_empty();
        life.write(5000);
        life
    }

    fn now(&self) -> Option<Timestamp> {
        Timestamp::from_second(self.hours * 3600).ok()
    }

    fn start_empty(&mut self) {
        self.hours += 1;
        let unique = format!("{:?} at {}", self.state.peer_urls, self.hours);
        self.state.revision = Some(2);
        self.state.origin = DataOrigin {
            kube_system: self.has_kubernetes.then(|| KubeSystem {
                key: KubeSystem::DEFAULT_KEY.to_owned(),
                uid: unique.clone(),
                created_at: self.now(),
            }),
            oldest_entry: Some(OldestEntry {
                revision: 2,
                position: 0,
                digest: unique,
            }),
            kubernetes_cas: None,
        };
    }

    fn write(&mut self, count: i64) {
        self.state.revision = self.state.revision.map(|revision| revision + count);
    }

    fn restore(&mut self, backup: &Evidence) {
        self.hours += 1;
        self.state.revision = Some(BUMP * self.hours);
        self.state.cluster_id = Some(format!("restored at {}", self.hours));
        self.state.origin = backup.origin.clone();
    }

    fn save(&mut self) -> Evidence {
        self.hours += 1;
        self.write(10);
        Evidence {
            time: self.now(),
            ..self.state.clone()
        }
    }
}

/// Returns a backup as a release before 0.4.0 has recorded it.
fn without_origin(backup: &Evidence) -> Evidence {
    Evidence {
        origin: DataOrigin::default(),
        ..backup.clone()
    }
}

fn relations(backups: &[Evidence]) -> Vec<Relation> {
    place(backups).iter().map(|it| it.relation).collect()
}

#[test]
fn each_event_is_recognized_with_and_without_kubernetes_and_in_earlier_records() {
    for has_kubernetes in [true, false] {
        let mut life = Life::new("m1", has_kubernetes);
        let first = life.save();
        let after = |event: &dyn Fn(&mut Life)| {
            let mut life = life.clone();
            event(&mut life);
            life.save()
        };
        for (later, expected) in [
            (after(&|life| life.write(BUMP)), SameHistory),
            (after(&|life| life.restore(&first)), BeforeRestore),
            (after(&Life::start_empty), BeforeEmptyStart),
            (
                after(&|life| *life = Life::new("x1", has_kubernetes)),
                OtherCluster,
            ),
        ] {
            assert_eq!(relation(&first, &later), expected, "{later:?}");
            let earlier_release = without_origin(&first);
            assert_eq!(relation(&earlier_release, &later), expected, "{later:?}");
            assert_eq!(
                relation(&earlier_release, &without_origin(&later)),
                expected
            );
        }
    }
}

#[test]
fn an_empty_start_is_recognized_after_its_revision_has_overtaken_the_backup() {
    for has_kubernetes in [true, false] {
        let mut life = Life::new("m1", has_kubernetes);
        let first = life.save();
        life.start_empty();
        life.write(9000);
        assert_eq!(relation(&first, &life.save()), BeforeEmptyStart);
    }
}

#[test]
fn new_cas_show_a_new_cluster_where_the_data_was_not_recorded() {
    let with_signers = |mut backup: Evidence, keys: [&str; 2]| {
        let names = ["Kubernetes CA", "etcd CA"].map(str::to_owned);
        backup.signers = names.into_iter().zip(keys.map(str::to_owned)).collect();
        without_origin(&backup)
    };
    let mut life = Life::new("m1", true);
    let first = with_signers(life.save(), ["a", "b"]);
    let rotated = with_signers(life.save(), ["a", "c"]);
    assert_eq!(relation(&first, &rotated), SameHistory);
    let initialized = with_signers(life.save(), ["d", "e"]);
    assert_eq!(relation(&first, &initialized), BeforeEmptyStart);

    // A rebuilt cluster is far ahead of any other, and has only its CAs in common with its backup.
    let mut elsewhere = Life::new("x1", true);
    elsewhere.restore(&first);
    let rebuilt = elsewhere.save();
    let with = |keys| relation(&first, &with_signers(rebuilt.clone(), keys));
    assert_eq!(with(["a", "b"]), BeforeRestore);
    assert_eq!(with(["d", "e"]), OtherCluster);
    assert_eq!(relation(&first, &without_origin(&rebuilt)), Unknown);
}

#[test]
fn two_hosts_that_save_at_about_the_same_time_may_seem_out_of_order() {
    let first = Life::new("m1", false).save();
    let mut second = first.clone();
    second.revision = first.revision.map(|revision| revision - 3);
    assert_eq!(relation(&first, &second), SameHistory);
    second.revision = Some(3);
    assert_eq!(relation(&first, &second), BeforeEmptyStart);
}

#[test]
fn a_cluster_that_does_not_answer_is_never_said_to_have_the_same_history() {
    let first = Life::new("m1", true).save();
    let silent = Evidence {
        peer_urls: first.peer_urls.clone(),
        cluster_id: first.cluster_id.clone(),
        ..Evidence::default()
    };
    assert_eq!(relation(&first, &silent), Unknown);
    assert_eq!(
        relation(&Life::new("x1", true).save(), &silent),
        OtherCluster
    );
}

#[test]
fn the_history_before_an_empty_start_ends_only_when_its_own_data_is_restored() {
    for has_kubernetes in [true, false] {
        let mut life = Life::new("m1", has_kubernetes);
        let mut backups = vec![life.save(), life.save()];
        life.start_empty();
        backups.extend([life.save(), life.save()]);
        let expected = [BeforeEmptyStart, BeforeEmptyStart, SameHistory, SameHistory];
        assert_eq!(relations(&backups), expected);
        let shows = Vec::from_iter(place(&backups).iter().map(|it| it.shows_empty_start));
        assert_eq!(shows, [false, false, true, false]);

        life.restore(&backups[3]);
        backups.push(life.save());
        assert_eq!(
            relations(&backups)[..3],
            [BeforeEmptyStart, BeforeEmptyStart, BeforeRestore]
        );

        life.restore(&backups[1]);
        backups.push(life.save());
        let placed = place(&backups);
        assert_eq!((placed[0].relation, placed[0].history), (BeforeRestore, 5));
        assert!(placed.iter().all(|it| it.relation != BeforeEmptyStart));
    }
}

#[test]
fn a_copy_on_other_hosts_does_not_take_over_the_backups_of_its_original() {
    let mut original = Life::new("m1", true);
    let mut backups = vec![original.save()];
    let mut copy = Life::new("x1", true);
    copy.restore(&backups[0]);
    backups.push(copy.save());
    let placed = place(&backups)[0];
    assert!(placed.relation == BeforeRestore && placed.is_last_of_its_members);

    original.hours = copy.hours;
    backups.push(original.save());
    copy.hours = original.hours;
    backups.push(copy.save());
    let expected = [OtherCluster, SameHistory, OtherCluster, SameHistory];
    assert_eq!(relations(&backups), expected);
}

proptest! {
    /// A history is what the retention rules count, so this is what keeps them from pruning data that
    /// was lost.
    #[test]
    fn data_that_an_empty_start_has_ended_shares_no_history_with_what_followed(
        has_kubernetes: bool,
        events in proptest::collection::vec((0..4_u8, 0..9000_usize), 1..14),
    ) {
        let mut life = Life::new("m1", has_kubernetes);
        let mut backups = vec![life.save()];
        let mut lost = Vec::new();
        for (event, number) in events {
            match event {
                0 => {
                    lost.push(backups.len() - 1);
                    life.start_empty();
                }
                1 => life.restore(&backups[number % backups.len()]),
                _ => life.write(i64::try_from(number).unwrap()),
            }
            backups.push(life.save());
        }
        let placed = place(&backups);
        for index in lost {
            // Only a restore may join the two, and it is a restore of data that is not later.
            let later = &backups[index + 1..];
            let is_restored = later.iter().any(|it| it.cluster_id != backups[index].cluster_id
                && backups[..=index].iter().any(|earlier| earlier.origin == it.origin));
            prop_assert!(is_restored || placed[index].history == index, "{index} {placed:?}");
        }
    }
}
