//! Tests the state machine with arbitrary sequences of probe results, in virtual time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use proptest::prelude::*;

use super::{Group, Health, InitialState, MAX_RISE, Outcome, Policy, Server};

/// An event for one of three servers, some time after the previous event.
#[derive(Clone, Debug)]
enum Event {
    Answer(Outcome),
    Drain,
    Undrain,
}

fn outcome() -> impl Strategy<Value = Outcome> {
    prop_oneof![
        3 => Just(Outcome::Good),
        2 => Just(Outcome::Unready("500".to_owned())),
        2 => Just(Outcome::Dead("refused".to_owned())),
    ]
}

fn events() -> impl Strategy<Value = Vec<(u8, Duration, Event)>> {
    let event = prop_oneof![
        12 => outcome().prop_map(Event::Answer),
        1 => Just(Event::Drain),
        1 => Just(Event::Undrain),
    ];
    let pause = (0..90_000_u64).prop_map(Duration::from_millis);
    prop::collection::vec((0..3_u8, pause, event), 0..80)
}

fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], 6443))
}

/// A server with weight 0 is a standby.
fn weight() -> impl Strategy<Value = u32> {
    prop_oneof![1 => Just(0), 3 => Just(5)]
}

fn start() -> impl Strategy<Value = InitialState> {
    prop_oneof![
        Just(InitialState::InUse),
        Just(InitialState::Draining),
        Just(InitialState::Out)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]
    #[test]
    fn some_server_always_gets_connections_and_healthy_ones_are_preferred(
        starts in [start(), start(), start()],
        events in events(),
        fail_closed: bool,
        active in prop::option::of(0..3_u32),
        weights in [weight(), weight(), weight()],
    ) {
        let policy = Policy { fail_closed, ..Policy::default() };
        let (mut group, mut now) = (Group::default(), Duration::ZERO);
        let started = starts;
        for (number, start) in (0..3).zip(starts) {
            group.add(address(number), start, now);
        }
        let weights: BTreeMap<_, _> = (0..3).map(address).zip(weights).collect();
        let active: BTreeMap<_, _> = active.into_iter().flat_map(|n| (0..3).map(move |it| (address(it), n))).collect();
        let mut drained = BTreeMap::new();
        for (number, pause, event) in events {
            now += pause;
            match event {
                Event::Answer(outcome) => drop(group.observe(address(number), &outcome, now, &policy)),
                Event::Drain => drop(drained.insert(address(number), Duration::ZERO)),
                Event::Undrain => drop(drained.remove(&address(number))),
            }
            group.drain(&drained, now);
            let shares = group.allocate(&weights, &active, now, &policy);
            let used: Vec<_> = shares.weights.iter().filter(|it| *it.1 > 0).map(|it| *it.0).collect();
            // With `fail_closed`, only healthy servers serve, and in-use servers of unknown health.
            let serves = |number: u8| {
                let index = usize::from(number);
                group.server(address(number)).is_some_and(|it| {
                    let is_new = it.health() == Health::Unknown && started[index] == InitialState::InUse;
                    !it.is_manually_drained() && (it.health() == Health::Up || is_new && weights[&address(number)] > 0)
                })
            };
            prop_assert_eq!(used.is_empty(), fail_closed && !(0..3).any(serves));
            prop_assert!(!fail_closed || !shares.failed_open);
            for (address, server) in group.servers() {
                let good = server.health() == Health::Up && !server.is_manually_drained();
                prop_assert!(!good || shares.weights.get(&address).is_some_and(|it| *it >= weights[&address]));
                if !shares.failed_open && used.contains(&address) && !good {
                    prop_assert_eq!(server.health(), Health::Unknown);
                }
                if server.health() == Health::Dead && !shares.failed_open {
                    prop_assert!(!shares.weights.contains_key(&address), "the dead are deleted");
                }
                if server.health() == Health::Dead && used.contains(&address) {
                    let mut others = group.servers().filter(|(_, it)| !it.is_manually_drained());
                    prop_assert!(others.all(|(_, it)| it.health() == Health::Dead), "somebody else answers");
                }
                if server.is_manually_drained() && used.contains(&address) {
                    prop_assert!(shares.failed_open);
                    let others = group.servers().filter(|(_, it)| !it.is_manually_drained());
                    let healths: Vec<_> = others.map(|(_, it)| it.health()).collect();
                    prop_assert!(healths.iter().all(|it| *it == Health::Dead), "somebody else answers");
                    prop_assert!(server.health() == Health::Up || healths.is_empty(), "it helps nobody");
                }
            }
            // Repeating the call at the same time changes nothing.
            prop_assert_eq!(group.allocate(&weights, &active, now, &policy), shares);
        }
    }

    #[test]
    fn a_transition_needs_consecutive_probe_results(answers in prop::collection::vec((outcome(), 0..20_000_u64), 0..200)) {
        let policy = Policy::default();
        let (mut server, mut now) = (Server::new(InitialState::InUse, Duration::ZERO), Duration::ZERO);
        let (mut good, mut bad) = (0_u32, 0_u32);
        for (outcome, pause) in answers {
            now += Duration::from_millis(pause);
            let (before, rise) = (server.health(), server.rise());
            (good, bad) = if outcome == Outcome::Good { (good + 1, 0) } else { (0, bad + 1) };
            let change = server.observe(&outcome, now, &policy);
            prop_assert!(server.rise() >= 1 && server.rise() <= MAX_RISE);
            match change {
                Some(change) if change.to == Health::Up => prop_assert!(before == Health::Unknown || good >= rise),
                Some(change) => {
                    prop_assert!(bad >= policy.fall);
                    prop_assert!(change.reason.is_some() && change.from == before);
                }
                None => prop_assert!(before != Health::Up || bad < policy.fall),
            }
            if good >= MAX_RISE {
                prop_assert_eq!(server.health(), Health::Up);
            }
        }
    }
}

const SECOND: Duration = Duration::from_secs(1);

fn dead() -> Outcome {
    Outcome::Dead("connection refused".to_owned())
}

fn unready() -> Outcome {
    Outcome::Unready("/readyz answered 500".to_owned())
}

#[test]
fn a_flapping_server_needs_more_successes_each_time_until_it_is_stable() {
    let policy = Policy::default();
    let (mut server, mut now) = (
        Server::new(InitialState::InUse, Duration::ZERO),
        Duration::ZERO,
    );
    let mut needed = Vec::new();
    server.observe(&Outcome::Good, now, &policy);
    for _ in 0..5 {
        now += SECOND;
        server.observe(&dead(), now, &policy);
        assert!(server.has_unconfirmed_failure());
        server.observe(&dead(), now, &policy);
        assert_eq!(server.health(), Health::Dead);
        let mut count = 0;
        while server.health() != Health::Up {
            count += 1;
            server.observe(&Outcome::Good, now, &policy);
        }
        needed.push(count);
    }
    assert_eq!(needed, [1, 2, 4, 8, 8]);
    server.observe(&Outcome::Good, now + policy.flap_window, &policy);
    assert_eq!(server.rise(), 1);
}

#[test]
fn an_unready_server_keeps_its_connections_for_a_while() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 1)).into();
    let mut group = Group::default();
    for number in [1, 2] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
        group.observe(address(number), &Outcome::Good, Duration::ZERO, &policy);
    }
    for _ in 0..2 {
        group.observe(address(1), &unready(), SECOND, &policy);
    }
    let active = [(address(1), 3)].into();
    let mut weight = |now, active: &BTreeMap<_, _>| {
        group
            .allocate(&weights, active, now, &policy)
            .weights
            .get(&address(1))
            .copied()
    };
    assert_eq!(weight(SECOND, &active), Some(0));
    assert_eq!(weight(SECOND * 60, &active), Some(0));
    assert_eq!(weight(SECOND * 61, &active), None);
    // A deleted server does not come back without a successful probe.
    assert_eq!(weight(SECOND * 62, &active), None);
    group.observe(address(1), &Outcome::Good, SECOND * 63, &policy);
    assert_eq!(
        group
            .allocate(&weights, &active, SECOND * 63, &policy)
            .weights
            .get(&address(1)),
        Some(&1)
    );
}

/// etcd briefly has no leader, and one apiserver is down as well.
#[test]
fn fail_open_prefers_unready_servers_to_dead_ones() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2, 3].map(|number| (address(number), 1)).into();
    let mut group = Group::default();
    for (number, outcome) in [(1, unready()), (2, unready()), (3, dead())] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
        for _ in 0..2 {
            group.observe(address(number), &outcome, SECOND, &policy);
        }
    }
    let shares = group.allocate(&weights, &BTreeMap::new(), SECOND, &policy);
    assert!(shares.failed_open);
    assert_eq!(shares.weights, [1, 2].map(|it| (address(it), 1)).into());
}

/// Connections accepted as a fallback are drained like any others.
#[test]
fn a_fallback_server_drains_when_another_recovers() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 1)).into();
    let mut group = Group::default();
    for number in [1, 2] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
        for _ in 0..2 {
            group.observe(address(number), &unready(), SECOND, &policy);
        }
    }
    let active: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 7)).into();
    let later = SECOND * 300;
    assert!(
        group
            .allocate(&weights, &active, later, &policy)
            .failed_open
    );
    group.observe(address(1), &Outcome::Good, later + SECOND, &policy);
    let shares = group.allocate(&weights, &active, later + SECOND, &policy);
    assert_eq!(shares.weights, [(address(1), 1), (address(2), 0)].into());
    let shares = group.allocate(&weights, &active, later + SECOND * 61, &policy);
    assert_eq!(shares.weights, [(address(1), 1)].into());
}

#[test]
fn a_standby_server_is_used_even_with_fail_closed() {
    let policy = Policy {
        fail_closed: true,
        ..Policy::default()
    };
    let weights: BTreeMap<_, _> = [(address(1), 1), (address(2), 0)].into();
    let mut group = Group::default();
    for number in [1, 2] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
        group.observe(address(number), &Outcome::Good, Duration::ZERO, &policy);
    }
    let shares = |group: &mut Group, now| {
        let shares = group.allocate(&weights, &BTreeMap::new(), now, &policy);
        (shares.weights, shares.failed_open)
    };
    assert_eq!(shares(&mut group, SECOND), (weights.clone(), false));
    for _ in 0..2 {
        group.observe(address(1), &dead(), SECOND, &policy);
    }
    assert_eq!(
        shares(&mut group, SECOND),
        ([(address(2), 1)].into(), false)
    );
}

#[test]
fn an_unready_and_a_dead_result_make_a_server_unready() {
    let policy = Policy::default();
    let mut server = Server::new(InitialState::InUse, Duration::ZERO);
    server.observe(&unready(), SECOND, &policy);
    server.observe(&dead(), SECOND, &policy);
    assert_eq!(server.health(), Health::Unready);
    server.observe(&dead(), SECOND, &policy);
    server.observe(&dead(), SECOND, &policy);
    assert_eq!(server.health(), Health::Dead);
}

#[test]
fn an_unready_server_without_connections_is_removed_immediately() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 1)).into();
    let mut group = Group::default();
    for number in [1, 2] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
    }
    for _ in 0..2 {
        group.observe(address(1), &unready(), SECOND, &policy);
    }
    let shares = group.allocate(&weights, &[(address(1), 0)].into(), SECOND, &policy);
    assert_eq!(shares.weights, [(address(2), 1)].into());
}

#[test]
fn a_manual_drain_survives_a_restart_and_undrain_is_immediate() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 3)).into();
    let drained: BTreeMap<_, _> = [(address(1), SECOND * 50)].into();
    // The controller restarts 50 s into the drain, and the kernel has the server with weight 0.
    let mut group = Group::default();
    group.add(address(1), InitialState::Draining, Duration::ZERO);
    group.add(address(2), InitialState::InUse, Duration::ZERO);
    group.drain(&drained, Duration::ZERO);
    for number in [1, 2] {
        group.observe(address(number), &Outcome::Good, Duration::ZERO, &policy);
    }
    let weight = |group: &mut Group, now| {
        let shares = group.allocate(&weights, &BTreeMap::new(), now, &policy);
        shares.weights.get(&address(1)).copied()
    };
    assert_eq!(weight(&mut group, SECOND * 9), Some(0));
    assert_eq!(weight(&mut group, SECOND * 10), None);
    group.drain(&BTreeMap::new(), SECOND * 11);
    assert_eq!(weight(&mut group, SECOND * 11), Some(3));
}

#[test]
fn at_the_start_everything_stays_as_the_kernel_has_it() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [1, 2].map(|number| (address(number), 7)).into();
    let mut group = Group::default();
    group.add(address(1), InitialState::InUse, Duration::ZERO);
    group.add(address(2), InitialState::Out, Duration::ZERO);
    let shares = group.allocate(&weights, &BTreeMap::new(), Duration::ZERO, &policy);
    assert_eq!(
        (shares.weights, shares.failed_open),
        ([(address(1), 7)].into(), false)
    );
    // One successful probe is enough for a server that has not been seen to fail.
    group.observe(address(2), &Outcome::Good, SECOND, &policy);
    assert_eq!(
        group
            .allocate(&weights, &BTreeMap::new(), SECOND, &policy)
            .weights
            .len(),
        2
    );
}

#[test]
fn a_removed_server_drains_and_is_then_forgotten() {
    let policy = Policy::default();
    let weights: BTreeMap<_, _> = [(address(2), 1)].into();
    let mut group = Group::default();
    for number in [1, 2] {
        group.add(address(number), InitialState::InUse, Duration::ZERO);
        group.observe(address(number), &Outcome::Good, Duration::ZERO, &policy);
    }
    group.leave(address(1), SECOND);
    // Updating the manual drains does not affect it.
    group.drain(&BTreeMap::new(), SECOND);
    let shares = |group: &mut Group, active, now| {
        let active = [(address(1), active)].into();
        group.allocate(&weights, &active, now, &policy).weights
    };
    assert_eq!(
        shares(&mut group, 3, SECOND),
        [(address(1), 0), (address(2), 1)].into()
    );
    for _ in 0..2 {
        group.observe(address(2), &dead(), SECOND, &policy);
    }
    // It is not used as a fallback either: it may belong to another cluster by now.
    assert_eq!(shares(&mut group, 3, SECOND)[&address(1)], 0);
    // Once declared again, it is back in use.
    group.add(address(1), InitialState::Out, SECOND);
    assert!(shares(&mut group, 3, SECOND)[&address(1)] > 0);
    group.leave(address(1), SECOND);
    assert_eq!(shares(&mut group, 0, SECOND * 2), [(address(2), 1)].into());
    assert!(group.server(address(1)).is_none());
}
